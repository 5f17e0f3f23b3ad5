#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "config/config_int.h"

bool config_is_named(const char *section, const char *kind)
{
    size_t n = strlen(kind);
    return strncmp(section, kind, n) == 0 && section[n] == '.';
}

static bool is_good_name(const char *name)
{
    size_t n = strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-");
    return n > 0 && n <= 40 && name[n] == '\0';
}

/* Names of [kind.NAME] in the order of their first setting. */
static size_t collect_names(struct loading *l, const char *kind, const char **ret_names)
{
    const struct config_origin *o = l->cfg->origins;
    size_t n = 0;
    for (size_t i = 0; i < o->n; i++) {
        if (!config_is_named(o->settings[i].section, kind))
            continue;
        const char *name = o->settings[i].section + strlen(kind) + 1;
        if (name_index_find(o->by_section, o->settings[i].section).entries[0].position != i)
            continue;
        if (is_good_name(name))
            ret_names[n++] = name;
        else
            config_error(l, o->settings[i].origin,
                         "[%s]: the name must be 1 to 40 letters, digits, - and _",
                         o->settings[i].section);
    }
    return n;
}

static void apply(struct loading *l, const char *kind, const char *name, void *base)
{
    const char *section = arena_printf(l->arena, "%s.%s", kind, name);
    for (size_t i = 0; i < n_config_named; i++) {
        const struct option *o = &config_named[i];
        if (strcmp(o->section, kind) != 0)
            continue;
        const char *reason = NULL;
        bool preset = config_set_value(o, base, o->preset, l->arena, &reason);
        CHECK(preset);
        const struct setting *s = config_setting(l->cfg, section, o->name);
        if (s && !config_set_value(o, base, s->value, l->arena, &reason))
            config_error(l, s->origin, "%s.%s: %s", section, o->name, reason);
    }
}

