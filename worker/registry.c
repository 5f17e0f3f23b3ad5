/* Groups processes into builds, and decides which of them get work. */
#include <stdio.h>

#include "base/clock.h"
#include "base/log.h"
#include "worker/worker_int.h"

#define ABSENT_US (5 * CLOCK_SECOND) /* a restart of the application keeps its build live */

static struct config own_sections(const struct config *cfg, const char *worker, struct arena *arena)
{
    struct config own = *cfg;
    struct config_handler *handlers = arena_array(arena, cfg->n_handlers + 1, sizeof(*handlers));
    struct config_tool *tools = arena_array(arena, cfg->n_tools + 1, sizeof(*tools));
    own.handlers = handlers;
    own.tools = tools;
    own.n_handlers = own.n_tools = 0;
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (cfg->handlers[i].kind == HANDLER_WORKER && strcmp(cfg->handlers[i].worker, worker) == 0)
            handlers[own.n_handlers++] = cfg->handlers[i];
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (cfg->tools[i].kind == TOOL_WORKER && strcmp(cfg->tools[i].worker, worker) == 0)
            tools[own.n_tools++] = cfg->tools[i];
    return own;
}

struct worker_build *registry_add(struct worker *w, const struct hello *hello,
                                  const struct config *cfg)
{
    struct arena *arena = w->all->configs;
    struct worker_build *b = arena_alloc(arena, sizeof(*b));
    b->cfg = own_sections(cfg, w->config->name, arena);
    b->section = w->config;
    b->worker = w;
    b->has_slots = hello->slots > 0;
    b->declarations = arena_dup(arena, text_span(&hello->declarations));
    b->state = worker_listens(w) ? BUILD_ABSENT : BUILD_LIVE;
    memcpy(b->service, hello->service, sizeof(b->service));
    memcpy(b->id, hello->build, sizeof(b->id));
    if (worker_listens(w))
        (void)uuid_format(uuid_v4(), b->token);
    b->next = w->builds;
    w->builds = b;
    return b;
}

static bool is_unused(const struct worker_build *b)
{
    for (size_t i = 0; i < b->worker->process_n; i++)
        if (b->worker->processes[i].build == b)
            return false;
    return b->state < BUILD_PENDING;
}

/* Other threads keep pointers to a build, so unused ones are reused instead of freed. */
struct worker_build *registry_find(struct worker *w, const struct hello *hello)
{
    struct worker_build *unused = NULL;
    for (struct worker_build *b = w->builds; b != NULL; b = b->next) {
        if (!span_eq(b->declarations, text_span(&hello->declarations)) ||
            b->has_slots != (hello->slots > 0))
            continue;
        if (strcmp(b->id, hello->build) == 0)
            return b;
        unused = is_unused(b) ? b : unused;
    }
    if (unused != NULL)
        memcpy(unused->id, hello->build, sizeof(unused->id));
    return unused;
}

/* Whether only the one that started last may serve. Both belong to the same [worker.NAME]. */
static bool compete(const struct worker_build *a, const struct worker_build *b)
{
    return strcmp(a->service, b->service) == 0 &&
           (a->cfg.pod.newest_build_only || a->worker->all->purpose != WORKERS_SERVE);
}

static const struct worker_build *winner(const struct worker_build *b)
{
    const struct worker_process *newest = NULL, *p = b->worker->processes;
    for (; p < b->worker->processes + b->worker->process_n; p++)
        if (p->ready && p->peer.leave_us == 0 && compete(b, p->build) &&
            (newest == NULL || p->peer.started_ms > newest->peer.started_ms))
            newest = p;
    return newest != NULL ? newest->build : b;
}

static void set_role(struct worker_process *p, enum peer_role role)
{
    p->draining = role != PEER_SERVING;
    if (role == p->peer.role)
        return;
    p->peer.role = role;
    connection_admitted(p);
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&detail, "build %s ", p->build->id);
    if (role == PEER_SERVING)
        text_add_str(&detail, "is serving");
    else
        text_addf(&detail,
                  "gets no work while build %s, which started later, is connected; "
                  "give different applications different values of HOLDFAST_WORKER_SERVICE",
                  winner(p->build)->id);
    connection_tell(p, role == PEER_SERVING ? "serving" : "standby", detail.p);
    log_event(LOG_INFO, role == PEER_SERVING ? "worker.serving" : "worker.standby",
              LOG_TEXT("worker", p->worker->config->name), LOG_INT("pid", p->peer.pid),
              LOG_TEXT("build", p->build->id), LOG_TEXT("detail", detail.p));
}

void registry_assign_roles(struct worker *w)
{
    for (struct worker_process *p = w->processes; p < w->processes + w->process_n; p++) {
        if (!p->ready || (p->peer.leave_us != 0 && p->peer.resume == RESUME_OVER))
            continue;
        struct worker_build *b = p->build;
        if (b->state != BUILD_LIVE)
            b->state = winner(b) == b ? BUILD_PENDING : BUILD_SUPERSEDED;
        if (b->state == BUILD_PENDING)
            continue;
        if (p->peer.resume != RESUME_OVER)
            resume_invite(p);
        else
            set_role(p, b->state == BUILD_LIVE ? PEER_SERVING : PEER_STANDBY);
    }
}

/* A sidecar keeps the schedules of its application while that is down. Workers of a network address
 * may have been replaced on another pod. */
