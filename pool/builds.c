#include "pool/builds_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "fence/calls/approvals.h"
#include "fence/calls/builds.h"
#include "fence/calls/presence.h"
#include "fence/poll_filter.h"
#include "pool/expectations_int.h"
#include "pool/handlers/plugin_int.h"
#include "worker/worker.h"

enum { LIVE_MS = 12000, MISSED_SWEEPS = 3, ADMIT_MS = 5000 };

static bool is_pinned(const struct config *cfg, const struct config_handler *h)
{
    return h->pinned && !cfg->pod.newest_build_only;
}

static struct json_node *describe(const struct worker_build *build, struct json_builder *b)
{
    const struct config *cfg = &build->cfg;
    char id[WORKER_BUILD_SIZE];
    worker_build_id(build, id);
    struct json_node *handlers = json_new_array(b);
    struct json_node *waits = json_new_array(b);
    struct json_node *pinned = json_new_array(b);
    struct json_node *tools = json_new_array(b);
    struct json_node *windows = json_new_object(b);
    for (size_t i = 0; cfg->pool.enabled && i < cfg->n_handlers; i++) {
        const struct config_handler *h = &cfg->handlers[i];
        json_push(b, handlers, json_new_text(b, span_of(h->name)));
        json_put_integer(b, windows, h->name, h->signal_window);
        if (h->on_diverged == ON_DIVERGED_WAIT)
            json_push(b, waits, json_new_text(b, span_of(h->name)));
        if (is_pinned(cfg, h))
            json_push(b, pinned, json_new_text(b, span_of(h->name)));
    }
    for (size_t i = 0; cfg->dispatch.enabled && i < cfg->n_tools; i++)
        json_push(b, tools, json_new_text(b, span_of(cfg->tools[i].name)));
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "worker", span_of(build->section->name));
    json_put_text(b, o, "service", span_of(build->service));
    json_put_text(b, o, "build", span_of(id));
    json_put_node(b, o, "handlers", handlers);
    json_put_node(b, o, "waits", waits);
    json_put_node(b, o, "pinned", pinned);
    json_put_node(b, o, "tools", tools);
    json_put_node(b, o, "signal_windows", windows);
    return o;
}

/* The build of the worker in C that declares a handler, or NULL. */
static const struct worker_build *declaring_build(const struct pool *p,
                                                  const struct config_handler *h)
{
    return h->worker[0] != '\0' ? workers_build_of(p->sdk_workers, h->worker) : NULL;
}

const char *builds_of_program(const struct pool *p, const struct config_handler *h,
                              struct arena *arena)
{
    if (h->kind == HANDLER_WORKER)
        return "";
    const struct worker_build *declaring = declaring_build(p, h);
    if (declaring == NULL)
        return h->build[0] == '\0' && h->kind == HANDLER_PLUGIN ? plugin_digest(p, h) : h->build;
    char *id = arena_alloc(arena, WORKER_BUILD_SIZE);
    worker_build_id(declaring, id);
    return id;
}

static const char *service_of_program(const struct pool *p, const struct config_handler *h)
{
    const struct worker_build *declaring = declaring_build(p, h);
    if (declaring != NULL)
        return declaring->service[0] != '\0' ? declaring->service : h->worker;
    return h->service[0] != '\0' ? h->service : h->name;
}

/* NULL unless it is a handler without an SDK that has a build. */
static struct json_node *describe_program(const struct pool *p, const struct config_handler *h,
                                          struct json_builder *b, struct arena *arena)
{
    const char *build = builds_of_program(p, h, arena);
    if (build[0] == '\0')
        return NULL;
    struct json_node *o = json_new_object(b);
    struct json_node *handlers = json_new_array(b), *pinned = json_new_array(b);
    json_push(b, handlers, json_new_text(b, span_of(h->name)));
    if (is_pinned(p->cfg, h))
        json_push(b, pinned, json_new_text(b, span_of(h->name)));
    json_put_text(b, o, "worker", span_of(arena_printf(arena, "handler.%s", h->name)));
    json_put_text(b, o, "service", span_of(service_of_program(p, h)));
    json_put_text(b, o, "build", span_of(build));
    json_put_bool(b, o, "program", true);
    json_put_node(b, o, "handlers", handlers);
    json_put_node(b, o, "pinned", pinned);
    json_put_node(b, o, "waits", json_new_array(b));
    json_put_node(b, o, "tools", json_new_array(b));
    return o;
}

