#include "pool/builds_int.h"

#include "base/log.h"
#include "base/metric.h"
#include "fence/calls/builds.h"
#include "fence/calls/presence.h"
#include "fence/poll_filter.h"
#include "worker/worker.h"

enum { LIVE_MS = 12000, MISSED_SWEEPS = 3 };

static struct json_node *describe(struct pool *p, const char *worker, const char *build,
                                  struct json_builder *b)
{
    const struct config *cfg = p->cfg;
    struct json_node *handlers = json_new_array(b);
    struct json_node *waits = json_new_array(b);
    struct json_node *tools = json_new_array(b);
    struct json_node *windows = json_new_object(b);
    for (size_t i = 0; cfg->pool.enabled && i < cfg->n_handlers; i++) {
        const struct config_handler *h = &cfg->handlers[i];
        if (h->kind != HANDLER_WORKER || strcmp(h->worker, worker) != 0)
            continue;
        json_push(b, handlers, json_new_text(b, span_of(h->name)));
        json_put_integer(b, windows, h->name, h->signal_window);
        if (h->on_diverged == ON_DIVERGED_WAIT)
            json_push(b, waits, json_new_text(b, span_of(h->name)));
    }
    for (size_t i = 0; cfg->dispatch.enabled && i < cfg->n_tools; i++)
        if (cfg->tools[i].kind == TOOL_WORKER && strcmp(cfg->tools[i].worker, worker) == 0)
            json_push(b, tools, json_new_text(b, span_of(cfg->tools[i].name)));
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "worker", span_of(worker));
    json_put_text(b, o, "build", span_of(build));
    json_put_node(b, o, "handlers", handlers);
    json_put_node(b, o, "waits", waits);
    json_put_node(b, o, "tools", tools);
    json_put_node(b, o, "signal_windows", windows);
    return o;
}

void builds_announce(struct pool *p, struct fence *f)
{
    if (p->sdk_workers == NULL)
        return;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = json_new_object(b);
    struct json_node *workers = json_new_array(b);
    char token[UUID_TEXT_SIZE];
    for (size_t i = 0; i < p->cfg->n_workers; i++) {
        char build[WORKER_BUILD_SIZE];
        workers_build(p->sdk_workers, p->cfg->workers[i].name, build);
        if (build[0] != '\0')
            json_push(b, workers, describe(p, p->cfg->workers[i].name, build, b));
    }
    json_put_node(b, report, "workers", workers);
    poll_filter_set_builds(json_build(b, report));
    json_put_text(b, report, "pod", span_of(p->cfg->pod.name));
    json_put_text(b, report, "token", span_of(uuid_format(presence_token(), token)));
    json_put_integer(
        b, report, "ttl_ms",
        atomic_load(&p->stopping) ? 0 : LIVE_MS + (MISSED_SWEEPS * p->cfg->sweep.interval_ms));
    const struct json_value *reply = NULL;
    enum outcome o = builds_report(f, json_build(b, report), arena, &reply);
    if (o != OUTCOME_OK) {
        if (fence_is_connected(f))
            log_event(LOG_WARN, "build.report_failed", LOG_OUTCOME(o),
                      LOG_TEXT("detail", fence_error(f)));
        return;
    }
    metric_forget(METRIC_RUNS_DIVERGED);
    for (struct json_iter it = json_iter(json_get(reply, "waiting")); json_next(&it);)
        metric_set(METRIC_RUNS_DIVERGED, LABELS(arena_dup_text(arena, it.key)),
                   json_number(it.value));
}
