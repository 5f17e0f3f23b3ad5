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

// Returns the `unread` of declare_sources(), or NULL.
static const struct json_value *declare(const struct config *cfg, struct arena *arena,
                                        struct text *why)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *query = json_new_object(b), *topics = json_new_array(b);
    for (size_t i = 0; i < cfg->n_sources; i++)
        json_push(b, topics, json_new_text(b, span_of(cfg->sources[i].topic)));
    json_put_node(b, query, "topics", topics);
    struct fence *fence = NULL;
    const struct json_value *reply = NULL;
    CHECK(fence_open(cfg, "start", REQUEST_MS, &fence) == OUTCOME_OK);
    text_reset(why);
    if (fence_document(fence, &declare_sources, json_build(b, query), arena, &reply) != OUTCOME_OK)
        text_addf(why, "PostgreSQL: %s", fence_error(fence));
    fence_close(fence);
    return why->n == 0 ? json_get(reply, "unread") : NULL;
}

// Why the topic must wait, or NULL.
static const char *find_history(const struct check *c, const char *topic, int64_t declared_ms)
{
    struct broker_history *history CLEANUP(broker_history_drop) = NULL;
    struct broker_error error = {.text = ""};
    bool found = false;
    enum broker_result result =
        broker_history_open(c->broker, c->cfg->ingest.group, REQUEST_MS, &history, &error);
    while (history != NULL) {
        result = broker_has_unread_before(history, topic, declared_ms, &found, &error);
        if (result != BROKER_RETRY || clock_mono_us() >= c->deadline_us)
            break;
        (void)poll(NULL, 0, AGAIN_MS);
    }
    if (result != BROKER_OK)
        return arena_printf(c->arena, "cannot look for earlier events (%s); a restart tries again",
                            error.text);
    char declared[CLOCK_TEXT_SIZE];
    return found ? arena_printf(c->arena,
                                "the topic has events from before its first source (%s), which "
                                "another system may have handled",
                                clock_format(declared_ms * CLOCK_MS, declared))
                 : NULL;
}

static const char *cause_of_wait(const struct config_waiting_source *waiting, const char *topic)
{
    while (waiting != NULL && strcmp(waiting->topic, topic) != 0)
        waiting = waiting->next;
    return waiting != NULL ? waiting->cause : NULL;
}

static const struct config_waiting_source *find_waiting(const struct check *c,
                                                        const struct json_value *unread)
{
    const struct config_waiting_source *first = NULL;
    for (size_t i = 0; i < c->cfg->n_sources; i++) {
        const struct config_topic_source *source = &c->cfg->sources[i];
        CHECK(source->topic != NULL);
        bool starts = source->action == ACTION_START || source->action == ACTION_SIGNAL_OR_START;
        int64_t declared_ms = 0;
        if (!starts || *source->start_time != '\0' ||
            !json_integer(json_get(unread, source->topic), &declared_ms))
            continue;
        const char *cause = cause_of_wait(first, source->topic);
        if (cause == NULL)
            cause = find_history(c, source->topic, declared_ms);
        if (cause == NULL)
            continue;
        log_event(LOG_ERROR, "source.paused", LOG_TEXT("source", source->name),
                  LOG_TEXT("detail", cause), LOG_TEXT("fix", "set the source's start_time"));
        struct config_waiting_source *waiting = arena_alloc(c->arena, sizeof *waiting);
        *waiting = (struct config_waiting_source){first, source->name, source->topic, cause};
        first = waiting;
    }
    return first;
}

const struct config *new_sources_admit(const struct config *cfg, struct broker *broker,
                                       struct arena *arena, struct text *why)
{
    if (!cfg->ingest.enabled || cfg->n_sources == 0)
        return cfg;
    const struct json_value *unread = declare(cfg, arena, why);
    if (unread == NULL)
        return NULL;
    const struct check c = {cfg, broker, arena, clock_deadline_us(KAFKA_PATIENCE_MS * CLOCK_MS)};
    const struct config_waiting_source *waiting = find_waiting(&c, unread);
    if (waiting == NULL)
        return cfg;
    struct config *admitted = arena_alloc(arena, sizeof *admitted);
    struct config_topic_source *sources = arena_array(arena, cfg->n_sources, sizeof *sources);
    *admitted = *cfg;
    admitted->sources = sources;
    admitted->n_sources = 0;
    admitted->waiting_sources = waiting;
    for (size_t i = 0; i < cfg->n_sources; i++)
        if (cause_of_wait(waiting, cfg->sources[i].topic) == NULL)
            sources[admitted->n_sources++] = cfg->sources[i];
    return admitted;
}
