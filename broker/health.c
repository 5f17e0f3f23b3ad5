/* Finds unreachable brokers, missing replicas and denied writes; see health.h. */
#include "broker/health.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/outage.h"
#include "broker/broker_int.h"
#include "broker/throttle_int.h"
#include "broker/trial.h"

enum { INTERVAL_MS = 5000, REQUEST_MS = 2000, SETTINGS_MS = 60000, DETAIL_SIZE = 400 };

struct watched {
    struct broker_topic topic;
    rd_kafka_topic_t *handle; /* adds the topic to the client's metadata requests */
    bool written, visible;
    int32_t min_insync;
    int64_t settings_until_us;
};

struct broker_health {
    struct broker_client client;
    rd_kafka_t *rk;
    struct watched *topics;
    size_t count;
    char *topic_prefix;
    bool unreachable;
    const struct watched *denied;
    pthread_t thread;
    struct lock lock;
    struct condition stop;
    atomic_bool stopping;
};

static bool has_role(const struct broker_topic *topic, const char *role)
{
    return span_eq_text(span_of(topic->role), role);
}

bool broker_pods_write(const struct config *cfg, const struct broker_topic *topic)
{
    if (has_role(topic, "relay"))
        return cfg->relay.enabled && cfg->relay.mode == RELAY_EXACTLY_ONCE;
    if (topic->role == NULL || has_role(topic, "results"))
        return cfg->relay.enabled;
    return !has_role(topic, "tasks") && !has_role(topic, "completions");
}

/* A topic's settings are read only while it lacks a replica. */
static int32_t needed_replicas(struct broker_health *h, struct watched *w)
{
    struct broker_topic_state state;
    if (clock_mono_us() >= w->settings_until_us && !atomic_load(&h->stopping) &&
        broker_topics_check(h->client.broker, &w->topic, 1, REQUEST_MS, &state, NULL) ==
            BROKER_OK) {
        w->min_insync = state.min_insync;
        w->settings_until_us = clock_deadline_us(SETTINGS_MS * CLOCK_MS);
    }
    return w->min_insync > 1 ? w->min_insync : 1;
}

static void check_replicas(struct broker_health *h, const struct rd_kafka_metadata *metadata)
{
    char detail[DETAIL_SIZE] = "";
    for (struct watched *w = h->topics; w < h->topics + h->count; w++) {
        struct broker_topic_state state = {0};
        broker_read_metadata(metadata, &w->topic, &state);
        w->visible = state.exists;
        if (detail[0] != '\0' || state.in_sync >= state.replication)
            continue;
        int32_t needed = needed_replicas(h, w);
        if (state.in_sync < needed)
            (void)snprintf(detail, sizeof detail,
                           "a partition of %.249s has %d in-sync replicas, and needs %d",
                           w->topic.name, (int)state.in_sync, (int)needed);
    }
    if (detail[0] != '\0')
        outage_note(OUTAGE_KAFKA_REPLICAS, detail);
    else
        outage_end(OUTAGE_KAFKA_REPLICAS);
}

static bool is_denied(struct broker_health *h, const struct watched *w,
                      const struct rd_kafka_metadata *metadata)
{
    for (int i = 0; i < metadata->topic_cnt; i++)
        if (metadata->topics[i].err == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED &&
            strcmp(metadata->topics[i].topic, w->topic.name) == 0)
            return true;
    if (!w->visible || atomic_load(&h->stopping))
        return false;
    enum broker_access access =
        broker_try_write_access(h->client.broker, h->topic_prefix, w->topic.name, REQUEST_MS, NULL);
    return access == BROKER_DENIED || (access == BROKER_UNTESTED && w == h->denied);
}

/* A refused transaction does not name its topic, and no write may follow that would show the end
 * of a denial. So one refusal starts probes, which go on until every topic is allowed. */
static void check_writes(struct broker_health *h, const struct rd_kafka_metadata *metadata)
{
    if (!atomic_exchange(&h->client.broker->write_refused, false) && h->denied == NULL)
        return;
    if (h->denied != NULL && !is_denied(h, h->denied, metadata))
        h->denied = NULL;
    for (const struct watched *w = h->topics; !h->denied && w < h->topics + h->count; w++)
        if (w->written && is_denied(h, w, metadata))
            h->denied = w;
    if (h->denied == NULL) {
        outage_end(OUTAGE_KAFKA_WRITES);
        return;
    }
    char detail[DETAIL_SIZE];
    (void)snprintf(detail, sizeof detail, "WRITE is denied on topic %s", h->denied->topic.name);
    outage_note(OUTAGE_KAFKA_WRITES, detail);
}

