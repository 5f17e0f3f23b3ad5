#include "schemas/messages/source.h"

#include "schemas/messages/envelope_int.h"
#include "schemas/messages/message_int.h"

struct event {
    const struct raw_record *record;
    struct envelope envelope;
    bool readable;
    struct arena *arena;
    struct reject *reject;
};

/* Kafka Connect and Schema Registry serializers write keys as JSON too. */
static struct span select_key(const struct event *e, const char *pointer)
{
    struct span key = e->record->key, text = SPAN_NULL;
    struct raw_record record = {.value = key};
    struct envelope parsed;
    struct reject ignored;
    bool framed = key.n > 5 && key.p[0] == '\0';
    bool is_json = key.n > 0 && (key.p[framed ? 5 : 0] == '{' || key.p[framed ? 5 : 0] == '"');
    if (is_json && envelope_open(&record, MESSAGE_MAX_BYTES, e->arena, &parsed, &ignored)) {
        const struct json_value *v = json_pointer(parsed.value, span_of(pointer), NULL);
        if (json_is(v, JSON_NULL))
            return SPAN_NULL;
        text = scalar_text(v, e->arena);
    }
    return span_is_null(text) && *pointer == '\0' ? key : text;
}

/* The null span: the event has no scalar there. config/topic_sources.c checks the syntax. */
static struct span select_text(const struct event *e, const char *selector)
{
    if (selector[0] == '/')
        return scalar_text(json_pointer(e->envelope.value, span_of(selector), NULL), e->arena);
    if (strcmp(selector, "position") == 0)
        return message_position_id(e->record, e->arena);
    const char *colon = strchr(selector, ':'), *argument = colon != NULL ? colon + 1 : "";
    if (strncmp(selector, "key", 3) == 0)
        return select_key(e, argument);
    if (e->envelope.cloud_event != NULL && strncmp(argument, "ce_", 3) == 0)
        return scalar_text(json_get(e->envelope.cloud_event, argument + 3), e->arena);
    return record_header(e->record, argument);
}

static bool selects(const struct config_topic_source *source, const struct event *e)
{
    if (e->record->timestamp_ms >= 0 && e->record->timestamp_ms < source->start_ms)
        return false;
    if (source->filter[0] == '\0')
        return true;
    struct span found = select_text(e, source->filter);
    /* An unreadable event might have matched, so it must become a dead letter. */
    return span_is_null(found) ? !e->readable : span_eq_text(found, source->filter_value);
}

static bool select_id(const struct event *e, const char *option, const char *selector,
                      const char *prefix, struct span *ret)
{
    struct span id = select_text(e, selector);
    if (id.n == 0)
        return message_refuse(e->reject, e->arena, REJECT_MISSING_FIELD, span_of(selector),
                              "%s = %s finds no string or number in the event", option, selector);
    const char *problem = identifier_problem(id, MESSAGE_MAX_TASK - strlen(prefix), true, e->arena);
    if (problem != NULL)
        return message_refuse(e->reject, e->arena, REJECT_BAD_IDENTIFIER, span_of(selector),
                              "the value of %s = %s %s", option, selector, problem);
    *ret = span_of(arena_printf(e->arena, "%s%.*s", prefix, SPAN_ARG(id)));
    return true;
}

/* Sets the task ID, or for an event or completion its name and key. */
static bool select_receiver(const struct config_topic_source *source, const struct event *e,
                            struct message *m)
{
    if (source->action == ACTION_EVENT) {
        m->name = arena_dup(e->arena, span_of(source->event));
        return select_id(e, "event_key", source->event_key, "", &m->task_id);
    }
    if (source->action == ACTION_COMPLETE) {
        bool by_key = source->operation_key[0] != '\0';
        m->name =
            span_of(arena_printf(e->arena, "%s/%s", source->tool, by_key ? "key" : "remote_id"));
        m->verdict = span_of(source->outcome == COMPLETES_FAILED ? "failed_final" : "succeeded");
        return select_id(e, by_key ? "operation_key" : "remote_id",
                         by_key ? source->operation_key : source->remote_id, "", &m->task_id);
    }
    if (source->signal[0] != '\0')
        m->name = arena_dup(e->arena, span_of(source->signal));
    return select_id(e, "task_id", source->task_id, source->task_id_prefix, &m->task_id);
}

