#include "pool/names_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/nearest.h"
#include "schemas/codec/canon.h"
#include "schemas/messages/message.h"
#include "schemas/protect/tool_key.h"

/* A set of names that was read from the database; replaced whole. */
struct name_set {
    struct span *names;
    const char **tenants; /* parallel to names; see names_tenants() */
    size_t n;
};

struct names {
    struct arena *own; /* declarations, for good */
    struct span pod;
    struct fence_declaration *declarations;
    size_t declaration_n;
    struct plan_tool *tools;
    size_t tool_n;

    struct arena *known; /* of the sets */
    struct name_set handlers, known_tools;
    const char **order_keys; /* parallel to handlers; see names_order_key() */
    int64_t refreshed_us;    /* when that was begun */
};

/* ---- what this pod declares ---- */

static const char *handler_kind_word(enum config_handler_kind kind)
{
    switch (kind) {
    case HANDLER_PLAN:
        return "plan";
    case HANDLER_EXEC:
        return "exec";
    case HANDLER_COMMAND:
        return "command";
    case HANDLER_WORKER:
        return "worker";
    case HANDLER_HTTP:
        return "http";
    case HANDLER_PLUGIN:
        return "plugin";
    }
    return "";
}

struct json_node *flow_declaration(const struct config_handler *h, struct json_builder *b)
{
    const struct {
        const char *name;
        int64_t value;
    } numbers[] = {
        {"key_rate_limit", h->key_rate_limit},   {"key_rate_period_ms", h->key_rate_period_ms},
        {"key_rate_burst", h->key_rate_burst},   {"debounce_ms", h->debounce_ms},
        {"debounce_max_ms", h->debounce_max_ms}, {"batch_size", h->batch_size},
        {"batch_wait_ms", h->batch_wait_ms},     {"key_concurrency", h->key_concurrency},
    };
    struct json_node *d = json_new_object(b);
    if (h->key_by[0] != '\0')
        json_put_text(b, d, "key_by", span_of(h->key_by));
    json_put_bool(b, d, "ordered", h->ordered || h->stop_on_failure || h->entity);
    if (h->stop_on_failure || h->entity)
        json_put_bool(b, d, "stop_on_failure", true);
    if (h->entity)
        json_put_bool(b, d, "entity", true);
    for (size_t i = 0; i < COUNT_OF(numbers); i++)
        if (numbers[i].value > 0)
            json_put_integer(b, d, numbers[i].name, numbers[i].value);
    return d;
}

enum { DEFAULT_UNDO_DELAY_MS = 30000 }; /* interrupted_task() has it too */

static struct span handler_declaration(const struct config *cfg,
                                       const struct config_handler *handler, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *d = json_new_object(b);
    json_put_text(b, d, "kind", span_of(handler_kind_word(handler->kind)));
    json_put_integer(b, d, "timeout_ms", handler->timeout_ms);
    json_put_text(b, d, "defaults", SPAN_LIT(CONFIG_DEFAULTS));
    if (handler->max_concurrency > 0)
        json_put_integer(b, d, "max_concurrency", handler->max_concurrency);
    if (handler->rate_limit > 0) {
        json_put_integer(b, d, "rate_limit", handler->rate_limit);
        json_put_integer(b, d, "rate_period_ms", handler->rate_period_ms);
    }
    if (handler->rate_burst > 0)
        json_put_integer(b, d, "rate_burst", handler->rate_burst);
    if (config_has_flow_control(handler))
        json_put_node(b, d, "flow", flow_declaration(handler, b));
    /* A worker's is reported with its build. */
    if (handler->kind != HANDLER_WORKER && handler->signal_window < CONFIG_MAX_SIGNAL_WINDOW)
        json_put_integer(b, d, "signal_window", handler->signal_window);
    json_put_integer(b, d, "max_attempts", handler->max_attempts);
    if (handler->tenants[0] != '\0')
        json_put_text(b, d, "tenants", span_of(handler->tenants));
    if (handler->on_failure[0] != '\0')
        json_put_text(b, d, "on_failure", span_of(handler->on_failure));
    if (handler->hook_on_cancel && handler->on_failure[0] != '\0')
        json_put_text(b, d, "on_cancel", span_of(handler->on_failure));
    if (cfg->pool.undo_delay_ms != DEFAULT_UNDO_DELAY_MS)
        json_put_integer(b, d, "undo_delay_ms", cfg->pool.undo_delay_ms);
    static const char *const endings[] = {[ROLLBACK_ON_CANCEL] = "cancel",
                                          [ROLLBACK_ON_FAILURE] = "failure",
                                          [ROLLBACK_ON_CANCEL_OR_FAILURE] = "cancel_or_failure"};
    if (handler->rollback_on != ROLLBACK_NEVER)
        json_put_text(b, d, "rollback_on", span_of(endings[handler->rollback_on]));
    return canon_write(json_seal(b, d), arena);
}

