/* mask: values at declared places are hidden from people. */
#include "schemas/protect/mask.h"

#include "schemas/messages/intent.h"
#include "schemas/protect/mask_agent.h"

#include "base/text.h"

/* NULL selects every section. A connected build has its own copy of a tool's section. */
static bool selects(const struct config_tool *tool, const struct config_tool *section)
{
    return tool == NULL || tool == section ||
           (tool->kind == TOOL_WORKER && strcmp(tool->name, section->name) == 0);
}

static const char masked[] = "[masked]";
static const char withheld[] = "[withheld: something in it is masked, and it cannot be looked for]";

/* One part of a pointer, unescaped. */
static struct span part_of(const char *at, size_t n, struct arena *arena)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < n; i++) {
        bool escaped = at[i] == '~' && i + 1 < n;
        text_add_char(&t, !escaped ? at[i] : at[i + 1] == '1' ? '/' : '~');
        i += escaped;
    }
    return arena_dup(arena, text_span(&t));
}

static bool meets(struct span part, struct span key, size_t index, bool is_object,
                  struct arena *arena)
{
    if (span_eq_text(part, "*"))
        return true;
    return span_eq(part, is_object ? key : span_of(arena_printf(arena, "%zu", index)));
}

/* pointer: "" or "/…". */
static struct json_node *hide(struct json_builder *b, const struct json_value *v,
                              const char *pointer, struct arena *arena)
{
    if (*pointer == '\0')
        return json_new_text(b, span_of(masked));
    bool is_object = json_is(v, JSON_OBJECT);
    if (!is_object && !json_is(v, JSON_ARRAY))
        return json_new_copy(b, v);
    size_t n = strcspn(pointer + 1, "/");
    struct span part = part_of(pointer + 1, n, arena);
    struct json_node *made = is_object ? json_new_object(b) : json_new_array(b);
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        struct json_node *child = meets(part, it.key, it.index, is_object, arena)
                                      ? hide(b, it.value, pointer + 1 + n, arena)
                                      : json_new_copy(b, it.value);
        if (is_object)
            json_put(b, made, it.key, child);
        else
            json_push(b, made, child);
    }
    return made;
}

static const struct json_value *hide_all(const struct config_masks *masks, const char *below,
                                         const struct json_value *v, struct arena *arena)
{
    for (size_t i = 0; i < masks->n; i++) {
        struct json_builder *b = json_builder_new(arena);
        const char *pointer = arena_printf(arena, "%s%s", below, masks->pointers[i]);
        v = json_seal(b, hide(b, v, pointer, arena));
    }
    return v;
}

static const struct json_value *hide_tools(const struct config *cfg, const struct config_tool *tool,
                                           const char *below, const struct json_value *v,
                                           struct arena *arena)
{
    v = hide_all(&cfg->privacy.masks, below, v, arena);
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (selects(tool, &cfg->tools[i]))
            v = hide_all(&cfg->tools[i].masks, below, v, arena);
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (selects(tool, &cfg->tools[i]) && span_of(cfg->tools[i].result_headers).n > 0) {
            const char *body = arena_printf(arena, "%s/body", below); // the response is one deeper
            v = hide_all(&cfg->privacy.masks, body, v, arena);
            v = hide_all(&cfg->tools[i].masks, body, v, arena);
        }
    return v;
}

static bool begins_with(const char *pointer, const char *segment)
{
    struct span first = {pointer + 1, strcspn(pointer + 1, "/")};
    return segment == NULL || span_eq_text(first, segment) || span_eq_text(first, "*");
}

// The masks of a tool, and after the last tool those of [privacy].
static const struct config_masks *masks_at(const struct config *cfg, size_t index)
{
    return index < cfg->n_tools ? &cfg->tools[index].masks : &cfg->privacy.masks;
}