static struct json_node *report_of(const struct pool *p, const char *token,
                                   struct json_node *workers, bool live, struct json_builder *b)
{
    struct json_node *report = json_new_object(b);
    json_put_node(b, report, "workers", workers);
    json_put_text(b, report, "pod", span_of(p->cfg->pod.name));
    json_put_text(b, report, "token", span_of(token));
    json_put_integer(b, report, "ttl_ms",
                     live ? LIVE_MS + (MISSED_SWEEPS * p->cfg->sweep.interval_ms) : 0);
    return report;
}

/* Unlike describe(), also the names that this pod does not serve. */
static struct json_node *declared_names(const struct worker_build *build, struct json_builder *b)
{
    struct json_node *names = json_new_object(b);
    struct json_node *handlers = json_new_array(b), *tools = json_new_array(b);
    for (size_t i = 0; i < build->cfg.n_handlers; i++)
        json_push(b, handlers, json_new_text(b, span_of(build->cfg.handlers[i].name)));
    for (size_t i = 0; i < build->cfg.n_tools; i++)
        json_push(b, tools, json_new_text(b, span_of(build->cfg.tools[i].name)));
    json_put_node(b, names, "handlers", handlers);
    json_put_node(b, names, "tools", tools);
    json_put_bool(b, names, "owns", true);
    return names;
}

static struct json_node *report_of_connected(const struct pool *p, const struct worker_build *build,
                                             bool live, struct json_builder *b)
{
    struct json_node *workers = json_new_array(b);
    json_push(b, workers, describe(build, b));
    struct json_node *report = report_of(p, build->token, workers, live, b);
    json_put_node(b, report, "declares", declared_names(build, b));
    return report;
}

static enum outcome send_report(struct fence *f, struct span report, struct arena *arena)
{
    const struct json_value *reply = NULL;
    enum outcome o = builds_report(f, report, arena, &reply);
    if (o != OUTCOME_OK) {
        if (fence_is_connected(f))
            log_event(LOG_WARN, "build.report_failed", LOG_OUTCOME(o),
                      LOG_TEXT("detail", fence_error(f)));
        return o;
    }
    metric_forget(METRIC_RUNS_DIVERGED);
    for (struct json_iter it = json_iter(json_get(reply, "waiting")); json_next(&it);)
        metric_set(METRIC_RUNS_DIVERGED, LABELS(arena_dup_text(arena, it.key)),
                   json_number(it.value));
    return o;
}

enum outcome builds_announce(struct pool *p, struct fence *f)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *started = json_new_array(b), *all = json_new_array(b);
    bool stopping = atomic_load(&p->stopping);
    for (struct lease_group *g = capacity_groups(p->capacity); g != NULL; g = g->next) {
        if (g->names == NULL)
            continue;
        /* The report of a build whose processes may be moving or restarting expires by itself. */
        bool ended = g->build->state == BUILD_SUPERSEDED;
        bool live = !ended && g->build->state == BUILD_LIVE && g->build->present;
        if (live)
            json_push(b, all, describe(g->build, b));
        if (live || (ended && atomic_exchange(&g->announced, false)))
            (void)send_report(f, json_build(b, report_of_connected(p, g->build, live, b)), arena);
    }
    bool has_builds = p->sdk_workers != NULL;
    for (size_t i = 0; p->cfg->pool.enabled && i < p->cfg->n_handlers; i++) {
        struct json_node *program = describe_program(p, &p->cfg->handlers[i], b, arena);
        if (program != NULL) {
            json_push(b, started, program);
            json_push(b, all, describe_program(p, &p->cfg->handlers[i], b, arena));
            has_builds = true;
        }
    }
    if (!has_builds)
        return OUTCOME_OK;
    for (size_t i = 0; p->sdk_workers != NULL && i < p->cfg->n_workers; i++) {
        const struct worker_build *build = workers_started_build(p->sdk_workers, i);
        if (build != NULL) {
            json_push(b, started, describe(build, b));
            json_push(b, all, describe(build, b));
        }
    }
    poll_filter_set_builds(json_build(b, all));
    char token[UUID_TEXT_SIZE];
    return send_report(
        f, json_build(b, report_of(p, uuid_format(presence_token(), token), started, !stopping, b)),
        arena);
}

