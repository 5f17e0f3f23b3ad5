/* answer: reads the decision of an exec handler. What it does not know it refuses by name. */
#include <stdint.h>

#include "base/clock.h"
#include "base/nearest.h"
#include "base/text.h"
#include "base/transit.h"
#include "pool/handlers/event_names_int.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/failure_notes_int.h"
#include "pool/handlers/open_waits_int.h"
#include "pool/handlers/signals_int.h"
#include "pool/handlers/undos_int.h"
#include "pool/run/continuation_int.h"
#include "pool/run/saved_progress_int.h"
#include "schemas/codec/canon.h"
#include "schemas/codec/rfc3339.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/message.h"
#include "schemas/messages/publication.h"

/* The longest a run may sleep: a year. */
#define SLEEP_MAX_MS (INT64_C(366) * 24 * 3600 * 1000)
enum { INTENTS_MAX = 1000, EVENTS_MAX = 100, SIGNALS_MAX = 100, LISTEN_MAX = 1000, KEY_MAX = 200 };

struct reading {
    const struct pool *pool;
    const struct session *session;
    const struct json_value *line;
    struct arena *arena;
    struct decision *d;
    struct text listen; /* keyed events, each after a space */
    struct span why;
    const struct plan_tool *tools; /* NULL until tool_named() */
    size_t tool_n;
};

static bool refuse(struct reading *r, const char *format, ...) PRINTF_LIKE(2, 3);
static bool refuse(struct reading *r, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    r->why = span_of(arena_vprintf(r->arena, format, args));
    va_end(args);
    return false;
}

static bool known_fields(struct reading *r, const struct json_value *object, const char *where,
                         const struct span *names, size_t n)
{
    struct span other = json_other_member(object, names, n);
    if (span_is_null(other))
        return true;
    struct span near = nearest_name(other, names, n);
    if (span_is_null(near))
        return refuse(r, "%s: unknown field \"%.*s\"", where, SPAN_ARG(other));
    return refuse(r, "%s: unknown field \"%.*s\"; did you mean \"%.*s\"?", where, SPAN_ARG(other),
                  SPAN_ARG(near));
}

/* Many serializers write an unset field as null. */
static const struct json_value *optional(const struct json_value *object, const char *name)
{
    const struct json_value *v = json_get(object, name);
    return json_is(v, JSON_NULL) ? NULL : v;
}

static bool read_flag(struct reading *r, const struct json_value *object, const char *name,
                      bool *ret)
{
    const struct json_value *v = optional(object, name);
    *ret = json_bool(v);
    return v == NULL || json_is(v, JSON_BOOL) || refuse(r, "\"%s\" must be true or false", name);
}

/* ---- parts that every decision may have ---- */

static bool read_journal(struct reading *r)
{
    const struct json_value *v = optional(r->line, "journal");
    if (v != NULL && !json_is(v, JSON_ARRAY))
        return refuse(r, "\"journal\" must be an array, not %s", json_kind_name(json_kind(v)));
    if (json_count(v) > 0)
        r->d->journal.text = json_write(v, r->arena);
    r->d->open_waits.text = open_waits_changes(r->session, v, r->arena);
    return true;
}

static bool read_checkpoint(struct reading *r)
{
    const struct json_value *v = optional(r->line, "checkpoint");
    if (v == NULL)
        return true;
    if (!json_is(v, JSON_OBJECT))
        return refuse(r, "\"checkpoint\" must be an object, not %s", json_kind_name(json_kind(v)));
    r->d->checkpoint.text = json_write(v, r->arena);
    return true;
}

static bool read_progress(struct reading *r)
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

static bool read_events(struct reading *r)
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
static bool read_publications(struct reading *r)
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

static bool read_listen(struct reading *r)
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

static bool read_intent_ids(struct reading *r, const char *field, struct span *ret)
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

static bool read_texts(struct reading *r, const char *member, struct span **ret, size_t *ret_n)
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

/* ---- times ---- */

/* "until": RFC 3339, or "ms": from the commit on, by the database's clock. At most one; *ret_given
 * says whether there was one. */