/* Adds an option that is registered only. The rest of a declaration is stored with each call. */
static struct span with_option(struct span declaration, const char *name, const char *text,
                               struct arena *arena)
{
    const struct json_value *value;
    struct json_error error;
    if (*text == '\0' || !json_parse(declaration, NULL, arena, &value, &error))
        return declaration;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *d = json_new_copy(b, value);
    json_put_text(b, d, name, span_of(text));
    return canon_write(json_seal(b, d), arena);
}

static void declare(struct names *n, struct span kind, const char *name, struct span declaration)
{
    n->declarations[n->declaration_n++] = (struct fence_declaration){
        .kind = kind,
        .name = span_of(name),
        .digest = digest_span(declaration, n->own),
        .declaration = {declaration},
    };
}

struct names *names_new(const struct config *cfg, const char *build_token)
{
    struct names *n = memory_new(1, sizeof(*n));
    n->own = arena_new();
    n->known = arena_new();
    n->pod = span_of(
        arena_printf(n->own, "%s%s%s", cfg->pod.name, *build_token ? "/" : "", build_token));
    n->declarations =
        arena_array(n->own, cfg->n_handlers + cfg->n_tools + 1, sizeof(*n->declarations));
    n->tools = arena_array(n->own, cfg->n_tools + 1, sizeof(*n->tools));
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (!config_handler_undeclared(&cfg->handlers[i]))
            declare(n, SPAN_LIT("handler"), cfg->handlers[i].name,
                    handler_declaration(cfg, &cfg->handlers[i], n->own));
    for (size_t i = 0; i < cfg->n_tools; i++) {
        const struct config_tool *tool = &cfg->tools[i];
        if (config_tool_undeclared(tool))
            continue;
        struct span declaration = tool_declaration(tool, n->own);
        struct span registered =
            with_option(declaration, "result_schema", tool->result_schema, n->own);
        declare(n, SPAN_LIT("tool"), tool->name,
                with_option(registered, "tenants", tool->tenants, n->own));
        n->tools[n->tool_n++] = (struct plan_tool){
            .name = span_of(tool->name),
            .capability = config_capability_word(tool->capability),
            .declaration = declaration,
            .submission_key = tool->key_scope == KEY_SCOPE_SUBMISSION,
        };
    }
    return n;
}

void names_free(struct names *n)
{
    if (n == NULL)
        return;
    arena_free(n->own);
    arena_free(n->known);
    free(n);
}

const struct plan_tool *names_plan_tools(const struct names *n, size_t *ret_n)
{
    *ret_n = n->tool_n;
    return n->tools;
}

enum outcome names_register(const struct names *n, struct fence *f)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    return fence_register(f, n->pod, n->declarations, n->declaration_n, arena);
}

/* ---- what any pod declared ---- */

