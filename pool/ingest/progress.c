/* Reports the progress of intake; see progress_int.h. */
#include "pool/ingest/progress_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "broker/losses.h"
#include "broker/sampler.h"
#include "fence/calls/documents.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/replay_int.h"

#define LOOK_US (500 * CLOCK_MS)
/* A sample waits this long for its records to be stored. Reported earlier, it would count only at
 * the next report. */
#define SETTLE_US (400 * CLOCK_MS)
#define QUIET_US (5 * CLOCK_SECOND) /* between reports without a new sample */

struct progress {
    struct pool *pool;
    struct arena *arena;
    const char *topics[INGEST_TOPICS_MAX];
    struct span routes[INGEST_TOPICS_MAX]; /* JSON arrays, or null */
    bool is_missing[INGEST_TOPICS_MAX];    /* already logged */
    size_t topic_count;
    struct broker_sampler *sampler;
    int64_t started_us, reported_us, sample_us;
    bool failing; /* already logged */
};

/* The waits that a topic can satisfy, as routes_of() names them; SPAN_NULL if there are none. */
static struct span routes_of(const struct config *cfg, const char *topic, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *routes = json_new_array(b);
    bool is_source = false;
    bool any = false;
    for (size_t i = 0; i < cfg->n_sources; i++) {
        const struct config_topic_source *s = &cfg->sources[i];
        if (strcmp(s->topic, topic) != 0)
            continue;
        is_source = true;
        bool is_event = s->action == ACTION_EVENT;
        if (!is_event && s->action != ACTION_SIGNAL && s->action != ACTION_SIGNAL_OR_START)
            continue;
        const char *route = arena_printf(arena, "%s/%s%s", *s->tenant_from ? "*" : s->tenant,
                                         is_event ? s->event : s->signal, is_event ? "@" : "");
        json_push(b, routes, json_new_text(b, span_of(route)));
        any = true;
    }
    if (!is_source && config_topic_takes_controls(cfg, span_of(topic))) {
        struct span tenant = tenant_of(cfg, span_of(topic));
        const char *route =
            span_is_null(tenant) ? "*" : arena_printf(arena, "%.*s/*", SPAN_ARG(tenant));
        json_push(b, routes, json_new_text(b, span_of(route)));
        any = true;
    }
    return any ? json_build(b, routes) : SPAN_NULL;
}

struct progress *progress_new(struct pool *pool)
{
    struct progress *progress = memory_new(1, sizeof(*progress));
    progress->pool = pool;
    progress->arena = arena_new();
    progress->started_us = clock_mono_us();
    size_t n = ingest_topics(pool->cfg, progress->topics, progress->arena);
    for (size_t i = 0; i < n && pool->cfg->ingest.enabled; i++) {
        struct span routes = routes_of(pool->cfg, progress->topics[i], progress->arena);
        if (!span_is_null(routes))
            metric_add(METRIC_TIMEOUTS_FORCED, LABELS(progress->topics[i]), 0);
        progress->routes[progress->topic_count] = routes;
        progress->topics[progress->topic_count++] = progress->topics[i];
    }
    progress->sampler = broker_sampler_new(progress->topics, progress->topic_count);
    return progress;
}

void progress_free(struct progress *progress)
{
    broker_sampler_free(progress->sampler);
    arena_free(progress->arena);
    free(progress);
}

struct broker_sampler *progress_sampler(const struct progress *progress)
{
    return progress->sampler;
}

static bool is_caught_up(const struct broker_topic_ends *topics, size_t n)
{
    for (size_t i = 0; i < n; i++)
        for (size_t p = 0; p < topics[i].end_count; p++)
            if (topics[i].ends[p].end > 0 && topics[i].ends[p].position < topics[i].ends[p].end)
                return false;
    return true;
}

static void put_known(struct json_builder *b, struct json_node *object, const char *key,
                      int64_t value)
{
    if (value >= 0)
        json_put_integer(b, object, key, value);
}

/* `sample` is NULL if there is no new one. */
static struct json_node *describe_topics(const struct progress *progress,
                                         const struct broker_topic_ends *sample,
                                         struct json_builder *b)
{
    struct json_node *topics = json_new_array(b);
    for (size_t i = 0; i < progress->topic_count; i++) {
        if (span_is_null(progress->routes[i]))
            continue;
        struct json_node *topic = json_new_object(b);
        struct json_node *partitions = json_new_array(b);
        json_put_text(b, topic, "topic", span_of(progress->topics[i]));
        json_put_raw(b, topic, "routes", progress->routes[i]);
        put_known(b, topic, "count", sample != NULL ? sample[i].count : -1);
        for (size_t p = 0; sample != NULL && p < sample[i].end_count; p++) {
            struct json_node *partition = json_new_object(b);
            json_put_integer(b, partition, "partition", sample[i].ends[p].partition);
            put_known(b, partition, "end", sample[i].ends[p].end);
            put_known(b, partition, "position", sample[i].ends[p].position);
            json_push(b, partitions, partition);
        }
        json_put_node(b, topic, "partitions", partitions);
        json_push(b, topics, topic);
    }
    return topics;
}