static bool read_until(struct reading *r, bool *ret_given)
{
    const struct json_value *ms = optional(r->line, "ms"), *until = optional(r->line, "until");
    *ret_given = ms != NULL || until != NULL;
    int64_t value;
    if (ms != NULL && until != NULL)
        return refuse(r, "give \"ms\" or \"until\", not both");
    if (ms != NULL) {
        if (!json_integer(ms, &value) || value < 0 || value > SLEEP_MAX_MS)
            return refuse(r, "\"ms\" must be an integer from 0 to %lld", (long long)SLEEP_MAX_MS);
        r->d->wait_ms = DB_INT(value);
    }
    if (until != NULL) {
        if (span_is_null(json_text(until)) || !rfc3339_parse(json_text(until), &value))
            return refuse(r, "\"until\" must be a time like 2026-12-01T06:40:05Z");
        r->d->wait_until = DB_TIME(value);
    }
    return true;
}

/* ---- intents ---- */

static const struct plan_tool *tool_named(struct reading *r, struct span name)
{
    if (r->tools == NULL)
        r->tools = directory_tools(r->pool, r->session, r->arena, &r->tool_n);
    for (size_t i = 0; i < r->tool_n; i++)
        if (span_eq(r->tools[i].name, name))
            return &r->tools[i];
    return NULL;
}

static bool unknown_tool(struct reading *r, size_t index, struct span name)
{
    struct span *names = arena_array(r->arena, r->tool_n + 1, sizeof(*names));
    for (size_t i = 0; i < r->tool_n; i++)
        names[i] = r->tools[i].name;
    struct span near = nearest_name(name, names, r->tool_n);
    if (span_is_null(near))
        return refuse(r, "intent %zu: this pod declares no tool \"%.*s\"", index, SPAN_ARG(name));
    return refuse(r, "intent %zu: this pod declares no tool \"%.*s\"; did you mean \"%.*s\"?",
                  index, SPAN_ARG(name), SPAN_ARG(near));
}

/* Copies an optional integer of a child intent to its options. */
static bool read_child_option(struct reading *r, const struct json_value *v, const char *name,
                              int min, int64_t max, struct json_builder *b,
                              struct json_node *options)
{
    int64_t value;
    if (optional(v, name) == NULL)
        return true;
    if (!json_integer(json_get(v, name), &value) || value < min || value > max)
        return refuse(r, "child task: \"%s\" must be an integer from %d to %lld", name, min,
                      (long long)max);
    json_put_integer(b, options, name, value);
    return true;
}

static bool read_child_labels(struct reading *r, const struct json_value *labels,
                              struct json_builder *b, struct json_node *options)
{
    if (labels == NULL)
        return true;
    bool valid = json_is(labels, JSON_OBJECT) && json_count(labels) <= MESSAGE_MAX_LABELS;
    for (struct json_iter it = json_iter(labels); valid && json_next(&it);)
        valid = identifier_valid(it.key, MESSAGE_MAX_LABEL_KEY) && json_is(it.value, JSON_STRING) &&
                json_text(it.value).n <= MESSAGE_MAX_LABEL_VALUE;
    json_put_copy(b, options, "labels", labels);
    return valid || refuse(r,
                           "child task: \"labels\" must map at most %d keys, of 1 to %d characters "
                           "of A-Z a-z 0-9 _ . : -, to strings of at most %d bytes",
                           MESSAGE_MAX_LABELS, MESSAGE_MAX_LABEL_KEY, MESSAGE_MAX_LABEL_VALUE);
}

static struct span child_digest(struct span handler, struct span input, struct arena *arena)
{
    const char *request =
        arena_printf(arena, "{\"handler\":\"%.*s\",\"input\":%s}", SPAN_ARG(handler), input.p);
    return digest_canonical(span_of(request), arena);
}

