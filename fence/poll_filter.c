#include "fence/poll_filter.h"

#include <stdio.h>

#include "base/lock.h"
#include "base/metric.h"
#include "base/text.h"
#include "fence/prefilter.h"
#include "schemas/codec/canon.h"

#define RECONNECT_US (250 * CLOCK_MS)
#define PROBE_US (5 * CLOCK_SECOND)
enum { GROUP_LENGTH = 16 };

static struct {
    struct prefilter *redis; /* NULL: not started */
    pthread_t connector;
    struct digest config;
    struct lock lock;
    struct condition changed;
    bool connected; /* true: redis is used under the lock; false: only by the connector */
    bool stopping;
    struct digest group;
} filter = {.lock = LOCK_INIT};

/* Installations may share a Redis, so their Kafka topics are part of the digest. */
static struct digest config_digest(const struct config *cfg)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    const char *brokers = config_kafka_value(cfg, "bootstrap.servers", KAFKA_BOTH);
    text_addf(&t, "%s %s %s %d%d%d%d", brokers != NULL ? brokers : "", cfg->topics.prefix,
              cfg->postgres.schema, cfg->pool.enabled, cfg->dispatch.enabled, cfg->relay.enabled,
              cfg->sweep.enabled);
    for (size_t i = 0; i < cfg->n_handlers; i++)
        text_addf(&t, " handler %s", cfg->handlers[i].name);
    for (size_t i = 0; i < cfg->n_tools; i++)
        text_addf(&t, " tool %s", cfg->tools[i].name);
    for (size_t i = 0; i < cfg->n_keys; i++)
        text_addf(&t, " key %s", cfg->keys[i].name);
    return digest_bytes(text_span(&t));
}

/* Resolving a host name can block for longer than any timeout that we set. */
static void *keep_connected(void *unused)
{
    (void)unused;
    LOCK_SCOPE(&filter.lock);
    while (!filter.stopping) {
        if (!filter.connected) {
            lock_drop(&filter.lock);
            bool connected = prefilter_connect(filter.redis);
            lock_take(&filter.lock);
            filter.connected = connected;
        } else {
            filter.connected = prefilter_probe(filter.redis);
        }
        if (!filter.stopping)
            (void)condition_wait_until(
                &filter.changed, &filter.lock,
                clock_deadline_us(filter.connected ? PROBE_US : RECONNECT_US));
    }
    return NULL;
}

void poll_filter_start(const struct config *cfg)
{
    if (cfg->redis.url[0] == '\0' || prefilter_open(cfg, &filter.redis) != OUTCOME_OK)
        return;
    filter.group = filter.config = config_digest(cfg);
    filter.connected = filter.stopping = false;
    condition_init(&filter.changed);
    CHECK(thread_start(&filter.connector, "poll filter", keep_connected, NULL));
}

void poll_filter_stop(void)
{
    if (filter.redis == NULL)
        return;
    lock_take(&filter.lock);
    filter.stopping = true;
    condition_signal(&filter.changed);
    lock_drop(&filter.lock);
    thread_join(filter.connector);
    condition_destroy(&filter.changed);
    prefilter_close(filter.redis);
    filter.redis = NULL;
    filter.connected = false;
}

void poll_filter_set_builds(struct span builds)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&t, "%s %.*s", filter.config.text, SPAN_ARG(builds));
    LOCK_SCOPE(&filter.lock);
    filter.group = digest_bytes(text_span(&t));
}

/* Needs the lock. */
static void lose_connection(void)
{
    filter.connected = false;
    condition_signal(&filter.changed);
}

bool poll_admit(struct poll *poll, const char *name, int64_t interval_us)
{
    bool won = true;
    poll->key[0] = '\0';
    LOCK_SCOPE(&filter.lock);
    if (filter.connected) {
        const char *group = filter.group.text + CANON_DIGEST_LENGTH - GROUP_LENGTH;
        (void)snprintf(poll->key, sizeof poll->key, "poll:%.16s:%.48s", group, name);
        if (!prefilter_set(filter.redis, poll->key, interval_us / 2 / CLOCK_MS, &won))
            lose_connection();
    }
    int64_t now_us = clock_mono_us();
    if (!won && poll->skipped_since_us == 0)
        poll->skipped_since_us = now_us;
    if (!won && now_us + interval_us - poll->skipped_since_us <= POLL_SKIP_MAX_US) {
        metric_add(METRIC_POLLS_SKIPPED, NO_LABELS, 1);
        poll->key[0] = '\0';
        return false;
    }
    /* The key may have lost its expiry, or come from a Redis whose clock was ahead. */
    if (!won && !prefilter_replace(filter.redis, poll->key, interval_us / 2 / CLOCK_MS))
        lose_connection();
    poll->skipped_since_us = 0;
    return true;
}

void poll_release(struct poll *poll)
{
    if (poll->key[0] == '\0')
        return;
    LOCK_SCOPE(&filter.lock);
    if (filter.connected && !prefilter_delete(filter.redis, poll->key))
        lose_connection();
    poll->key[0] = '\0';
}
