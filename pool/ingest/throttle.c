/* Describes the pod's topics to intake_backlog(), and applies its response. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/memory.h"
#include "fence/calls/documents.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/throttle_int.h"

struct throttle {
    struct arena *arena;
    struct span query;
    size_t n;
    const char *topics[INGEST_TOPICS_MAX]; /* without the control topics */
    enum broker_pace slow[INGEST_TOPICS_MAX];
    atomic_bool full[INGEST_TOPICS_MAX];
    bool applied[INGEST_TOPICS_MAX];
};

static struct json_node *describe(const struct config *cfg, const char *topic,
                                  struct json_builder *b)
{
    struct json_node *scope = json_new_object(b);
    struct span tenant = tenant_of(cfg, span_of(topic));
    if (config_first_source(cfg, span_of(topic)) != NULL) {
        struct json_node *handlers = json_new_array(b);
        for (size_t i = 0; i < cfg->n_sources; i++)
            if (strcmp(cfg->sources[i].topic, topic) == 0 && cfg->sources[i].handler[0] != '\0')
                json_push(b, handlers, json_new_text(b, span_of(cfg->sources[i].handler)));
        json_put_node(b, scope, "handlers", handlers);
    } else if (!span_is_null(tenant)) {
        json_put_text(b, scope, "tenant", tenant);
    }
    return scope;
}

struct throttle *throttle_new(const struct config *cfg)
{
    struct throttle *throttle = memory_new(1, sizeof(*throttle));
    throttle->arena = arena_new();
    struct json_builder *b = json_builder_new(throttle->arena);
    struct json_node *query = json_new_object(b), *scopes = json_new_object(b);
    size_t n = ingest_topics(cfg, throttle->topics, throttle->arena);
    for (size_t i = 0; i < n; i++) {
        const char *topic = throttle->topics[i];
        if (!config_topic_takes_tasks(cfg, span_of(topic)))
            continue;
        /* The cancellations that would empty a backlog may be among its tasks. */
        throttle->slow[throttle->n] =
            config_topic_takes_controls(cfg, span_of(topic)) ? PACE_TRICKLE : PACE_PAUSED;
        throttle->topics[throttle->n++] = topic;
        json_put_node(b, scopes, topic, describe(cfg, topic, b));
    }
    json_put_node(b, query, "topics", scopes);
    json_put_integer(b, query, "max_due", cfg->ingest.max_due);
    json_put_integer(b, query, "max_ready", cfg->ingest.max_ready);
    throttle->query = json_build(b, query);
    return throttle;
}

void throttle_free(struct throttle *throttle)
{
    arena_free(throttle->arena);
    free(throttle);
}

void throttle_update(struct throttle *throttle, struct fence *fence, struct arena *arena)
{
    const struct json_value *reply;
    if (fence_document(fence, &query_backlog, throttle->query, arena, &reply) != OUTCOME_OK)
        return;
    for (size_t i = 0; i < throttle->n; i++) {
        bool full = json_bool(json_get(json_get(reply, "full"), throttle->topics[i]));
        if (atomic_exchange(&throttle->full[i], full) != full)
            log_event(LOG_INFO, full ? "ingest.backlog_full" : "ingest.backlog_over",
                      LOG_TEXT("topic", throttle->topics[i]),
                      LOG_INT("runs_due", (int64_t)json_number(json_get(reply, "ready"))));
    }
}

bool throttle_apply(struct throttle *throttle, struct broker_consumer *consumer, bool is_new)
{
    bool any = false;
    for (size_t i = 0; i < throttle->n; i++) {
        bool full = atomic_load(&throttle->full[i]);
        if (is_new || full != throttle->applied[i])
            broker_set_pace(consumer, throttle->topics[i], full ? throttle->slow[i] : PACE_FULL);
        throttle->applied[i] = full;
        any |= full;
    }
    return any;
}