static bool outlives_its_processes(const struct worker_build *b)
{
    for (const struct worker_build *other = b->worker->builds; other != NULL; other = other->next)
        if (other != b && other->state == BUILD_LIVE)
            return false;
    return b->state == BUILD_LIVE && !worker_is_remote(b->worker);
}

bool registry_publish(struct worker_build *b, int64_t now_us)
{
    int64_t slots = 0, elsewhere = 0;
    size_t accepting = 0;
    const struct worker *w = b->worker;
    for (const struct worker_process *p = w->processes; p < w->processes + w->process_n; p++) {
        if (p->build != b)
            continue;
        b->seen_us = p->ready ? now_us : b->seen_us;
        bool accepts = worker_accepts_calls(p) && !p->on_demand;
        accepting += accepts;
        slots += accepts ? p->slots : 0;
        elsewhere += accepts ? 0 : p->active.runs + p->queued.runs;
    }
    b->present = !worker_listens(w) || now_us - b->seen_us < ABSENT_US;
    if (!b->present && b->state >= BUILD_PENDING && !outlives_its_processes(b))
        b->state = BUILD_ABSENT;
    bool grew = accepting > b->accepting || slots > b->slots;
    b->leasable = slots + elsewhere + b->brief;
    b->slots = slots;
    b->accepting = accepting;
    b->available = accepting > 0;
    return grew;
}

const struct worker_build *workers_started_build(const struct workers *all, size_t n)
{
    return worker_listens(&all->workers[n]) ? NULL : all->workers[n].builds;
}

static const char *shared_name(const struct config *a, const struct config *b)
{
    for (size_t i = 0; i < a->n_handlers; i++)
        if (config_handler(b, a->handlers[i].name) != NULL)
            return a->handlers[i].name;
    for (size_t i = 0; i < a->n_tools; i++)
        if (config_tool(b, a->tools[i].name) != NULL)
            return a->tools[i].name;
    return NULL;
}

static void refuse(struct worker_build *b, const char *refusal)
{
    b->state = BUILD_ABSENT;
    for (size_t i = 0; i < b->worker->process_n; i++)
        if (b->worker->processes[i].ready && b->worker->processes[i].build == b)
            connection_refuse(&b->worker->processes[i], b->service, refusal);
}

/* PostgreSQL compares named services, which may be on different pods. */
static bool refuse_if_shared(struct workers *all, struct worker_build *b)
{
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        for (struct worker_build *o = w->builds; w != b->worker && o != NULL; o = o->next) {
            const char *name = o->state == BUILD_LIVE ? shared_name(&b->cfg, &o->cfg) : NULL;
            if (name == NULL)
                continue;
            struct text refusal CLEANUP(text_free) = TEXT_EMPTY;
            text_addf(&refusal, "and worker %s both declare %s; rename one of them",
                      w->config->name, name);
            refuse(b, refusal.p);
            return true;
        }
    return false;
}

struct worker_build *workers_pending(struct workers *all)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        for (struct worker_build *b = w->builds; b != NULL; b = b->next)
            if (b->state == BUILD_PENDING && !refuse_if_shared(all, b))
                return b;
    return NULL;
}

void workers_admit(struct workers *all, struct worker_build *build, const char *refusal)
{
    LOCK_SCOPE(&all->supervisor.lock);
    supervisor_wake(&all->supervisor);
    if (refusal != NULL)
        refuse(build, refusal);
    if (build->state != BUILD_PENDING)
        return;
    struct worker *w = build->worker;
    for (struct worker_build *other = w->builds; other != NULL; other = other->next)
        if (other->state == BUILD_LIVE && compete(build, other))
            other->state = BUILD_SUPERSEDED;
    build->state = BUILD_LIVE;
    w->admitted = build;
    registry_assign_roles(w);
}

void worker_build_id(const struct worker_build *build, char ret[WORKER_BUILD_SIZE])
{
    LOCK_SCOPE(&build->worker->all->supervisor.lock);
    memcpy(ret, build->id, WORKER_BUILD_SIZE);
}

const struct worker_build *workers_build_of(struct workers *all, const char *worker)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        if (strcmp(w->config->name, worker) == 0)
            return worker_listens(w) && w->admitted != NULL ? w->admitted : w->builds;
    return NULL;
}

void workers_note_elsewhere(struct workers *all)
{
    all->served_elsewhere = true;
}

/* holdfast up always listens, also for a project whose handlers need no worker, and only its first
 * pod gets one. A mistyped name must not stop their intake for good. */
static bool may_stay_alone(const struct workers *all)
{
    const struct config *cfg = all->base;
    bool alone = all->served_elsewhere;
    for (size_t i = 0; i < cfg->n_handlers; i++)
        alone |= cfg->handlers[i].kind != HANDLER_WORKER && cfg->handlers[i].kind != HANDLER_PLAN;
    return cfg->pod.development && alone;
}

bool workers_awaited(struct workers *all)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++) {
        if (!worker_listens(w) && w->outdated != NULL) /* its names are not known */
            return true;
        /* A load balancer may never send a worker here. */
        bool expected = !worker_is_remote(w) ||
                        clock_mono_us() - all->started_us < w->config->start_timeout_ms * CLOCK_MS;
        if (worker_listens(w) && w->admitted == NULL && expected)
            return !may_stay_alone(all);
    }
    return false;
}