static const char *tenants_in(struct span declaration, struct arena *arena)
{
    static const char key[] = "\"tenants\"";
    const struct json_value *value = NULL;
    struct json_error error;
    if (memmem(declaration.p, declaration.n, key, sizeof key - 1) == NULL ||
        !json_parse(declaration, NULL, arena, &value, &error))
        return "";
    struct span tenants = json_text(json_get(value, "tenants"));
    return span_is_null(tenants) ? "" : arena_dup_text(arena, tenants);
}

/* Own names too: they are known before the registration has reached the database. */
static struct name_set join(const struct names *n, struct span kind, const struct fence_known *rows,
                            size_t row_n, struct arena *arena)
{
    size_t room = row_n + n->declaration_n + 1;
    struct name_set set = {.names = arena_array(arena, room, sizeof(*set.names)),
                           .tenants = arena_array(arena, room, sizeof(*set.tenants))};
    for (size_t i = 0; i < row_n; i++) {
        set.tenants[set.n] = tenants_in(rows[i].declaration.text, arena);
        set.names[set.n++] = rows[i].name;
    }
    for (size_t i = 0; i < n->declaration_n; i++)
        if (span_eq(n->declarations[i].kind, kind))
            set.names[set.n++] = n->declarations[i].name;
    return set;
}

static const char *order_key(struct span declaration, struct arena *arena)
{
    const struct json_value *value = NULL;
    struct json_error error;
    if (!json_parse(declaration, NULL, arena, &value, &error))
        return NULL;
    const struct json_value *flow = json_get(value, "flow");
    if (!json_bool(json_get(flow, "ordered")) && json_get(flow, "debounce_ms") == NULL)
        return NULL;
    struct span key_by = json_text(json_get(flow, "key_by"));
    return span_is_null(key_by) ? "" : arena_dup_text(arena, key_by);
}

enum outcome names_refresh(struct names *n, struct fence *f, int64_t since_us)
{
    int64_t now_us = clock_mono_us();
    if (n->refreshed_us != 0 && n->refreshed_us >= since_us)
        return OUTCOME_OK;
    struct arena *arena = arena_new();
    struct fence_known *handlers = NULL, *tools = NULL;
    size_t handler_n = 0, tool_n = 0;
    struct span handler = SPAN_LIT("handler"), tool = SPAN_LIT("tool");
    enum outcome o = fence_known(f, handler, arena, &handlers, &handler_n);
    if (o == OUTCOME_OK)
        o = fence_known(f, tool, arena, &tools, &tool_n);
    if (o != OUTCOME_OK) {
        arena_free(arena);
        return o;
    }
    n->handlers = join(n, handler, handlers, handler_n, arena);
    n->order_keys = arena_array(arena, n->handlers.n + 1, sizeof(*n->order_keys));
    for (size_t i = 0; i < n->handlers.n; i++)
        n->order_keys[i] = i < handler_n ? order_key(handlers[i].declaration.text, arena) : NULL;
    n->known_tools = join(n, tool, tools, tool_n, arena);
    arena_free(n->known);
    n->known = arena;
    n->refreshed_us = now_us;
    return o;
}

bool names_has_handler(const struct names *n, struct span name)
{
    for (size_t i = 0; i < n->handlers.n; i++)
        if (span_eq(n->handlers.names[i], name))
            return true;
    return false;
}

const char *names_order_key(const struct names *n, struct span name)
{
    for (size_t i = 0; i < n->handlers.n; i++)
        if (span_eq(n->handlers.names[i], name))
            return n->order_keys[i];
    return NULL;
}

const char *names_tenants(const struct names *n, bool is_tool, struct span name)
{
    const struct name_set *set = is_tool ? &n->known_tools : &n->handlers;
    for (size_t i = 0; i < set->n; i++)
        if (set->tenants[i] != NULL && span_eq(set->names[i], name))
            return set->tenants[i];
    return "";
}

struct span names_nearest_handler(const struct names *n, struct span name)
{
    return nearest_name(name, n->handlers.names, n->handlers.n);
}

struct plan_names names_tools(const struct names *n)
{
    return (struct plan_names){n->known_tools.names, n->known_tools.n};
}