/* Completes an intent that has "handler" in place of "tool". */
static bool read_child(struct reading *r, const struct json_value *v, struct fence_intent *ret)
{
    struct span handler = json_text(json_get(v, "handler"));
    const struct json_value *input = optional(v, "input"), *key = optional(v, "concurrency_key");
    if (span_is_null(handler) || !identifier_valid(handler, MESSAGE_MAX_HANDLER))
        return refuse(r, "child task: \"handler\" must be 1 to %d characters of %s",
                      MESSAGE_MAX_HANDLER, "A-Z a-z 0-9 _ . : -");
    if (input != NULL && !json_is(input, JSON_OBJECT))
        return refuse(r, "child task: \"input\" must be an object");
    if (key != NULL && (!json_is(key, JSON_STRING) || !external_id_valid(json_text(key), KEY_MAX)))
        return refuse(r, "child task: \"concurrency_key\" must be 1 to %d printable characters",
                      KEY_MAX);
    if (key == NULL && optional(v, "concurrency_limit") != NULL)
        return refuse(r, "child task: \"concurrency_limit\" needs \"concurrency_key\"");
    struct json_builder *b = json_builder_new(r->arena);
    struct json_node *options = json_new_object(b);
    bool detached;
    if (!read_flag(r, v, "detached", &detached) ||
        !read_child_option(r, v, "priority", MESSAGE_MIN_PRIORITY, MESSAGE_MAX_PRIORITY, b,
                           options) ||
        !read_child_option(r, v, "max_attempts", 1, MESSAGE_MAX_ATTEMPTS, b, options) ||
        !read_child_option(r, v, "deadline_ms", 0, SLEEP_MAX_MS, b, options) ||
        !read_child_labels(r, optional(v, "labels"), b, options) ||
        !read_child_option(r, v, "concurrency_limit", 1, 1000000, b, options))
        return false;
    if (optional(v, "undo") != NULL) {
        if (detached)
            return refuse(r, "child task: a spawned task cannot have an undo; start it as a child");
        json_put_bool(b, options, "has_undo", true);
    }
    json_put_text(b, options, "handler", handler);
    json_put_copy(b, options, "concurrency_key", key);
    json_put_bool(b, options, "detached", detached);
    ret->tool = SPAN_LIT(INTENT_CHILD_TOOL);
    ret->capability = SPAN_LIT("none");
    ret->declaration.text = json_build(b, options);
    ret->body.text = input != NULL ? canon_write(input, r->arena) : SPAN_LIT("{}");
    ret->digest = child_digest(handler, ret->body.text, r->arena);
    return true;
}

/* The target moves to the declaration, because the database cannot read an encrypted request. */
static bool read_control(struct reading *r, const struct json_value *request,
                         struct fence_intent *ret)
{
    static const struct span fields[] = {{"type", 4}, {"task_id", 7}, {"name", 4}, {"payload", 7}};
    struct span type = json_text(json_get(request, "type")),
                task = json_text(json_get(request, "task_id")),
                name = json_text(json_get(request, "name"));
    bool signals = span_eq_text(type, "signal");
    if (!signals && !span_eq_text(type, "cancel"))
        return refuse(r, INTENT_CONTROL_TOOL ": \"type\" must be \"signal\" or \"cancel\"");
    if (span_is_null(task) || !external_id_valid(task, KEY_MAX))
        return refuse(r, "the ID of the task to %s must be 1 to %d printable characters", type.p,
                      KEY_MAX);
    if (signals && (span_is_null(name) || !identifier_valid(name, MESSAGE_MAX_SIGNAL_NAME)))
        return refuse(r, "a signal's name must be 1 to %d characters of A-Z a-z 0-9 _ . : -",
                      MESSAGE_MAX_SIGNAL_NAME);
    struct json_builder *b = json_builder_new(r->arena);
    struct json_node *target = json_new_object(b);
    json_put_text(b, target, "task_id", task);
    json_put_text(b, target, "signal", signals ? name : SPAN_NULL);
    ret->declaration.text = json_build(b, target);
    const struct json_value *payload = json_get(request, "payload");
    ret->body.text = payload != NULL ? canon_write(payload, r->arena) : SPAN_LIT("null");
    return known_fields(r, request, INTENT_CONTROL_TOOL, fields, signals ? COUNT_OF(fields) : 2);
}

static bool intent_fields_fit(struct reading *r, const struct json_value *v)
{
    static const struct span of_call[] = {{"id", 2},
                                          {"tool", 4},
                                          {"request", 7},
                                          {"effect_version", 14},
                                          {"after_settled", 13},
                                          {"compensates", 11},
                                          {"undo", 4}};
    static const struct span of_child[] = {{"id", 2},
                                           {"handler", 7},
                                           {"input", 5},
                                           {"effect_version", 14},
                                           {"priority", 8},
                                           {"max_attempts", 12},
                                           {"detached", 8},
                                           {"concurrency_key", 15},
                                           {"concurrency_limit", 17},
                                           {"deadline_ms", 11},
                                           {"labels", 6},
                                           {"undo", 4}};
    if (json_get(v, "handler") != NULL)
        return known_fields(r, v, "child task", of_child, COUNT_OF(of_child));
    return known_fields(r, v, "intent", of_call, COUNT_OF(of_call));
}