static bool is_header_name(const char *name)
{
    size_t n = strspn(
        name, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~");
    return n > 0 && name[n] == '\0';
}

static bool is_header_value(const char *value)
{
    for (; *value; value++)
        if ((unsigned char)*value < 0x20 || *value == 0x7F)
            return false;
    return true;
}

/* header.X = value; the strongest one of each name. */
static void collect_headers(struct loading *l, struct config_tool *tool)
{
    static const char prefix[] = "header.";
    const struct config_origin *o = l->cfg->origins;
    const char *section = arena_printf(l->arena, "tool.%s", tool->name);
    struct name_index own = name_index_find(o->by_section, section);
    struct config_header *headers = arena_array(l->arena, own.n, sizeof(*headers));
    for (size_t i = 0; i < own.n; i++) {
        const struct setting *s = &o->settings[own.entries[i].position];
        if (strncmp(s->name, prefix, strlen(prefix)) != 0 ||
            config_setting(l->cfg, section, s->name) != s)
            continue;
        const char *name = s->name + strlen(prefix);
        if (!is_header_name(name) || !is_header_value(s->value))
            config_error(l, s->origin, "%s.%s is not a valid HTTP header", section, s->name);
        headers[tool->n_headers++] = (struct config_header){name, s->value};
    }
    tool->headers = headers;
}

const char *config_variable(const struct loading *l, const char *name)
{
    size_t n = strlen(name);
    for (const char *const *e = l->environment; e && *e; e++)
        if (strncmp(*e, name, n) == 0 && (*e)[n] == '=')
            return *e + n + 1;
    return NULL;
}

/* The keys of stored calls depend on key_secret as it is, so that gets only a warning. */
static bool is_usable_secret(struct loading *l, const char *section, const char *what,
                             const char *value)
{
    const char *name = arena_printf(l->arena, "the %s", what);
    if (strcmp(what, "key_secret") != 0)
        return config_refuse_invisible(l, section, name, value);
    config_warn_invisible(l, section, name, value);
    return true;
}

const char *load_secret(struct loading *l, const char *section, const char *what, const char *env,
                        const char *file)
{
    bool from_env = env[0] != '\0', from_file = file[0] != '\0';
    if (!from_env && !from_file)
        return "";
    const char *value = NULL;
    if (from_env && from_file)
        config_error(l, section, "%s_env and %s_file are both set", what, what);
    else if (from_env && (value = config_variable(l, env)) == NULL)
        config_error(l, section, "the environment variable %s (%s_env) is not set", env, what);
    else if (from_file && (value = config_slurp(l->arena, file)) == NULL)
        config_error(l, section, "cannot read %s (%s_file): %s", file, what,
                     text_file_problem(errno));
    if (value && !is_header_value(value))
        config_error(l, section, "the %s has control characters in it, or a second line", what);
    else if (value && is_usable_secret(l, section, what, value))
        return arena_dup_text(l->arena, span_of(value));
    return "";
}

static void load_secrets(struct loading *l, struct config_tool *tool)
{
    const char *section = arena_printf(l->arena, "tool.%s", tool->name);
    /* A file cannot hold a value that ends with a blank. */
    size_t n = strlen(tool->credential_prefix);
    if (n > 0 && isalnum((unsigned char)tool->credential_prefix[n - 1]))
        tool->credential_prefix = arena_printf(l->arena, "%s ", tool->credential_prefix);
    tool->credential =
        load_secret(l, section, "credential", tool->credential_env, tool->credential_file);
    tool->key_secret =
        load_secret(l, section, "key_secret", tool->key_secret_env, tool->key_secret_file);
}

static void apply_tools(struct loading *l, const char **names)
{
    size_t n = collect_names(l, "tool", names);
    struct config_tool *tools = arena_array(l->arena, n, sizeof(*tools));
    for (size_t i = 0; i < n; i++) {
        tools[i].name = names[i];
        apply(l, "tool", names[i], &tools[i]);
        config_apply_worker_tool(l, &tools[i]);
        collect_headers(l, &tools[i]);
        config_apply_tool_defaults(l, &tools[i]);
        config_tool_defaults(l, &tools[i]);
        load_secrets(l, &tools[i]);
    }
    l->cfg->tools = tools;
    l->cfg->n_tools = n;
}

static void apply_built_in(struct loading *l, const char *name, struct config_handler *handler)
{
    apply(l, "handler", name, handler);
    handler->name = name;
    handler->kind = HANDLER_PLAN;
    handler->worker = "";
    config_apply_handler_defaults(l, handler);
}

/* The handler "plan" is built in: without a section it has the presets. */
static void apply_handlers(struct loading *l, const char **names)
{
    size_t n = collect_names(l, "handler", names);
    struct config_handler *handlers = arena_array(l->arena, n + 2, sizeof(*handlers));
    bool has_plan = false;
    for (size_t i = 0; i < n; i++) {
        bool is_plan = strcmp(names[i], "plan") == 0;
        handlers[i].name = names[i];
        apply(l, "handler", names[i], &handlers[i]);
        if (is_plan && config_setting(l->cfg, "handler.plan", "kind") == NULL)
            handlers[i].kind = HANDLER_PLAN;
        config_apply_worker_handler(l, &handlers[i]); /* which may change the kind */
        config_apply_handler_defaults(l, &handlers[i]);
        config_apply_handler_kind(l, &handlers[i]);
        has_plan |= is_plan;
    }
    if (!has_plan)
        apply_built_in(l, "plan", &handlers[n++]);
    apply_built_in(l, CONFIG_CALL_HANDLER, &handlers[n++]);
    l->cfg->handlers = handlers;
    l->cfg->n_handlers = n;
    config_check_schedule_names(l, l->cfg->handlers, n);
}

static void apply_sources(struct loading *l, const char **names)
{
    size_t n = collect_names(l, "source", names);
    struct config_topic_source *sources = arena_array(l->arena, n + 1, sizeof(*sources));
    for (size_t i = 0; i < n; i++) {
        sources[i].name = names[i];
        apply(l, "source", names[i], &sources[i]);
    }
    config_check_sources(l, sources, n);
    l->cfg->sources = sources;
    l->cfg->n_sources = n;
}

static void apply_workers(struct loading *l, const char **names)
{
    size_t n = collect_names(l, "worker", names);
    struct config_worker *workers = arena_array(l->arena, n + 1, sizeof(*workers));
    for (size_t i = 0; i < n; i++) {
        workers[i].name = names[i];
        apply(l, "worker", names[i], &workers[i]);
        config_check_worker(l, &workers[i]);
    }
    l->cfg->workers = workers;
    l->cfg->n_workers = n;
}

static void apply_keys(struct loading *l, const char **names)
{
    size_t n = collect_names(l, "key", names);
    struct config_key *keys = arena_array(l->arena, n + 1, sizeof(*keys));
    for (size_t i = 0; i < n; i++) {
        keys[i].name = names[i];
        apply(l, "key", names[i], &keys[i]);
    }
    l->cfg->keys = keys;
    l->cfg->n_keys = n;
}

void config_apply_named(struct loading *l)
{
    const char **names = arena_array(l->arena, l->cfg->origins->n + 1, sizeof(*names));
    apply_sources(l, names);
    apply_workers(l, names);
    apply_tools(l, names);
    apply_handlers(l, names);
    config_check_source_order(l);
    size_t declared = l->cfg->n_tools + l->cfg->n_handlers - 2; // without the built-in handlers
    if (declared > CONFIG_MAX_NAMES)
        config_error(l, "configuration",
                     "%zu handlers and tools exceed the limit of %d for one pod; divide them "
                     "among several pods",
                     declared, CONFIG_MAX_NAMES);
    apply_keys(l, names);
    config_load_keys(l);
    config_read_masks(l);
}

const struct config_tool *config_tool(const struct config *cfg, const char *name)
{
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (strcmp(cfg->tools[i].name, name) == 0)
            return &cfg->tools[i];
    return NULL;
}

const struct config_handler *config_handler(const struct config *cfg, const char *name)
{
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (strcmp(cfg->handlers[i].name, name) == 0)
            return &cfg->handlers[i];
    return NULL;
}

bool config_is_call_handler(const struct config_handler *handler)
{
    return handler != NULL && strcmp(handler->name, CONFIG_CALL_HANDLER) == 0;
}

const struct config_key *config_key(const struct config *cfg, const char *name)
{
    for (size_t i = 0; i < cfg->n_keys; i++)
        if (strcmp(cfg->keys[i].name, name) == 0)
            return &cfg->keys[i];
    return NULL;
}