/* The pod's other clients log the same connection errors. */
static void set_callbacks(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_error_cb(conf, NULL);
    broker_throttle_use(conf);
}

static bool open_client(struct broker_health *h)
{
    const struct broker_setting fixed[] = {
        {"allow.auto.create.topics", "false"}, {"enable.idempotence", "false"}, {NULL, NULL}};
    atomic_store(&h->client.released, true);
    if (broker_client_new(h->client.broker, RD_KAFKA_PRODUCER, fixed, set_callbacks, &h->client,
                          &h->rk, NULL) != BROKER_OK)
        return false;
    for (size_t i = 0; i < h->count; i++)
        h->topics[i].handle = rd_kafka_topic_new(h->rk, h->topics[i].topic.name, NULL);
    return true;
}

static void check(struct broker_health *h)
{
    const struct rd_kafka_metadata *metadata = NULL;
    rd_kafka_resp_err_t err = rd_kafka_metadata(h->rk, 0, NULL, &metadata, REQUEST_MS);
    (void)rd_kafka_poll(h->rk, 0);
    if (broker_throttle_explains(err))
        return;
    if (err) {
        h->unreachable = true;
        outage_note(OUTAGE_KAFKA, rd_kafka_err2str(err));
        return;
    }
    if (h->unreachable)
        outage_end(OUTAGE_KAFKA);
    h->unreachable = false;
    check_replicas(h, metadata);
    check_writes(h, metadata);
    rd_kafka_metadata_destroy(metadata);
}

static bool await_turn(struct broker_health *h)
{
    int64_t next_us = clock_deadline_us(INTERVAL_MS * CLOCK_MS);
    LOCK_SCOPE(&h->lock);
    while (!atomic_load(&h->stopping) && clock_mono_us() < next_us)
        (void)condition_wait_until(&h->stop, &h->lock, next_us);
    return !atomic_load(&h->stopping);
}

static void *run(void *opaque)
{
    struct broker_health *h = opaque;
    while (await_turn(h))
        if (h->rk != NULL || open_client(h))
            check(h);
    return NULL;
}

static void free_health(struct broker_health *h)
{
    for (size_t i = 0; i < h->count; i++)
        if (h->topics[i].handle != NULL)
            rd_kafka_topic_destroy(h->topics[i].handle);
    free(h->topics);
    free(h->topic_prefix);
    condition_destroy(&h->stop);
    lock_destroy(&h->lock);
    if (h->rk == NULL || broker_client_release(&h->client, h->rk, true))
        free(h);
}

struct broker_health *broker_health_start(struct broker *broker, const struct config *cfg,
                                          const char *const *inputs, size_t input_n)
{
    struct broker_topic topics[BROKER_TOPICS_MAX];
    struct broker_health *h = memory_new(1, sizeof *h);
    h->client.broker = broker;
    h->topic_prefix = memory_copy_text(cfg->topics.prefix);
    h->count = broker_configured_topics(cfg, 1, true, topics);
    h->topics = memory_new(h->count + input_n, sizeof *h->topics);
    for (size_t i = 0; i < h->count; i++)
        h->topics[i] =
            (struct watched){.topic = topics[i], .written = broker_pods_write(cfg, &topics[i])};
    for (size_t i = 0; i < input_n; i++) {
        struct broker_topic *topic = &h->topics[h->count++].topic;
        *topic = (struct broker_topic){.partitions = 1, .may_compact = true};
        (void)snprintf(topic->name, sizeof topic->name, "%s", inputs[i]);
    }
    lock_init(&h->lock);
    condition_init(&h->stop);
    if (thread_start(&h->thread, "kafka-health", run, h))
        return h;
    free_health(h);
    return NULL;
}

void broker_health_stop(struct broker_health *health)
{
    if (health == NULL)
        return;
    lock_take(&health->lock);
    atomic_store(&health->stopping, true);
    condition_broadcast(&health->stop);
    lock_drop(&health->lock);
    thread_join(health->thread);
    free_health(health);
}