static bool read_intent(struct reading *r, const struct json_value *v, size_t index,
                        struct fence_intent *ret)
{
    struct span step = json_text(json_get(v, "id")), name = json_text(json_get(v, "tool"));
    const struct json_value *version_value = optional(v, "effect_version"),
                            *request = json_get(v, "request");
    int64_t version = 1;
    if (!intent_fields_fit(r, v))
        return false;
    if (!json_is(v, JSON_OBJECT) || span_is_null(step) || !identifier_valid(step, MESSAGE_MAX_STEP))
        return refuse(r, "intent %zu needs \"id\": 1 to %d characters out of A-Z a-z 0-9 _ . : -",
                      index, MESSAGE_MAX_STEP);
    if (version_value != NULL &&
        (!json_integer(version_value, &version) || version < 1 || version > 1000000))
        return refuse(r, "intent %zu: \"effect_version\" must be an integer from 1 to 1000000",
                      index);
    struct span operation_id =
        intent_operation_id(r->session->tenant, r->session->run_id, step, version, r->arena);
    if (json_get(v, "handler") != NULL) {
        *ret = (struct fence_intent){.operation_id = operation_id,
                                     .step = arena_dup(r->arena, step),
                                     .version = (int32_t)version,
                                     .external_key = operation_id};
        return read_child(r, v, ret);
    }
    if (span_is_null(name))
        return refuse(r, "intent %zu needs \"tool\"", index);
    const struct plan_tool built_in = {.name = name,
                                       .capability = SPAN_LIT("none"),
                                       .declaration = SPAN_LIT("{}")};
    bool is_control = span_eq_text(name, INTENT_CONTROL_TOOL);
    const struct plan_tool *tool =
        is_control || span_eq_text(name, INTENT_ROLLBACK_TOOL) ? &built_in : tool_named(r, name);
    if (tool == NULL)
        return unknown_tool(r, index, name);
    struct span body = request != NULL ? canon_write(request, r->arena) : SPAN_LIT("{}");
    *ret = (struct fence_intent){
        .operation_id = operation_id,
        .step = arena_dup(r->arena, step),
        .version = (int32_t)version,
        .tool = tool->name,
        .digest = digest_canonical(body, r->arena),
        .body = {body},
        .capability = tool->capability,
        .declaration = {tool->declaration},
        .external_key = tool->submission_key
                            ? intent_operation_id(r->session->tenant, r->session->first_run_id,
                                                  step, version, r->arena)
                            : operation_id,
        .after_settled = json_bool(json_get(v, "after_settled")),
        .compensates = arena_dup(r->arena, json_text(json_get(v, "compensates"))),
    };
    return !is_control || read_control(r, request, ret);
}

static bool read_intents(struct reading *r)
{
    const struct json_value *intents = optional(r->line, "intents");
    if (intents == NULL)
        return true;
    if (json_is(intents, JSON_ARRAY) && json_count(intents) > INTENTS_MAX)
        return refuse(r, "the run starts %zu calls in one commit, but \"intents\" takes at most %d",
                      json_count(intents), INTENTS_MAX);
    if (!json_is(intents, JSON_ARRAY))
        return refuse(r, "\"intents\" must be an array of at most %d objects", INTENTS_MAX);
    r->d->intents = arena_array(r->arena, json_count(intents) + 1, sizeof(*r->d->intents));
    struct json_iter it = json_iter(intents);
    while (json_next(&it)) {
        if (!read_intent(r, it.value, it.index, &r->d->intents[r->d->intent_n]))
            return false;
        r->d->intent_n++;
    }
    return true;
}

/* Appends the registration of {"tool", "request"}. `undo` has its step and version. */
static bool add_undo(struct reading *r, const struct json_value *v, struct fence_intent undo,
                     struct undo_position position)
{
    struct span name = json_text(json_get(v, "tool"));
    const struct json_value *request = json_get(v, "request");
    if (span_is_null(name))
        return refuse(r, "undo \"%.*s\" needs \"tool\"", SPAN_ARG(undo.step));
    bool is_event = span_starts_with(name, SPAN_LIT(INTENT_EVENT_PREFIX));
    struct span entity = is_event ? span_of(name.p + strlen(INTENT_EVENT_PREFIX)) : SPAN_NULL;
    if (is_event &&
        !(identifier_valid(entity, MESSAGE_MAX_HANDLER) && json_is(request, JSON_OBJECT)))
        return refuse(r, "undo \"%.*s\" needs the name of an entity, and an object as its event",
                      SPAN_ARG(undo.step));
    if (!is_event && tool_named(r, name) == NULL)
        return refuse(r, "undo \"%.*s\": this pod declares no tool \"%.*s\"", SPAN_ARG(undo.step),
                      SPAN_ARG(name));
    undo.operation_id = intent_operation_id(r->session->tenant, r->session->run_id, undo.step,
                                            undo.version, r->arena);
    undo.tool = name;
    undo.body.text = request != NULL ? canon_write(request, r->arena) : SPAN_LIT("{}");
    undo.digest = is_event ? child_digest(entity, undo.body.text, r->arena)
                           : digest_canonical(undo.body.text, r->arena);
    undos_register(&undo, position, r->arena);
    r->d->intents[r->d->intent_n++] = undo;
    return true;
}

