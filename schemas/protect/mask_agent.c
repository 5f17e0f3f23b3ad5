// Masks for the values of agent adapters (docs/guides/agents.md). They repeat a tool's arguments
// and results where the tool's own pointers do not reach.
#include "schemas/protect/mask_agent.h"

enum content {
    // The model's arguments are text that may be invalid or partial, and validation may rename
    // their fields. No pointer is certain to find a value in them, so they are hidden as a whole.
    ARGUMENTS,
    RESULT,
};

// An object whose field `tag` has the value `kind` holds such content in `field`.
static const struct place {
    const char *tag, *kind, *field;
    enum content content;
} places[] = {
    // Pydantic AI
    {"part_kind", "tool-call", "args", ARGUMENTS},
    {"part_kind", "builtin-tool-call", "args", ARGUMENTS},
    {"part_delta_kind", "tool_call", "args_delta", ARGUMENTS},
    {"part_kind", "retry-prompt", "content", ARGUMENTS},
    {"kind", "validation_error", "errors", ARGUMENTS},
    {"kind", "tool_return", "result", RESULT},
    {"kind", "tool_content_result", "result", RESULT},
    {"kind", "tool_return_with_raw_content", "result", RESULT},
    {"part_kind", "tool-return", "content", RESULT},
    // The OpenAI Agents SDK
    {"type", "function_call", "arguments", ARGUMENTS},
    // The Vercel AI SDK, and the events of chats
    {"type", "tool-call", "input", ARGUMENTS},
    {"type", "tool-result", "input", ARGUMENTS},
    {"type", "tool-error", "input", ARGUMENTS},
    {"type", "tool-input-delta", "delta", ARGUMENTS},
    {"type", "tool-result", "output", RESULT},
};

struct masker {
    const struct config *cfg;
    struct arena *arena;
    struct json_builder *b;
    bool hides_arguments;
};

// The adapters' own records, which may hold the arguments, results and dependencies of any tool.
static bool is_record(struct span key)
{
    return span_eq_text(key, "$agent") || span_eq_text(key, "$agent_context");
}

static const struct place *place_of(const struct json_value *object, struct span key)
{
    for (size_t i = 0; i < COUNT_OF(places); i++)
        if (span_eq_text(key, places[i].field) &&
            span_eq_text(json_text(json_get(object, places[i].tag)), places[i].kind))
            return &places[i];
    return NULL;
}

static bool has_agent_data(const struct json_value *v)
{
    bool is_object = json_is(v, JSON_OBJECT);
    if (!is_object && !json_is(v, JSON_ARRAY))
        return false;
    for (struct json_iter it = json_iter(v); json_next(&it);)
        if ((is_object && (is_record(it.key) || place_of(v, it.key) != NULL)) ||
            has_agent_data(it.value))
            return true;
    return false;
}

// A framework may wrap the value that the tool returned.
static const struct json_value *hide_result(const struct masker *m, const struct json_value *v)
{
    static const char *const wrappers[] = {"return_value", "value"};
    v = mask_by_segment(m->cfg, NULL, v, m->arena);
    for (size_t i = 0; i < COUNT_OF(wrappers); i++) {
        const struct json_value *inner = json_get(v, wrappers[i]);
        if (inner == NULL)
            continue;
        struct json_builder *b = json_builder_new(m->arena);
        struct json_node *made = json_new_copy(b, v);
        json_set(b, made, span_of(wrappers[i]),
                 json_new_copy(b, mask_by_segment(m->cfg, NULL, inner, m->arena)));
        v = json_seal(b, made);
    }
    return v;
}

static struct json_node *copy(const struct masker *m, const struct json_value *v)
{
    bool is_object = json_is(v, JSON_OBJECT);
    if (!is_object && !json_is(v, JSON_ARRAY))
        return json_new_copy(m->b, v);
    struct json_node *made = is_object ? json_new_object(m->b) : json_new_array(m->b);
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        if (!is_object) {
            json_push(m->b, made, copy(m, it.value));
            continue;
        }
        const struct place *place = place_of(v, it.key);
        struct json_node *child;
        if (is_record(it.key) ||
            (place != NULL && place->content == ARGUMENTS && m->hides_arguments))
            child = json_new_text(m->b, SPAN_LIT("[masked]"));
        else if (place != NULL && place->content == RESULT)
            child = copy(m, hide_result(m, it.value));
        else
            child = copy(m, it.value);
        json_put(m->b, made, it.key, child);
    }
    return made;
}

const struct json_value *mask_agent_value(const struct config *cfg, const struct json_value *v,
                                          struct arena *arena)
{
    if (!has_agent_data(v))
        return v;
    if (json_get(v, "$agent_context") != NULL) // the tools of an agent share its dependencies
        v = mask_by_segment(cfg, "deps", v, arena);
    const struct masker m = {cfg, arena, json_builder_new(arena),
                             mask_has_segment(cfg, "arguments")};
    return json_seal(m.b, copy(&m, v));
}