bool mask_has_segment(const struct config *cfg, const char *first)
{
    for (size_t t = 0; t <= cfg->n_tools; t++)
        for (size_t i = 0; i < masks_at(cfg, t)->n; i++)
            if (begins_with(masks_at(cfg, t)->pointers[i], first))
                return true;
    return false;
}

const struct json_value *mask_by_segment(const struct config *cfg, const char *first,
                                         const struct json_value *v, struct arena *arena)
{
    for (size_t t = 0; t <= cfg->n_tools; t++)
        for (size_t i = 0; i < masks_at(cfg, t)->n; i++) {
            const char *pointer = masks_at(cfg, t)->pointers[i];
            if (begins_with(pointer, first)) {
                struct json_builder *b = json_builder_new(arena);
                v = json_seal(b, hide(b, v, pointer, arena));
            }
        }
    return v;
}

bool mask_is_on(const struct config *cfg, const struct config_tool *tool)
{
    size_t n = cfg->privacy.masks.n;
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (selects(tool, &cfg->tools[i]))
            n += cfg->tools[i].masks.n;
    return n > 0;
}

const struct json_value *mask_tool_value(const struct config *cfg, const struct config_tool *tool,
                                         const struct json_value *v, struct arena *arena)
{
    if (mask_is_on(cfg, NULL))
        v = mask_agent_value(cfg, v, arena);
    /* a refusal has the remote's answer one deeper: {"status":…,"body":…} */
    v = hide_tools(cfg, tool, "", v, arena);
    return json_is(json_get(v, "body"), JSON_OBJECT) ? hide_tools(cfg, tool, "/body", v, arena) : v;
}

/* The input of a failure hook has copies of another handler's input and failure. */
static const struct json_value *hide_hook_input(const struct config *cfg,
                                                const struct json_value *v, struct arena *arena)
{
    const char *const roots[] = {"/input", "/failure"};
    for (size_t r = 0; r < COUNT_OF(roots); r++) {
        v = hide_all(&cfg->privacy.masks, roots[r], v, arena);
        v = hide_tools(cfg, NULL, roots[r], v, arena);
        for (size_t i = 0; i < cfg->n_handlers; i++)
            v = hide_all(&cfg->handlers[i].masks, roots[r], v, arena);
    }
    v = hide_tools(cfg, NULL, "/failure/result", v, arena);
    return hide_tools(cfg, NULL, "/failure/result/body", v, arena);
}

const struct json_value *mask_run_value(const struct config *cfg, struct span handler,
                                        const struct json_value *v, struct arena *arena)
{
    const struct config_handler *known = NULL;
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (span_eq_text(handler, cfg->handlers[i].name))
            known = &cfg->handlers[i];
    /* The checkpoint of an SDK run holds its state one level down, and a batch its values three. */
    const char *const roots[] = {"", "/$state", "/$batch/*/*"};
    size_t n = json_get(v, "$batch") != NULL ? 3 : json_get(v, "$state") != NULL ? 2 : 1;
    for (size_t r = 0; r < n; r++) {
        v = hide_all(&cfg->privacy.masks, roots[r], v, arena);
        for (size_t i = 0; i < cfg->n_handlers; i++)
            if (known == NULL || known == &cfg->handlers[i])
                v = hide_all(&cfg->handlers[i].masks, roots[r], v, arena);
    }
    if (json_get(v, "$flow") != NULL) { /* the steps and signals of holdfast/flow.h */
        v = hide_all(&cfg->privacy.masks, "/$flow/*/value", v, arena);
        for (size_t i = 0; i < cfg->n_handlers; i++)
            if (known == NULL || known == &cfg->handlers[i])
                v = hide_all(&cfg->handlers[i].masks, "/$flow/*/value", v, arena);
    }
    if (json_get(v, "$progress") != NULL) {
        v = hide_all(&cfg->privacy.masks, "/$progress/*", v, arena);
        v = hide_tools(cfg, NULL, "/$progress/*", v, arena);
        for (size_t i = 0; i < cfg->n_handlers; i++)
            if (known == NULL || known == &cfg->handlers[i])
                v = hide_all(&cfg->handlers[i].masks, "/$progress/*", v, arena);
    }
    if (json_get(v, "failure") != NULL && json_get(v, "run_id") != NULL)
        v = hide_hook_input(cfg, v, arena);
    /* The input of a chat holds the tool calls of its earlier turns. */
    if (json_get(v, "$chat") != NULL && mask_is_on(cfg, NULL))
        v = mask_agent_value(cfg, v, arena);
    if (known != NULL && known->kind != HANDLER_PLAN)
        return v;
    if (config_is_call_handler(known)) /* its output is its tool's result */
        v = mask_tool_value(cfg, NULL, v, arena);
    if (json_get(v, "tool") != NULL)
        v = hide_tools(cfg, NULL, "/request", v, arena);
    v = hide_tools(cfg, NULL, "/answer", v, arena); /* of a failed plan */
    v = hide_tools(cfg, NULL, "/answer/body", v, arena);
    v = hide_tools(cfg, NULL, "/steps/*/result", v, arena);
    v = hide_tools(cfg, NULL, "/steps/*/request", v, arena);
    v = hide_tools(cfg, NULL, "/result", v, arena); /* of a failed call: the refusal */
    return hide_tools(cfg, NULL, "/result/body", v, arena);
}

