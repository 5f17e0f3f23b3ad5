/* Chooses the build that a socket serves: that of the process which started last. Other
 * declarations need a new pool and outbox, so they are adopted only while no call is running. */
#include "base/clock.h"
#include "base/log.h"
#include "worker/worker_int.h"

/* New calls are held back for a takeover during the first part of each period, so that one long
 * step cannot stop all other work. */
#define DRAIN_US (10 * CLOCK_SECOND)
#define PERIOD_US (60 * CLOCK_SECOND)

static struct worker_process *newest_of(const struct worker *w)
{
    struct worker_process *newest = NULL;
    for (struct worker_process *p = w->processes; p < w->processes + w->process_n; p++)
        if (p->ready && p->peer.leave_us == 0 &&
            (newest == NULL || p->peer.started_ms > newest->peer.started_ms))
            newest = p;
    return newest;
}

static bool has_declarations(const struct worker_process *p, const struct text *declarations)
{
    return span_eq(text_span(&p->peer.declarations), text_span(declarations));
}

static bool is_idle(const struct workers *all)
{
    for (size_t i = 0; i < all->process_n; i++)
        if (all->processes[i].active.n + all->processes[i].queued.n > 0)
            return false;
    return true;
}

static void set_role(struct worker_process *p, enum peer_role role, const char *newest_build)
{
    p->draining = role != PEER_SERVING;
    if (role == p->peer.role)
        return;
    p->peer.role = role;
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&detail, "build %s ", p->peer.build);
    if (role == PEER_SERVING)
        text_add_str(&detail, "is serving");
    else if (role == PEER_NEXT)
        text_add_str(&detail, "takes over once the pod's running steps and calls have finished");
    else
        text_addf(&detail,
                  "gets no work while build %s, which started later, is connected; "
                  "different applications need different sockets",
                  newest_build);
    connection_tell(p,
                    role == PEER_SERVING ? "serving"
                    : role == PEER_NEXT  ? "welcome"
                                         : "standby",
                    detail.p);
    if (role == PEER_NEXT && is_idle(p->worker->all))
        return;
    log_event(LOG_INFO, role == PEER_SERVING ? "worker.serving" : "worker.standby",
              LOG_TEXT("worker", p->worker->config->name), LOG_INT("pid", p->peer.pid),
              LOG_TEXT("build", p->peer.build), LOG_TEXT("detail", detail.p));
}

static void assign_roles(struct worker *w, const struct worker_process *newest)
{
    if (has_declarations(newest, &w->hello))
        memcpy(w->build, newest->peer.build, sizeof(w->build));
    for (struct worker_process *p = w->processes; p < w->processes + w->process_n; p++) {
        if (!p->ready || p->peer.leave_us != 0)
            continue;
        bool serves = has_declarations(p, &w->hello) && strcmp(p->peer.build, w->build) == 0;
        bool next = has_declarations(p, &newest->peer.declarations) &&
                    strcmp(p->peer.build, newest->peer.build) == 0;
        set_role(p, serves ? PEER_SERVING : next ? PEER_NEXT : PEER_STANDBY, newest->peer.build);
    }
}

static void adopt(struct workers *all, struct worker_process *p)
{
    all->peers_changed = true;
    struct config *cfg = connection_config(p);
    if (cfg == NULL)
        return;
    workers_keep_config(all, cfg);
    text_reset(&p->worker->hello);
    text_add_span(&p->worker->hello, text_span(&p->peer.declarations));
    p->worker->protocol = worker_hello_protocol(text_span(&p->worker->hello));
    memcpy(p->worker->next_build, p->peer.build, WORKER_BUILD_SIZE);
    all->reloading = all->holding = true;
    all->next = NULL;
}

static void find_next(struct workers *all, int64_t now_us)
{
    if (all->next == NULL)
        all->next_since_us = now_us;
    all->next = NULL;
    for (struct worker *w = all->workers; w < all->workers + all->n; w++) {
        struct worker_process *newest = worker_listens(w) ? newest_of(w) : NULL;
        if (newest == NULL)
            continue;
        if (!has_declarations(newest, &w->hello))
            all->next = newest;
        assign_roles(w, newest);
    }
}

void takeover_turn(struct workers *all, int64_t now_us)
{
    if (all->reloading || all->declaring)
        return;
    if (all->peers_changed)
        find_next(all, now_us);
    all->peers_changed = false;
    all->holding = all->next != NULL && (now_us - all->next_since_us) % PERIOD_US < DRAIN_US;
    if (all->next != NULL && is_idle(all))
        adopt(all, all->next);
}

void workers_declare(struct workers *all, void (*declare)(const struct config *cfg))
{
    if (!atomic_load(&all->declaring))
        return;
    lock_take(&all->supervisor.lock);
    struct config *cfg CLEANUP(config_drop) = all->proposed;
    all->proposed = NULL;
    lock_drop(&all->supervisor.lock);
    declare(cfg);
    LOCK_SCOPE(&all->supervisor.lock);
    all->declaring = all->proposed != NULL;
    supervisor_wake(&all->supervisor);
}

bool workers_reload_due(struct workers *all)
{
    return atomic_load(&all->reloading);
}

const struct config *workers_reload(struct workers *all)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (struct worker *w = all->workers; w < all->workers + all->n; w++) {
        if (w->next_build[0] != '\0')
            memcpy(w->build, w->next_build, WORKER_BUILD_SIZE);
        w->next_build[0] = '\0';
    }
    all->extended = all->latest;
    return all->extended;
}

void workers_resume(struct workers *all)
{
    LOCK_SCOPE(&all->supervisor.lock);
    all->reloading = false;
    takeover_turn(all, clock_mono_us());
    supervisor_wake(&all->supervisor);
}

const struct config_worker *workers_awaited(struct workers *all)
{
    LOCK_SCOPE(&all->supervisor.lock);
    for (const struct worker *w = all->workers; w < all->workers + all->n; w++)
        if (w->build[0] == '\0')
            return w->config;
    return NULL;
}