static struct json_node *describe_positions(const struct progress *progress,
                                            const struct broker_topic_ends *sample,
                                            struct json_builder *b)
{
    struct json_node *positions = json_new_array(b);
    for (size_t i = 0; i < progress->topic_count; i++) {
        for (size_t p = 0; p < sample[i].end_count; p++) {
            const struct broker_end *end = &sample[i].ends[p];
            if (!end->own || end->end < 0)
                continue;
            struct json_node *item = json_new_object(b);
            json_put_text(b, item, "topic", span_of(progress->topics[i]));
            json_put_integer(b, item, "partition", end->partition);
            json_put_integer(b, item, "end", end->end);
            json_put_integer(b, item, "position", end->position);
            put_known(b, item, "committed", end->committed);
            json_push(b, positions, item);
        }
    }
    return positions;
}

static struct json_node *describe_losses(const struct broker_loss *losses, size_t n,
                                         struct json_builder *b)
{
    struct json_node *list = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        struct json_node *item = json_new_object(b);
        json_put_text(b, item, "topic", span_of(losses[i].topic));
        json_put_integer(b, item, "partition", losses[i].partition);
        json_put_integer(b, item, "offset", losses[i].offset);
        json_put_integer(b, item, "count", losses[i].count);
        json_push(b, list, item);
    }
    return list;
}

static void log_forced(const struct json_value *document, struct arena *arena)
{
    for (struct json_iter it = json_iter(json_get(document, "forced")); json_next(&it);) {
        const char *topic = arena_dup_text(arena, json_text(json_get(it.value, "topic")));
        metric_add(METRIC_TIMEOUTS_FORCED, LABELS(topic), 1);
        log_event(LOG_WARN, "timeout.forced",
                  LOG_SPAN("run_id", json_text(json_get(it.value, "run_id"))),
                  LOG_TEXT("topic", topic),
                  LOG_TEXT("detail", "the topic may hold an unread signal or event for this run"));
    }
}

static void note_missing_topics(struct progress *progress, const struct broker_topic_ends *sample)
{
    static const char detail[] = "Kafka has no topic of this name";
    for (size_t i = 0; i < progress->topic_count; i++) {
        const char *topic = progress->topics[i];
        bool is_missing = sample[i].count == 0;
        if (is_missing && !progress->is_missing[i])
            log_event(LOG_WARN, "kafka.topic_missing", LOG_TEXT("topic", topic),
                      LOG_TEXT("detail", detail));
        else if (is_missing)
            problem_note("kafka.topic_missing", LOG_TEXT("topic", topic),
                         LOG_TEXT("detail", detail));
        else if (progress->is_missing[i] && sample[i].count > 0)
            problem_end("kafka.topic_missing", topic);
        if (sample[i].count >= 0)
            progress->is_missing[i] = is_missing;
    }
}

void progress_report(struct progress *progress, struct fence *fence)
{
    const struct pool *p = progress->pool;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    int64_t sample_us = 0;
    const struct broker_topic_ends *sample =
        broker_sampler_read(progress->sampler, arena, &sample_us);
    int64_t now_us = clock_mono_us();
    bool is_new = sample_us != progress->sample_us &&
                  (now_us - sample_us >= SETTLE_US || is_caught_up(sample, progress->topic_count));
    bool stopped = p->cfg->ingest.enabled && replay_generation(p->replay) == 0;
    int64_t quiet_us = stopped ? LOOK_US : QUIET_US;
    if (!fence_is_connected(fence) ||
        (!is_new && progress->reported_us != 0 && now_us - progress->reported_us < quiet_us))
        return;
    progress->reported_us = now_us;

    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = json_new_object(b);
    if (p->cfg->ingest.enabled) {
        bool current = replay_describe(p->replay, sample_us, b, report) && is_new;
        json_put_node(b, report, "topics", describe_topics(progress, current ? sample : NULL, b));
        if (current)
            json_put_node(b, report, "positions", describe_positions(progress, sample, b));
    }
    if (is_new) {
        progress->sample_us = sample_us;
        note_missing_topics(progress, sample);
        json_put_integer(b, report, "at_ms",
                         (pool_database_now_us(p) - (clock_mono_us() - sample_us)) / CLOCK_MS);
    }
    json_put_integer(b, report, "uptime_ms", (now_us - progress->started_us) / CLOCK_MS);
    json_put_integer(b, report, "max_delay_ms", p->cfg->ingest.max_timeout_delay_ms);
    const struct broker_loss *losses = NULL;
    size_t loss_count = broker_losses(p->broker, arena, &losses);
    if (loss_count > 0)
        json_put_node(b, report, "lost", describe_losses(losses, loss_count, b));
    const struct json_value *reply = NULL;
    enum outcome o = fence_document(fence, &record_intake, json_build(b, report), arena, &reply);
    replay_update(p->replay, json_get(reply, "state"), now_us);
    if (o == OUTCOME_OK) {
        broker_forget_losses(p->broker, loss_count);
        log_forced(reply, arena);
    } else if (!progress->failing && fence_is_connected(fence)) {
        log_event(LOG_WARN, "ingest.report_failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(fence)));
    }
    progress->failing = o != OUTCOME_OK;
}

void progress_sleep_until(struct progress *progress, struct fence *fence, uint64_t wakes,
                          int64_t deadline_us)
{
    while (deadline_us > clock_deadline_us(LOOK_US)) {
        pool_sleep_until(progress->pool, wakes, clock_deadline_us(LOOK_US));
        if (pool_wakes(progress->pool) != wakes)
            return;
        progress_report(progress, fence);
    }
    pool_sleep_until(progress->pool, wakes, deadline_us);
}