/* ---- evidence ---- */

static bool parse(struct span json, struct arena *arena, const struct json_value **ret)
{
    struct json_error error;
    struct json_limits limits = {.any_number = true};
    return !span_is_null(json) && json_parse(json, &limits, arena, ret, &error);
}

/* An MCP server says a result twice, in places of its own choosing, once as text within text. */
static bool may_say_it_anywhere(const struct config *cfg, const struct config_tool *tool)
{
    bool may = false;
    for (size_t i = 0; i < cfg->n_tools; i++)
        may |= selects(tool, &cfg->tools[i]) && cfg->tools[i].kind == TOOL_MCP;
    return may;
}

/* A body is what the remote said, as text: to a request, or to a question, whose answer has the
 * value at query_found. */
static struct json_node *mask_body(const struct config *cfg, const struct config_tool *tool,
                                   struct json_builder *b, const struct json_value *body,
                                   bool hides_exception, struct arena *arena)
{
    const struct json_value *said = NULL;
    if (!json_is(body, JSON_STRING) || may_say_it_anywhere(cfg, tool) ||
        !parse(json_text(body), arena, &said))
        return json_new_text(b, span_of(withheld));
    said = mask_tool_value(cfg, tool, said, arena);
    if (hides_exception) { /* pointers cannot reach into an exception */
        const char *texts[] = {"/detail", "/traceback", "/cause"};
        said = hide_all(&(struct config_masks){.pointers = texts, .n = COUNT_OF(texts)}, "", said,
                        arena);
    }
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (selects(tool, &cfg->tools[i]) && cfg->tools[i].query_found[0] != '\0')
            said = hide_tools(cfg, tool, cfg->tools[i].query_found, said, arena);
    return json_new_text(b, json_write(said, arena));
}

/* An SDK tool reported an exception: "detail" and "body" are its text. Responses of other tools
 * have a status or an exit code, and a detail that holdfast wrote. */
static bool quotes_exception(const struct json_value *evidence)
{
    return json_get(evidence, "body") != NULL && json_get(evidence, "status") == NULL &&
           json_get(evidence, "exit") == NULL &&
           span_eq_text(json_text(json_get(evidence, "fault")), "none");
}