static bool read_listed_undos(struct reading *r, const struct json_value *undos)
{
    static const struct span of_step[] = {
        {"tool", 4}, {"request", 7}, {"id", 2}, {"after", 5}, {"nth", 3}};
    static const struct span of_call[] = {{"tool", 4}, {"request", 7}, {"call", 4}};
    struct undo_position last = {0};
    struct span last_id = SPAN_NULL;
    for (struct json_iter it = json_iter(undos); json_next(&it);) {
        const struct json_value *call = optional(it.value, "call"),
                                *after = optional(it.value, "after");
        struct span id = json_text(call != NULL ? call : json_get(it.value, "id"));
        struct undo_position position = {json_text(call), json_text(after), 1};
        if (span_is_null(id) || !identifier_valid(id, MESSAGE_MAX_STEP))
            return refuse(
                r,
                "undo %zu needs \"id\" or \"call\": 1 to %d characters out of A-Z a-z 0-9 _ . : -",
                it.index, MESSAGE_MAX_STEP);
        if (after != NULL &&
            (span_is_null(position.after) ||
             (position.after.n > 0 && !identifier_valid(position.after, MESSAGE_MAX_STEP))))
            return refuse(r, "undo %zu: \"after\" must be the id of an intent or undo, or empty",
                          it.index);
        const struct json_value *nth = optional(it.value, "nth");
        if (nth != NULL && (after == NULL || !json_integer(nth, &position.nth) ||
                            position.nth < 1 || position.nth > 1000000))
            return refuse(r,
                          "undo %zu: \"nth\" needs \"after\", and is an integer from 1 to 1000000",
                          it.index);
        if (after !=
            NULL) { /* consecutive ones share an operation, so that SQL follows no long chain */
            if (!span_is_null(last_id) && span_eq(position.after, last_id))
                position =
                    (struct undo_position){.after = last.after, .nth = last.nth + position.nth};
            last = position;
            last_id = id;
        }
        struct fence_intent undo = {.step = span_of(arena_printf(r->arena, "%.*s%s", SPAN_ARG(id),
                                                                 call != NULL ? ".undo" : "")),
                                    .version = 1};
        if (!known_fields(r, it.value, "undo", call != NULL ? of_call : of_step,
                          call != NULL ? COUNT_OF(of_call) : COUNT_OF(of_step)) ||
            !add_undo(r, it.value, undo, position))
            return false;
    }
    return true;
}

/* Follows the decision's own fields, so that its wait does not include the undos. */
static bool read_undos(struct reading *r)
{
    static const struct span fields[] = {{"tool", 4}, {"request", 7}};
    const struct json_value *undos = optional(r->line, "undos");
    struct decision *d = r->d;
    if (undos != NULL && (!json_is(undos, JSON_ARRAY) || json_count(undos) > INTENTS_MAX))
        return refuse(r, "\"undos\" must be an array of at most %d objects", INTENTS_MAX);
    size_t n = json_count(undos);
    for (struct json_iter it = json_iter(optional(r->line, "intents")); json_next(&it);)
        n += optional(it.value, "undo") != NULL;
    if (n == 0)
        return true;
    struct fence_intent *intents = arena_array(r->arena, d->intent_n + n, sizeof(*intents));
    for (size_t i = 0; i < d->intent_n; i++)
        intents[i] = d->intents[i];
    d->intents = intents;
    for (struct json_iter it = json_iter(optional(r->line, "intents")); json_next(&it);) {
        const struct json_value *v = optional(it.value, "undo");
        struct fence_intent *call = &intents[it.index];
        if (v == NULL)
            continue;
        if (span_eq_text(call->tool, INTENT_ROLLBACK_TOOL))
            return refuse(r, "intent %zu: a rollback cannot have an undo", it.index);
        if (span_eq_text(call->capability, "safe_to_repeat"))
            return refuse(
                r,
                "call \"%.*s\" cannot have an undo, because a safe_to_repeat tool can fail "
                "after it has acted; use another capability, or a step with an undo",
                SPAN_ARG(call->step));
        struct fence_intent undo = {
            .step = span_of(arena_printf(r->arena, "%.*s.undo", SPAN_ARG(call->step))),
            .version = call->version};
        if (!known_fields(r, v, "undo", fields, COUNT_OF(fields)) ||
            !add_undo(r, v, undo, (struct undo_position){.call = call->step}))
            return false;
        undos_drop_declared(call, r->arena);
    }
    return read_listed_undos(r, undos);
}

