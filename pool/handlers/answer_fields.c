// Reads the parts that every decision may have.
#include "pool/handlers/answer_int.h"

#include "pool/handlers/event_names_int.h"
#include "pool/handlers/open_waits_int.h"
#include "pool/run/saved_progress_int.h"
#include "schemas/messages/message.h"
#include "schemas/messages/publication.h"

bool read_journal(struct reading *r)
{
    const struct json_value *v = optional(r->line, "journal");
    if (v != NULL && !json_is(v, JSON_ARRAY))
        return refuse(r, "\"journal\" must be an array, not %s", json_kind_name(json_kind(v)));
    if (json_count(v) > 0)
        r->d->journal.text = json_write(v, r->arena);
    r->d->open_waits.text = open_waits_changes(r->session, v, r->arena);
    return true;
}

bool read_checkpoint(struct reading *r)
{
    const struct json_value *v = optional(r->line, "checkpoint");
    if (v == NULL)
        return true;
    if (!json_is(v, JSON_OBJECT))
        return refuse(r, "\"checkpoint\" must be an object, not %s", json_kind_name(json_kind(v)));
    r->d->checkpoint.text = json_write(v, r->arena);
    return true;
}

bool read_progress(struct reading *r)
{
    const struct json_value *saved = optional(r->line, "progress");
    const struct config_handler *config = r->session->config;
    if (saved != NULL && (config == NULL || config->kind != HANDLER_WORKER))
        return refuse(r, "\"progress\" is for SDK workers; use \"checkpoint\"");
    if (saved != NULL && !json_is(saved, JSON_OBJECT))
        return refuse(r, "\"progress\" must map step names to values");
    saved_progress_apply(r->session, r->d, saved, optional(r->line, "journal"), r->arena);
    return true;
}

bool read_events(struct reading *r)
{
    static const struct span fields[] = {{"type", 4}, {"body", 4}};
    const struct json_value *events = optional(r->line, "events");
    if (events == NULL)
        return true;
    if (!json_is(events, JSON_ARRAY) || json_count(events) > EVENTS_MAX)
        return refuse(
            r, "\"events\" must be an array of at most %d objects with \"type\" and \"body\"",
            EVENTS_MAX);
    r->d->events = arena_array(r->arena, json_count(events) + 1, sizeof(*r->d->events));
    struct json_iter it = json_iter(events);
    while (json_next(&it)) {
        struct span type = json_text(json_get(it.value, "type"));
        const struct json_value *body = json_get(it.value, "body");
        if (!json_is(it.value, JSON_OBJECT) || span_is_null(type) || !json_is(body, JSON_OBJECT))
            return refuse(r, "event %zu needs a string \"type\" and an object \"body\"", it.index);
        if (!known_fields(r, it.value, "event", fields, COUNT_OF(fields)))
            return false;
        if (!identifier_valid(type, MESSAGE_MAX_EVENT))
            return refuse(r, "event %zu: \"type\" must be 1 to %d characters out of %s", it.index,
                          MESSAGE_MAX_EVENT, "A-Z a-z 0-9 _ . : -");
        r->d->events[r->d->event_n++] = (struct fence_event){.type = arena_dup(r->arena, type),
                                                             .body = {json_write(body, r->arena)}};
    }
    return true;
}

/* Messages are appended to the events, which commit with the step. */
bool read_publications(struct reading *r)
{
    const struct json_value *messages = optional(r->line, "publish");
    if (messages == NULL)
        return true;
    if (!json_is(messages, JSON_ARRAY) || json_count(messages) > EVENTS_MAX)
        return refuse(r, "\"publish\" must be an array of at most %d messages", EVENTS_MAX);
    struct fence_event *events =
        arena_array(r->arena, r->d->event_n + json_count(messages) + 1, sizeof(*events));
    for (size_t i = 0; i < r->d->event_n; i++)
        events[i] = r->d->events[i];
    r->d->events = events;
    for (struct json_iter it = json_iter(messages); json_next(&it);) {
        struct publication p;
        struct span why;
        if (!publication_read(it.value, r->arena, &p, &why))
            return refuse(r, "message %zu: %.*s", it.index, SPAN_ARG(why));
        if (!config_publishes_to(r->pool->cfg, p.topic))
            return refuse(r, "message %zu: publish.topics does not name the topic \"%.*s\"",
                          it.index, SPAN_ARG(p.topic));
        events[r->d->event_n++] = (struct fence_event){
            .type = span_of(arena_printf(r->arena, PUBLICATION_TYPE "%.*s", SPAN_ARG(p.topic))),
            .body = {publication_encode(&p, r->arena)}};
    }
    return true;
}

bool read_listen(struct reading *r)
{
    const struct json_value *names = optional(r->line, "listen");
    if (names != NULL && !json_is(names, JSON_ARRAY))
        return refuse(r, "\"listen\" must be an array of at most %d names", LISTEN_MAX);
    if (json_count(names) > LISTEN_MAX)
        return refuse(r,
                      "the run waits for %zu events, but the limit is %d at once (\"listen\"); "
                      "wait in batches or in child tasks",
                      json_count(names), LISTEN_MAX);
    for (struct json_iter it = json_iter(names); json_next(&it);) {
        if (!event_signal_name_valid(json_text(it.value), r->arena))
            return refuse(r, "\"listen\": item %zu must be NAME@KEY", it.index);
        text_addf(&r->listen, " %.*s", SPAN_ARG(json_text(it.value)));
    }
    if (r->listen.n > 0)
        r->d->listen = arena_dup(r->arena, (struct span){r->listen.p + 1, r->listen.n - 1});
    return true;
}

bool read_intent_ids(struct reading *r, const char *field, struct span *ret)
{
    const struct json_value *ids = optional(r->line, field);
    if (ids != NULL && (!json_is(ids, JSON_ARRAY) || json_count(ids) > INTENTS_MAX))
        return refuse(r, "\"%s\" must be an array of at most %d IDs", field, INTENTS_MAX);
    struct text joined CLEANUP(text_free) = TEXT_EMPTY;
    for (struct json_iter it = json_iter(ids); json_next(&it);) {
        struct span id = json_text(it.value);
        if (id.n == 0 || id.n > KEY_MAX || memchr(id.p, ' ', id.n) != NULL ||
            memchr(id.p, '/', id.n) != NULL)
            return refuse(r, "\"%s\": item %zu must be the \"id\" of an intent", field, it.index);
        text_addf(&joined, " %.*s", SPAN_ARG(id));
    }
    if (joined.n > 0)
        *ret = arena_dup(r->arena, (struct span){joined.p + 1, joined.n - 1});
    return true;
}

bool read_texts(struct reading *r, const char *member, struct span **ret, size_t *ret_n)
{
    const struct json_value *list = optional(r->line, member);
    if (list == NULL)
        return true;
    if (!json_is(list, JSON_ARRAY) || json_count(list) > INTENTS_MAX)
        return refuse(r, "\"%s\" must be an array of at most %d operation ids", member,
                      INTENTS_MAX);
    *ret = arena_array(r->arena, json_count(list) + INTENTS_MAX + 1, sizeof(**ret));
    struct json_iter it = json_iter(list);
    while (json_next(&it)) {
        struct span text = json_text(it.value);
        if (span_is_null(text))
            return refuse(r, "\"%s\" must be an array of operation ids", member);
        (*ret)[(*ret_n)++] = arena_dup(r->arena, text);
    }
    return true;
}