static const struct json_value *evidence_value(const struct config *cfg,
                                               const struct config_tool *tool,
                                               const struct json_value *evidence,
                                               struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *made = json_new_object(b);
    if (!json_is(evidence, JSON_OBJECT) || !mask_is_on(cfg, tool))
        return evidence;
    /* Only a pod knows the tools that an SDK declares. The masks of other tools are not theirs. */
    bool hides_exception =
        quotes_exception(evidence) && (tool != NULL || cfg->privacy.masks.n > 0);
    for (struct json_iter it = json_iter(evidence); json_next(&it);) {
        bool is_body = span_eq_text(it.key, "body") && !json_is(it.value, JSON_NULL);
        struct json_node *child;
        if (span_eq_text(it.key, "detail") && hides_exception) {
            child = json_new_text(b, span_of(withheld));
        } else if (is_body) {
            child = mask_body(cfg, tool, b, it.value, hides_exception, arena);
        } else if (span_eq_text(it.key, "completion")) {
            const struct json_value *said = hide_tools(cfg, tool, "/result", it.value, arena);
            child = json_new_copy(b, said);
        } else {
            child = json_new_copy(b, it.value);
        }
        json_put(b, made, it.key, child);
    }
    return json_seal(b, made);
}

struct span mask_evidence(const struct config *cfg, const struct config_tool *tool,
                          struct span evidence, struct arena *arena)
{
    const struct json_value *v = NULL;
    if (!mask_is_on(cfg, tool) || !parse(evidence, arena, &v))
        return evidence;
    return json_write(evidence_value(cfg, tool, v, arena), arena);
}

struct span mask_result(const struct config *cfg, const struct config_tool *tool,
                        struct span result, struct arena *arena)
{
    const struct json_value *v = NULL;
    if (!mask_is_on(cfg, tool) || !parse(result, arena, &v) || json_is(v, JSON_NULL))
        return SPAN_NULL;
    if (tool == NULL || tool->kind != TOOL_MCP)
        return json_write(mask_tool_value(cfg, tool, v, arena), arena);
    struct json_builder *b = json_builder_new(arena);
    return json_build(b, json_new_text(b, span_of(withheld)));
}

struct span mask_for_log(struct span evidence, struct arena *arena)
{
    static const char *const ours[] = {"fault",      "may_have_been_sent", "bytes_sent", "took_ms",
                                       "status",     "sent_late",          "exit",       "detail",
                                       "body_bytes", "body_digest"};
    const struct json_value *v = NULL;
    if (!parse(evidence, arena, &v) || !json_is(v, JSON_OBJECT))
        return SPAN_NULL;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *made = json_new_object(b);
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        bool is_ours = false;
        for (size_t i = 0; i < COUNT_OF(ours); i++)
            is_ours |= span_eq_text(it.key, ours[i]);
        if (is_ours && !(span_eq_text(it.key, "detail") && quotes_exception(v)))
            json_put(b, made, it.key, json_new_copy(b, it.value));
    }
    return json_build(b, made);
}

/* ---- stories ---- */

static const struct config_tool *tool_of(const struct config *cfg, const struct json_value *op)
{
    struct span name = json_text(json_get(op, "tool_name"));
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (span_eq_text(name, cfg->tools[i].name))
            return &cfg->tools[i];
    return NULL;
}

static struct json_node *story_detail(const struct config *cfg, const struct config_tool *tool,
                                      struct json_builder *b, const struct json_value *detail,
                                      struct arena *arena)
{
    if (!json_is(detail, JSON_OBJECT))
        return json_new_copy(b, detail);
    struct json_node *made = json_new_object(b);
    for (struct json_iter it = json_iter(detail); json_next(&it);) {
        const struct json_value *v = it.value;
        if (span_eq_text(it.key, "evidence"))
            v = evidence_value(cfg, tool, v, arena);
        else if (span_eq_text(it.key, "result"))
            v = mask_tool_value(cfg, tool, v, arena);
        json_put(b, made, it.key, json_new_copy(b, v));
    }
    return made;
}