static bool read_value(const struct event *e, const char *field, struct message *m)
{
    return json_kind(e->envelope.value) == JSON_NULL ||
           message_read_field(message_field(span_of(field)), e->envelope.value, e->arena, m,
                              e->reject);
}

static bool make_message(const struct config_topic_source *source, const struct event *e,
                         struct message *m)
{
    static const enum message_type types[] = {[ACTION_START] = MESSAGE_SUBMIT,
                                              [ACTION_SIGNAL] = MESSAGE_SIGNAL,
                                              [ACTION_SIGNAL_OR_START] = MESSAGE_SIGNAL_OR_START,
                                              [ACTION_CANCEL] = MESSAGE_CANCEL,
                                              [ACTION_EVENT] = MESSAGE_EVENT,
                                              [ACTION_COMPLETE] = MESSAGE_EVENT};
    *m = (struct message){.type = types[source->action],
                          .tenant_id = arena_dup(e->arena, span_of(source->tenant)),
                          .handler = arena_dup(e->arena, span_of(source->handler)),
                          .by = span_of(arena_printf(e->arena, "source.%s", source->name)),
                          .max_attempts = (int32_t)source->max_attempts,
                          .keep_ms = source->keep_ms};
    bool starts = IN_STARTS & (1U << m->type);
    bool signals = IN_SIGNALS & (1U << m->type);
    if ((starts && !read_value(e, "input", m)) || (signals && !read_value(e, "payload", m)) ||
        !select_receiver(source, e, m))
        return false;
    if (m->type == MESSAGE_CANCEL)
        m->reason = span_of(arena_printf(e->arena, "an event on topic %s", source->topic));
    if (source->dedup_key[0] != '\0' &&
        !select_id(e, "dedup_key", source->dedup_key, arena_printf(e->arena, "%s:", source->name),
                   signals ? &m->signal_id : &m->request_id))
        return false;
    if (source->dedup_key[0] == '\0' && m->type == MESSAGE_SUBMIT)
        m->dedup = SPAN_LIT("task_id");
    message_complete(e->record, e->envelope.cloud_event, e->arena, m);
    return true;
}

/* A CloudEvent without data is still an event. */
static bool open_event(struct event *e)
{
    if (e->record->value.n == 0) {
        e->readable = true;
        return !span_is_null(record_header(e->record, "ce_specversion"));
    }
    e->readable = envelope_open(e->record, MESSAGE_MAX_BYTES, e->arena, &e->envelope, e->reject);
    return e->envelope.cloud_event != NULL || !json_is(e->envelope.value, JSON_NULL);
}

enum source_result source_decode(const struct config *cfg, const struct raw_record *record,
                                 struct arena *arena, struct message *ret,
                                 struct reject *ret_reject)
{
    struct event e = {.record = record, .arena = arena, .reject = ret_reject};
    enum source_result result = SOURCE_NONE;
    *ret_reject = (struct reject){0};
    for (size_t i = 0; i < cfg->n_sources; i++) {
        const struct config_topic_source *source = &cfg->sources[i];
        if (!span_eq_text(record->topic, source->topic))
            continue;
        if (result == SOURCE_NONE && !open_event(&e))
            return SOURCE_SKIPPED;
        result = SOURCE_SKIPPED;
        if (!selects(source, &e))
            continue;
        if (e.readable && make_message(source, &e, ret))
            return SOURCE_ACCEPTED;
        ret_reject->detail =
            span_of(arena_printf(arena, "source.%s: %s", source->name, ret_reject->detail.p));
        return SOURCE_REJECTED;
    }
    return result;
}