/* ---- the decisions ---- */

static bool decide_continue(struct reading *r)
{
    r->d->word = "continue";
    r->d->release = true; /* a step that has ended: its failures are forgotten */
    return true;
}

static bool decide_reload(struct reading *r)
{
    if (session_since_epoch(r->session) == 0)
        return refuse(r, "\"reload\" needs a context with \"since_epoch\"; this one is complete");
    r->d->word = "reload";
    r->d->reload = true;
    return true;
}

/* The database stores the names separated by spaces. */
static bool read_signal_names(struct reading *r)
{
    const struct json_value *names = optional(r->line, "signals");
    if (names != NULL && (!json_is(names, JSON_ARRAY) || json_count(names) > SIGNALS_MAX))
        return refuse(r, "\"signals\" must be an array of at most %d names", SIGNALS_MAX);
    struct text joined CLEANUP(text_free) = TEXT_EMPTY;
    struct json_iter it = json_iter(names);
    while (json_next(&it)) {
        struct span name = json_text(it.value);
        if (event_signal_name_valid(name, r->arena))
            text_addf(&r->listen, " %.*s", SPAN_ARG(name));
        else if (span_is_null(name) || !identifier_valid(name, MESSAGE_MAX_SIGNAL_NAME))
            return refuse(r, "signal %zu must be 1 to %d characters of A-Z a-z 0-9 _ . : -",
                          it.index, MESSAGE_MAX_SIGNAL_NAME);
        text_addf(&joined, "%s%.*s", it.index > 0 ? " " : "", SPAN_ARG(name));
    }
    if (json_count(names) > 0)
        r->d->wait_signal = arena_dup(r->arena, text_span(&joined));
    return true;
}

/* Registers intents and waits for them and for the named operations, `all` of them unless `any` or
 * `none` is said. */
static bool decide_plan(struct reading *r)
{
    struct decision *d = r->d;
    d->word = "plan";
    bool timed;
    if (!read_intents(r) || !read_texts(r, "operations", &d->wait_for, &d->wait_n) ||
        !read_until(r, &timed) || !read_signal_names(r))
        return false;
    const struct json_value *wait = optional(r->line, "wait");
    struct span mode = wait == NULL ? SPAN_LIT("all") : json_text(wait);
    bool none = span_eq_text(mode, "none");
    if (!none && !span_eq_text(mode, "all") && !span_eq_text(mode, "any"))
        return refuse(r, "\"wait\" must be \"all\", \"any\" or \"none\"");
    if (none && d->wait_n > 0)
        return refuse(r, "\"wait\": \"none\" waits for no operations");
    if ((timed || !span_is_null(d->wait_signal)) && (none || d->wait_n + d->intent_n == 0)) {
        d->wait_mode = SPAN_LIT("none");
        d->release = true;
        return true;
    }
    if (none && d->intent_n == 0 && span_is_null(d->checkpoint.text) && d->event_n == 0 &&
        d->detach_n == 0 && span_is_null(d->journal.text) && optional(r->line, "undos") == NULL)
        return refuse(r, "an empty \"plan\" would repeat the step forever");
    d->release = true;
    if (none)
        return true;
    if (d->wait_for == NULL)
        d->wait_for = arena_array(r->arena, d->intent_n + 1, sizeof(*d->wait_for));
    for (size_t i = 0; i < d->intent_n; i++)
        d->wait_for[d->wait_n++] = d->intents[i].operation_id;
    if (d->wait_n == 0)
        return refuse(r, "\"plan\" names nothing to wait for: give \"intents\", \"operations\", or "
                         "\"wait\": \"none\"");
    d->wait_mode = arena_dup(r->arena, mode);
    return true;
}

static bool decide_sleep(struct reading *r)
{
    bool timed;
    r->d->word = "sleep";
    if (!read_until(r, &timed))
        return false;
    if (!timed)
        return refuse(r, "\"sleep\" needs \"ms\" or \"until\"");
    r->d->wait_mode = SPAN_LIT("none");
    r->d->release = true;
    return true;
}

static bool decide_succeed(struct reading *r)
{
    const struct json_value *output = json_get(r->line, "output");
    r->d->word = "succeed";
    r->d->finish = SPAN_LIT("succeeded");
    r->d->output.text = output != NULL ? json_write(output, r->arena) : SPAN_LIT("{}");
    return true;
}

