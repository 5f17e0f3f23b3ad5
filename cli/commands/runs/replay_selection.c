#include "cli/commands/runs/replay_selection.h"

#include <string.h>

static bool has_section(const struct config *cfg, const char *worker)
{
    for (size_t i = 0; i < cfg->n_workers; i++)
        if (strcmp(cfg->workers[i].name, worker) == 0)
            return true;
    return false;
}

static bool needs(const struct replay_selection *s, const struct config *cfg,
                  const struct config_worker *w)
{
    const struct config_handler *h =
        s->handler != nullptr ? config_handler(cfg, s->handler) : nullptr;
    if (h != nullptr && h->kind != HANDLER_WORKER)
        return false;
    if (s->app != nullptr)
        return strcmp(w->name, s->app) == 0;
    const char *service = s->service != nullptr || h == nullptr ? s->service : h->service;
    if (service != nullptr && has_section(cfg, service))
        return strcmp(w->name, service) == 0;
    // Only its hello tells which worker has a handler, or which service connects.
    return s->service == nullptr || w->listen[0] != '\0';
}

size_t selection_skip_workers(const struct replay_selection *s, struct config *cfg,
                              struct arena *arena)
{
    if (s->handler == nullptr && s->service == nullptr)
        return cfg->n_workers;
    struct config_worker *workers = arena_array(arena, cfg->n_workers + 1, sizeof(*workers));
    size_t n = 0;
    for (size_t i = 0; i < cfg->n_workers; i++) {
        workers[i] = cfg->workers[i];
        workers[i].skipped = !needs(s, cfg, &workers[i]);
        if (workers[i].skipped)
            workers[i].listen = "nowhere"; // so that no process is started for it
        n += !workers[i].skipped;
    }
    cfg->workers = workers;
    return n;
}

const char *selection_problem(const struct replay_selection *s, const struct config *cfg,
                              struct workers *workers, struct arena *arena)
{
    if (s->service != nullptr && (workers == nullptr || !workers_have_service(workers, s->service)))
        return arena_printf(arena, "no worker that was started or has connected is the service %s",
                            s->service);
    const struct config_handler *h =
        s->handler != nullptr ? config_handler(cfg, s->handler) : nullptr;
    if (s->handler != nullptr && (h == nullptr || config_handler_undeclared(h)))
        return arena_printf(arena, "neither the configuration nor a worker declares the handler %s",
                            s->handler);
    return nullptr;
}

bool selection_includes(const struct replay_selection *s, const struct config *cfg,
                        const char *handler)
{
    if (s->handler != nullptr)
        return strcmp(handler, s->handler) == 0;
    const struct config_handler *h = config_handler(cfg, handler);
    return s->service == nullptr || h == nullptr || h->kind == HANDLER_WORKER;
}