static struct json_node *story_evidence(const struct config *cfg, const struct config_tool *tool,
                                        struct json_builder *b, const struct json_value *list,
                                        struct arena *arena)
{
    struct json_node *array = json_new_array(b);
    for (struct json_iter it = json_iter(list); json_next(&it);) {
        struct json_node *row = json_new_object(b);
        for (struct json_iter m = json_iter(it.value); json_next(&m);)
            json_put(b, row, m.key,
                     span_eq_text(m.key, "detail") ? story_detail(cfg, tool, b, m.value, arena)
                                                   : json_new_copy(b, m.value));
        json_push(b, array, row);
    }
    return array;
}

static struct json_node *story_operation(const struct config *cfg, struct json_builder *b,
                                         const struct json_value *op, struct arena *arena)
{
    const struct config_tool *tool = tool_of(cfg, op);
    struct json_node *made = json_new_object(b);
    for (struct json_iter it = json_iter(op); json_next(&it);) {
        struct json_node *child;
        if (span_eq_text(it.key, "evidence"))
            child = story_evidence(cfg, tool, b, it.value, arena);
        else if (span_eq_text(it.key, "result") &&
                 span_eq_text(json_text(json_get(op, "tool_name")), INTENT_CHILD_TOOL))
            child = json_new_copy(b, mask_run_value(cfg, SPAN_LIT(""), it.value, arena));
        else if (span_eq_text(it.key, "result"))
            child = json_new_copy(b, mask_tool_value(cfg, tool, it.value, arena));
        else
            child = json_new_copy(b, it.value);
        json_put(b, made, it.key, child);
    }
    return made;
}

static struct json_node *story_run(const struct config *cfg, struct json_builder *b,
                                   const struct json_value *run, struct arena *arena)
{
    struct span handler = json_text(json_get(run, "handler"));
    struct json_node *made = json_new_object(b);
    for (struct json_iter it = json_iter(run); json_next(&it);) {
        struct json_node *child;
        if (span_eq_text(it.key, "operations")) {
            child = json_new_array(b);
            for (struct json_iter op = json_iter(it.value); json_next(&op);)
                json_push(b, child, story_operation(cfg, b, op.value, arena));
        } else if (span_eq_text(it.key, "checkpoint") || span_eq_text(it.key, "output") ||
                   span_eq_text(it.key, "failure") || span_eq_text(it.key, "last_failure")) {
            child = json_new_copy(b, mask_run_value(cfg, handler, it.value, arena));
        } else {
            child = json_new_copy(b, it.value);
        }
        json_put(b, made, it.key, child);
    }
    return made;
}

static bool any_mask(const struct config *cfg)
{
    size_t n = 0;
    for (size_t i = 0; i < cfg->n_handlers; i++)
        n += cfg->handlers[i].masks.n;
    return n > 0 || mask_is_on(cfg, NULL);
}

struct span mask_live_value(const struct config *cfg, struct span handler, struct span json,
                            struct arena *arena)
{
    const struct json_value *v = NULL;
    if (!any_mask(cfg) || json.n == 0 || (json.p[0] != '{' && json.p[0] != '['))
        return json;
    if (!parse(json, arena, &v))
        return span_of(arena_printf(arena, "\"%s\"", masked));
    return json_write(mask_tool_value(cfg, NULL, mask_run_value(cfg, handler, v, arena), arena),
                      arena);
}

struct span mask_story(const struct config *cfg, struct span story, struct arena *arena)
{
    const struct json_value *v = NULL;
    if (!any_mask(cfg) || !parse(story, arena, &v) || !json_is(v, JSON_OBJECT))
        return story;
    struct json_builder *b = json_builder_new(arena);
    if (json_get(v, "operation_id") != NULL)
        return json_build(b, story_operation(cfg, b, v, arena));
    struct json_node *made = json_new_object(b);
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        struct json_node *child = NULL;
        if (span_eq_text(it.key, "runs")) {
            child = json_new_array(b);
            for (struct json_iter run = json_iter(it.value); json_next(&run);)
                json_push(b, child, story_run(cfg, b, run.value, arena));
        }
        json_put(b, made, it.key, child != NULL ? child : json_new_copy(b, it.value));
    }
    return json_build(b, made);
}
