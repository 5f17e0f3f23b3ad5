/* [worker.NAME], and the handlers and tools that workers declare. */
#include <string.h>

#include "config/config_int.h"

enum { DEFAULT_MAX_IN_FLIGHT = 1000, SOCKET_PATH_BYTES = 107, CONNECTED_STOP_TIMEOUT_MS = 300000 };

static void apply_connected(struct loading *l, const char *section, struct config_worker *w)
{
    /* Ending a web server costs more than replacing a worker, so its code gets longer. */
    if (config_setting(l->cfg, section, "stop_timeout_ms") == NULL)
        w->stop_timeout_ms = CONNECTED_STOP_TIMEOUT_MS;
    if (config_setting(l->cfg, section, "on_stuck") == NULL && l->cfg->pod.development)
        w->on_stuck = ON_STUCK_ABANDON;
    if (w->on_stuck != ON_STUCK_EXIT)
        return;
    if (config_setting(l->cfg, "lease", "takeover_grace_ms") != NULL &&
        l->cfg->lease.takeover_grace_ms > 0)
        config_error(l, section,
                     "lease.takeover_grace_ms needs a worker that ends with its pod; remove it, "
                     "or set on_stuck = abandon to let attempts overlap");
    l->cfg->lease.takeover_grace_ms = 0;
}

void config_check_worker(struct loading *l, struct config_worker *w)
{
    static const char *const need_command[] = {"env", "processes", "heartbeat_timeout_ms",
                                               "max_memory_bytes"};
    const char *section = arena_printf(l->arena, "worker.%s", w->name);
    bool listens = w->listen[0] != '\0';
    bool is_plugin = w->library[0] != '\0';
    if (listens + is_plugin + (w->command[0] != '\0') != 1)
        config_error(l, section, "set either command or listen, or library for a plugin");
    if (!is_plugin && w->argument[0] != '\0')
        config_error(l, section, "argument needs library; give a program its argument in command");
    if (strlen(w->listen) > SOCKET_PATH_BYTES)
        config_error(l, section, "listen: the path of a socket has at most %d bytes",
                     SOCKET_PATH_BYTES);
    config_check_worker_address(l, section, w);
    for (size_t i = 0; (listens || is_plugin) && i < COUNT_OF(need_command); i++)
        if (config_setting(l->cfg, section, need_command[i]) != NULL)
            config_error(l, section, "%s needs command: %s", need_command[i],
                         is_plugin ? "a plugin is part of the pod's process"
                                   : "the pod does not start or kill a worker that connects");
    if (is_plugin)
        w->heartbeat_timeout_ms = 0;
    if (listens)
        apply_connected(l, section, w);
    else if (config_setting(l->cfg, section, "on_stuck") != NULL)
        config_error(l, section, "on_stuck needs listen: the pod replaces a worker that it starts");
}

bool config_listens(const struct config *cfg)
{
    for (size_t i = 0; i < cfg->n_workers; i++)
        if (cfg->workers[i].listen[0] != '\0')
            return true;
    return false;
}

static const struct config_worker *find_worker(const struct config *cfg, const char *name)
{
    for (size_t i = 0; i < cfg->n_workers; i++)
        if (strcmp(cfg->workers[i].name, name) == 0)
            return &cfg->workers[i];
    return NULL;
}

/* Returns the worker that declares the section, or "". */
static const char *owner(struct loading *l, const char *section, bool is_worker_kind)
{
    const char *worker = "";
    struct name_index declared = name_index_find(l->declared_sections, section);
    for (size_t i = 0; i < declared.n; i++) {
        const struct config_declaration *d = &l->declarations[declared.entries[i].position];
        if (worker[0] != '\0' && strcmp(worker, d->worker) != 0)
            config_error(l, section, "workers %s and %s both declare it", worker, d->worker);
        if (strcmp(d->name, "mask") == 0)
            config_error(l, section,
                         "set mask in the configuration file, where holdfast show can read it");
        worker = d->worker;
    }
    if (worker[0] != '\0' && !is_worker_kind)
        config_error(l, section, "worker %s declares this name too; rename one of them", worker);
    if (worker[0] == '\0' && is_worker_kind && (l->workers_known || l->cfg->n_workers == 0))
        config_error(l, section, "kind = worker, but no [worker.NAME] declares it%s",
                     strncmp(section, "tool.", 5) == 0
                         ? "; an agent's read-only tools are steps and cannot be configured"
                         : "");
    const struct setting *service = config_setting(l->cfg, section, "service");
    if (!is_worker_kind && strncmp(section, "tool.", 5) == 0 && service != NULL &&
        service->value[0] != '\0')
        config_error(l, section, "service needs kind = worker");
    if (is_worker_kind && (config_setting(l->cfg, section, "command") != NULL ||
                           config_setting(l->cfg, section, "url") != NULL))
        config_error(l, section, "a worker's task or tool takes no command or url");
    return arena_dup_text(l->arena, span_of(worker));
}

/* A worker in C only declares its handlers. They execute in its library, or in further processes of
 * its program. */
static void apply_flow_handler(struct loading *l, const char *section, struct config_handler *h,
                               const struct config_worker *w)
{
    if (w->listen[0] != '\0')
        config_error(l, section, "a worker that connects cannot declare a handler of flow.h");
    h->kind = w->library[0] != '\0' ? HANDLER_PLUGIN : HANDLER_EXEC;
    h->library = w->library;
    h->command = w->command;
    if (config_setting(l->cfg, section, "env") == NULL)
        h->env = w->env;
}

void config_apply_worker_handler(struct loading *l, struct config_handler *h)
{
    const char *section = arena_printf(l->arena, "handler.%s", h->name);
    h->worker = owner(l, section, h->kind == HANDLER_WORKER);
    if (h->kind != HANDLER_WORKER)
        return;
    const struct config_worker *w = find_worker(l->cfg, h->worker);
    struct name_index declared = name_index_find(l->declared_sections, section);
    if (w != NULL && l->declarations[declared.entries[0].position].of_flow) {
        apply_flow_handler(l, section, h, w);
        return;
    }
    h->worker_is_remote = w != NULL && w->host != NULL;
    h->prefetch_ms = 0; /* every leased run starts at once */
    if (config_setting(l->cfg, section, "max_in_flight") == NULL)
        h->max_in_flight = DEFAULT_MAX_IN_FLIGHT;
}

void config_apply_worker_tool(struct loading *l, struct config_tool *t)
{
    const char *section = arena_printf(l->arena, "tool.%s", t->name);
    t->worker = owner(l, section, t->kind == TOOL_WORKER);
    const struct config_worker *w = find_worker(l->cfg, t->worker);
    if (t->absent_is_final_after_ms > 0 && w != NULL && w->command[0] == '\0')
        config_error(l, section,
                     "absent_is_final_after_ms needs a worker that the pod can kill; remove it, "
                     "or set worker.%s.command instead of %s",
                     t->worker, w->listen[0] != '\0' ? "listen" : "library");
}