enum outcome builds_register(struct pool *p, struct fence *f)
{
    /* The oldest goes first, because the latest declaration of a name applies. */
    struct lease_group *newest = capacity_groups(p->capacity), *done = NULL;
    enum outcome o = OUTCOME_OK;
    while (done != newest && o == OUTCOME_OK) {
        struct lease_group *g = newest;
        while (g->next != done)
            g = g->next;
        if (g->names != NULL && g->build->state == BUILD_LIVE)
            o = names_register(g->names, f);
        done = g;
    }
    return o;
}

static enum outcome admit(struct pool *p, struct lease_group *g, struct fence *f,
                          struct text *ret_refusal)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *reply = NULL;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = report_of_connected(p, g->build, true, b);
    json_put_node(b, report, "expects", expectations_describe(p, b));
    enum outcome o = builds_admit(f, json_build(b, report), arena, &reply);
    if (o != OUTCOME_OK)
        return o;
    if (json_get(reply, "name") != NULL) {
        text_addf(ret_refusal,
                  "of service %s declares %.*s, which belongs to service %.*s; rename one of them, "
                  "or use holdfast service move",
                  g->build->service, SPAN_ARG(json_text(json_get(reply, "name"))),
                  SPAN_ARG(json_text(json_get(reply, "service"))));
        return o;
    }
    const struct json_value *dropped = json_get(reply, "dropped");
    if (dropped != NULL) {
        text_addf(
            ret_refusal,
            "no longer declares %.*s, so the approval or mask of %.*s would apply to nothing; "
            "restore the name, or change the pods' configuration first",
            SPAN_ARG(json_text(json_get(dropped, "name"))),
            SPAN_ARG(json_text(json_get(dropped, "setting"))));
        return o;
    }
    g->announced = true;
    o = fence_require_approvals(f, g->cfg, arena);
    if (o == OUTCOME_OK)
        o = names_register(g->names, f);
    return o == OUTCOME_OK ? directory_refresh(p->directory, f) : o;
}

bool pool_add_build(struct pool *p, const struct worker_build *build, struct text *ret_refusal)
{
    if (!expectations_are_met(p, build, ret_refusal))
        return true;
    struct lease_group *g = capacity_find_group(p->capacity, build);
    if (g == NULL)
        g = capacity_add_group(p->capacity, build, names_new(&build->cfg, build->token));
    struct fence *f = NULL;
    enum outcome o = fence_open(p->cfg, "declare", ADMIT_MS, &f);
    if (o == OUTCOME_OK)
        o = fence_connect(f, CLOCK_SECOND);
    if (o == OUTCOME_OK)
        o = admit(p, g, f, ret_refusal);
    if (o == OUTCOME_ITEM_ERROR) /* repeating it would hold up other builds */
        text_addf(ret_refusal, "has declarations that PostgreSQL refuses: %s", fence_error(f));
    else if (o != OUTCOME_OK)
        log_event(LOG_WARN, "build.report_failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", f != NULL ? fence_error(f) : ""));
    fence_close(f);
    return o == OUTCOME_OK || ret_refusal->n > 0;
}
