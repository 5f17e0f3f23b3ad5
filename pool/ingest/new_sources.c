// Finds the sources that need a start_time; see new_sources.h.
#include "pool/ingest/new_sources.h"

#include <poll.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "broker/history.h"
#include "fence/calls/documents.h"
#include "fence/fence.h"

enum { REQUEST_MS = 5000, KAFKA_PATIENCE_MS = 30000, AGAIN_MS = 250 };

struct check {
    const struct config *cfg;
    struct broker *broker;
    struct arena *arena;
    int64_t deadline_us; // one topic must not keep the pod from its other work for long
};

// Returns the document of declare_sources(), or NULL. `field` gets the sources.
static const struct json_value *declare(const struct config *cfg, const char *field,
                                        struct arena *arena, struct text *why)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *query = json_new_object(b);
    struct json_node *topics = json_new_array(b), *sources = json_new_array(b);
    for (size_t i = 0; i < cfg->n_sources; i++) {
        struct json_node *source = json_new_object(b);
        json_put_text(b, source, "topic", span_of(cfg->sources[i].topic));
        json_put_text(b, source, "name", span_of(cfg->sources[i].name));
        json_push(b, sources, source);
        json_push(b, topics, json_new_text(b, span_of(cfg->sources[i].topic)));
    }
    json_put_node(b, query, "topics", topics);
    json_put_node(b, query, field, sources);
    struct fence *fence = NULL;
    const struct json_value *reply = NULL;
    CHECK(fence_open(cfg, "start", REQUEST_MS, &fence) == OUTCOME_OK);
    text_reset(why);
    if (fence_document(fence, &declare_sources, json_build(b, query), arena, &reply) != OUTCOME_OK)
        text_addf(why, "PostgreSQL: %s", fence_error(fence));
    fence_close(fence);
    return why->n == 0 ? reply : NULL;
}

typedef enum broker_result history_question(struct broker_history *history, const char *topic,
                                            int64_t unix_ms, bool *ret,
                                            struct broker_error *ret_error);

// Returns `if_true`, NULL, or why Kafka did not answer.
static const char *ask(const struct check *c, history_question *question, const char *topic,
                       int64_t unix_ms, const char *if_true)
{
    struct broker_history *history CLEANUP(broker_history_drop) = NULL;
    struct broker_error error = {.text = ""};
    bool found = false;
    enum broker_result result =
        broker_history_open(c->broker, c->cfg->ingest.group, REQUEST_MS, &history, &error);
    while (history != NULL) {
        result = question(history, topic, unix_ms, &found, &error);
        if (result != BROKER_RETRY || clock_mono_us() >= c->deadline_us)
            break;
        (void)poll(NULL, 0, AGAIN_MS);
    }
    if (result != BROKER_OK)
        return arena_printf(c->arena, "cannot look for earlier events (%s); a restart tries again",
                            error.text);
    return found ? if_true : NULL;
}

// Why the source must wait, or NULL. `known` is the document of declare_sources().
static const char *find_cause(const struct check *c, const struct config_topic_source *source,
                              const struct json_value *known)
{
    if (*source->start_time != '\0')
        return json_get(json_get(known, "added"), source->name) == NULL
                   ? NULL
                   : ask(c, broker_has_read_since, source->topic, source->start_ms,
                         "other sources have already read events since its start_time, which it "
                         "would not get");
    bool starts = source->action == ACTION_START || source->action == ACTION_SIGNAL_OR_START;
    int64_t declared_ms = 0;
    if (!starts || !json_integer(json_get(json_get(known, "unread"), source->topic), &declared_ms))
        return NULL;
    char declared[CLOCK_TEXT_SIZE];
    return ask(c, broker_has_unread_before, source->topic, declared_ms,
               arena_printf(c->arena,
                            "the topic has events from before its first source (%s), which "
                            "another system may have handled",
                            clock_format(declared_ms * CLOCK_MS, declared)));
}

static bool topic_waits(const struct config_waiting_source *waiting, const char *topic)
{
    while (waiting != NULL && strcmp(waiting->topic, topic) != 0)
        waiting = waiting->next;
    return waiting != NULL;
}

static const struct config_waiting_source *find_waiting(const struct check *c,
                                                        const struct json_value *known)
{
    const struct config_waiting_source *first = NULL;
    for (size_t i = 0; i < c->cfg->n_sources; i++) {
        const struct config_topic_source *source = &c->cfg->sources[i];
        CHECK(source->topic != NULL);
        const char *cause = find_cause(c, source, known);
        if (cause == NULL)
            continue;
        const char *needs = *source->start_time != '\0' ? "another start_time" : "start_time";
        log_event(LOG_ERROR, "source.paused", LOG_TEXT("source", source->name),
                  LOG_TEXT("detail", cause),
                  LOG_TEXT("fix", arena_printf(c->arena, "the source needs %s", needs)));
        struct config_waiting_source *waiting = arena_alloc(c->arena, sizeof *waiting);
        *waiting = (struct config_waiting_source){first, source->name, source->topic, needs, cause};
        first = waiting;
    }
    return first;
}

// `earlier` has the names of the sources that need no order.
static const struct config *admit(const struct config *cfg,
                                  const struct config_waiting_source *waiting,
                                  const struct json_value *earlier, struct arena *arena)
{
    if (waiting == NULL && json_count(earlier) == 0)
        return cfg;
    struct config *admitted = arena_alloc(arena, sizeof *admitted);
    struct config_topic_source *sources = arena_array(arena, cfg->n_sources, sizeof *sources);
    *admitted = *cfg;
    admitted->sources = sources;
    admitted->n_sources = 0;
    admitted->waiting_sources = waiting;
    for (size_t i = 0; i < cfg->n_sources; i++) {
        struct config_topic_source source = cfg->sources[i];
        source.ordered &= json_get(earlier, source.name) == NULL;
        if (!topic_waits(waiting, source.topic))
            sources[admitted->n_sources++] = source;
    }
    return admitted;
}

const struct config *new_sources_admit(const struct config *cfg, struct broker *broker,
                                       struct arena *arena, struct text *why)
{
    if (!cfg->ingest.enabled || cfg->n_sources == 0)
        return cfg;
    const struct json_value *known = declare(cfg, "sources", arena, why);
    if (known == NULL)
        return NULL;
    const struct check c = {cfg, broker, arena, clock_deadline_us(KAFKA_PATIENCE_MS * CLOCK_MS)};
    const struct config *admitted =
        admit(cfg, find_waiting(&c, known), json_get(known, "earlier"), arena);
    return declare(admitted, "admitted", arena, why) != NULL ? admitted : NULL;
}
