// Reads the intents of a decision: tool calls, child tasks, and requests to other tasks.
#include "pool/handlers/answer_int.h"

#include "schemas/codec/canon.h"
#include "schemas/messages/intent.h"
#include "schemas/messages/message.h"

const struct plan_tool *tool_named(struct reading *r, struct span name)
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

struct span child_digest(struct span handler, struct span input, struct arena *arena)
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
    const struct plan_tool built_in = {
        .name = name, .capability = SPAN_LIT("none"), .declaration = SPAN_LIT("{}")};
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

bool read_intents(struct reading *r)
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