static bool decide_continue_as_new(struct reading *r)
{
    const struct json_value *input = optional(r->line, "input");
    if (input != NULL && !json_is(input, JSON_OBJECT))
        return refuse(r, "\"input\" must be an object, not %s", json_kind_name(json_kind(input)));
    continuation_decide(r->session, r->d,
                        input != NULL ? json_write(input, r->arena) : SPAN_LIT("{}"), r->arena);
    r->d->successor.drop_earlier = json_get(input, "$chat") != NULL;
    const struct json_value *failure = optional(r->line, "failure");
    if (failure != NULL) {
        r->d->finish = SPAN_LIT("failed");
        r->d->output.text = json_write(failure, r->arena);
    }
    return true;
}

static bool retry_after_is_free(const struct session *s)
{
    if (s->config == NULL || s->config->kind != HANDLER_WORKER)
        return false;
    return s->max_attempts == CONFIG_NO_ATTEMPT_LIMIT || s->knows_of_shutdown;
}

static bool decide_fail(struct reading *r)
{
    const struct json_value *failure = json_get(r->line, "failure"),
                            *after = optional(r->line, "retry_after_ms");
    int64_t ms = 0;
    r->d->word = "fail";
    r->d->output.text = failure != NULL ? json_write(failure, r->arena)
                                        : SPAN_LIT("{\"reason\":\"handler_failed\"}");
    bool retry;
    if (!read_flag(r, r->line, "retry", &retry) ||
        !read_flag(r, r->line, "incompatible", &r->d->incompatible))
        return false;
    if (after == NULL && !retry) {
        r->d->finish = SPAN_LIT("failed");
        return true;
    }
    if (after == NULL)
        ms = clock_backoff_ms(r->session->failures, r->session->config->retry_ms,
                              r->session->config->retry_max_ms);
    else if (!json_integer(after, &ms) || ms < 0 || ms > SLEEP_MAX_MS)
        return refuse(r, "\"retry_after_ms\" must be an integer from 0 to %lld",
                      (long long)SLEEP_MAX_MS);
    r->d->requested = after != NULL && retry_after_is_free(r->session);
    r->d->own_delay = after != NULL;
    r->d->word = "retry";
    r->d->release = true;
    r->d->retry_ms = DB_INT(ms);
    return true;
}

static bool decide_wait_signal(struct reading *r)
{
    bool timed = false; /* a time-out; without one it waits until it is told, or cancelled */
    const struct json_value *name = json_get(r->line, "name");
    if (!read_until(r, &timed))
        return false;
    struct span text = json_text(name);
    if (name == NULL)
        return refuse(r, "\"%s\" needs \"name\"", json_text(json_get(r->line, "decision")).p);
    if (span_is_null(text) || !identifier_valid(text, MESSAGE_MAX_SIGNAL_NAME))
        return refuse(r, "\"name\" must be 1 to %d characters of A-Z a-z 0-9 _ . : -",
                      MESSAGE_MAX_SIGNAL_NAME);
    r->d->word = "wait_signal";
    r->d->wait_mode = SPAN_LIT("none");
    r->d->wait_signal = arena_dup(r->arena, text);
    r->d->release = true;
    return true;
}

static bool decide_wait_event(struct reading *r)
{
    const struct json_value *key = json_get(r->line, "key");
    int64_t number;
    struct span text = json_integer(key, &number)
                           ? span_of(arena_printf(r->arena, "%lld", (long long)number))
                           : json_text(key);
    if (!decide_wait_signal(r))
        return false;
    r->d->word = "wait_event";
    r->d->wait_signal = event_signal_name(r->d->wait_signal, text, r->arena);
    if (span_is_null(r->d->wait_signal))
        return refuse(r, "\"wait_event\" needs \"key\": an integer or 1 to %d printable characters",
                      KEY_MAX);
    text_addf(&r->listen, " %.*s", SPAN_ARG(r->d->wait_signal));
    return true;
}

#define FIELDS_MAX 8
static const struct kind {
    struct span word;
    struct span fields[FIELDS_MAX]; /* besides those that fields_fit() lists */
    bool (*decide)(struct reading *r);
} kinds[] = {
    {{"continue", 8}, {{0}}, decide_continue},
    {{"plan", 4},
     {{"intents", 7}, {"operations", 10}, {"wait", 4}, {"ms", 2}, {"until", 5}, {"signals", 7}},
     decide_plan},
    {{"sleep", 5}, {{"ms", 2}, {"until", 5}}, decide_sleep},
    {{"wait_signal", 11}, {{"name", 4}, {"ms", 2}, {"until", 5}}, decide_wait_signal},
    {{"wait_event", 10}, {{"name", 4}, {"key", 3}, {"ms", 2}, {"until", 5}}, decide_wait_event},
    {{"succeed", 7}, {{"output", 6}}, decide_succeed},
    {{"continue_as_new", 15}, {{"input", 5}, {"failure", 7}}, decide_continue_as_new},
    {{"fail", 4},
     {{"failure", 7}, {"retry_after_ms", 14}, {"retry", 5}, {"incompatible", 12}},
     decide_fail},
    {{"reload", 6}, {{0}}, decide_reload},
};

static bool fields_fit(struct reading *r, const struct kind *kind)
{
    static const char *const common[] = {"decision", "checkpoint", "events",  "detach",
                                         "consume",  "journal",    "keep",    "publish",
                                         "listen",   "undos",      "withdraw", "progress",
                                         "cancel",   "replays"};
    struct span names[COUNT_OF(common) + FIELDS_MAX];
    size_t n = 0;
    for (; n < COUNT_OF(common); n++)
        names[n] = span_of(common[n]);
    for (size_t i = 0; i < FIELDS_MAX && !span_is_null(kind->fields[i]); i++)
        names[n++] = kind->fields[i];
    return known_fields(r, r->line, kind->word.p, names, n);
}

static bool read_decision(struct reading *r)
{
    struct span word = json_text(json_get(r->line, "decision"));
    struct span words[COUNT_OF(kinds)];
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        const struct kind *kind = &kinds[i];
        words[i] = kind->word;
        if (!span_eq(word, kind->word))
            continue;
        return fields_fit(r, kind) && read_checkpoint(r) && read_events(r) && read_journal(r) &&
               read_publications(r) && read_flag(r, r->line, "keep", &r->d->keep) &&
               read_flag(r, r->line, "replays", &r->d->replays) &&
               read_texts(r, "detach", &r->d->detach, &r->d->detach_n) && kind->decide(r) &&
               read_listen(r) && read_undos(r) && read_progress(r) &&
               read_intent_ids(r, "withdraw", &r->d->withdraw) &&
               read_intent_ids(r, "cancel", &r->d->cancel) &&
               signals_consume(r->session, optional(r->line, "consume"), r->arena, r->d, &r->why);
    }
    struct span near = span_is_null(word) ? SPAN_NULL : nearest_name(word, words, COUNT_OF(words));
    if (span_is_null(near))
        return refuse(r,
                      "\"%.*s\" is not a decision; use continue, plan, sleep, wait_signal, "
                      "wait_event, succeed, continue_as_new or fail",
                      SPAN_ARG(word));
    return refuse(r, "\"%.*s\" is not a decision; did you mean \"%.*s\"?", SPAN_ARG(word),
                  SPAN_ARG(near));
}

static bool check_size(struct reading *r, const char *what, struct span value, size_t limit)
{
    /* The allowance is for a child's options, and for encoders that write numbers differently. */
    return value.n <= limit + limit / 16 ||
           refuse(r, "%s exceeds %zu MiB; store it elsewhere and pass a reference", what,
                  limit >> 20);
}

static bool check_sizes(struct reading *r)
{
    for (size_t i = 0; i < r->d->intent_n; i++)
        if (!check_size(r, "a request", r->d->intents[i].body.text, VALUE_MAX_BYTES))
            return false;
    return check_size(r, "the checkpoint", r->d->checkpoint.text, CHECKPOINT_MAX_BYTES) &&
           check_size(r, "the output", r->d->output.text, VALUE_MAX_BYTES) &&
           check_size(r, "the input", r->d->successor.input, VALUE_MAX_BYTES);
}

bool answer_read(const struct pool *p, struct session *s, struct arena *arena, struct decision *ret,
                 struct span *ret_why)
{
    *ret = decision_empty("");
    struct reading r = {.pool = p, .session = s, .arena = arena, .d = ret, .listen = TEXT_EMPTY};
    struct json_error error;
    if (!json_parse(s->answer, NULL, arena, &r.line, &error)) {
        *ret_why = error.detail;
        return false;
    }
    bool fine = read_decision(&r) && check_sizes(&r);
    text_free(&r.listen);
    if (!fine) {
        *ret_why = r.why;
        return false;
    }
    failure_notes_add(s, ret, optional(r.line, "journal"), arena);
    return true;
}
