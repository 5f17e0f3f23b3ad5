/* Replaces a process that is too large, or executes code which cannot be interrupted. It serves
 * until its successor is ready, then finishes its other calls, and only then is ended. */
#include "base/clock.h"
#include "base/ending.h"
#include "base/log.h"
#include "base/process_tree.h"
#include "worker/worker_int.h"

size_t replace_count_stuck(const struct worker_process *p, enum worker_stuck at_least)
{
    size_t n = 0;
    for (const struct worker_call *call = p->active.first; call != NULL; call = call->next)
        n += call->stuck >= at_least ? 1 : 0;
    return n;
}

int64_t worker_stop_timeout_us(const struct worker_call *call)
{
    return call->process->worker->config->stop_timeout_ms * CLOCK_MS;
}

bool worker_draining(const struct worker_call *call)
{
    return call->process != NULL && call->process->draining;
}

static void start_successor(struct worker_process *p)
{
    struct worker *w = p->worker;
    struct worker_process *spare = NULL;
    for (struct worker_process *q = w->processes; q < w->processes + w->process_n; q++) {
        if (q->replaces == p)
            return;
        if (q->spare)
            spare = q;
    }
    if (spare == NULL)
        return; /* until a draining process has ended */
    spare->spare = false;
    spare->replaces = p;
    log_event(LOG_WARN, "worker.replacing", LOG_TEXT("worker", w->config->name),
              LOG_INT("pid", p->os.pid));
}

static void take_over(struct worker_process *successor)
{
    struct worker *w = successor->worker;
    for (int64_t i = 0; i < w->config->processes; i++)
        if (w->serving[i] == successor->replaces)
            w->serving[i] = successor;
    successor->replaces->draining = true;
    successor->replaces = NULL;
}

static bool is_serving(const struct worker_process *p)
{
    for (int64_t i = 0; i < p->worker->config->processes; i++)
        if (p->worker->serving[i] == p)
            return true;
    return false;
}

static void end(struct worker_process *p)
{
    worker_process_close(p);
    p->spare = !p->on_demand && !is_serving(p);
    p->draining = false;
    p->replaces = NULL;
}

/* An application that is too large from its start must not be replaced before it has done work. */
static void measure(struct worker_process *p)
{
    int64_t max = p->worker->config->max_memory_bytes;
    if (max == 0 || !p->has_worked || p->oversized || p->on_demand || p->draining ||
        p->worker->all->purpose != WORKERS_SERVE || ending_has_begun() ||
        clock_mono_us() < p->measure_us)
        return;
    int64_t began_us = clock_mono_us(), bytes = process_tree_bytes(p->os.pid);
    /* This thread routes every message, so it measures for at most a fiftieth of its time. */
    p->measure_us = clock_deadline_us(CLOCK_SECOND + 50 * (clock_mono_us() - began_us));
    p->oversized = bytes > max;
    if (p->oversized)
        log_event(LOG_WARN, "worker.too_large", LOG_TEXT("worker", p->worker->config->name),
                  LOG_INT("pid", p->os.pid), LOG_INT("bytes", bytes));
}

static bool must_go(const struct worker_process *p)
{
    return p->oversized || replace_count_stuck(p, STUCK_REPLACE) > 0;
}

void replace_tick(struct worker_process *p)
{
    if (p->replaces != NULL) {
        if (!must_go(p->replaces) || p->worker->extra == EXTRA_FAILS)
            end(p); /* the code has stopped after all, or no successor can start */
        else if (p->ready)
            take_over(p);
        return;
    }
    measure(p);
    size_t stuck = replace_count_stuck(p, STUCK_REPLACE);
    bool pod_ends = stuck > 0 && replace_count_stuck(p, STUCK_END) > 0;
    if (must_go(p) && (p->on_demand || p->worker->extra == EXTRA_FAILS))
        p->draining = true; /* new calls wait until it has restarted */
    if (p->oversized && p->draining && p->active.n == 0) {
        drain_start(p); /* gives its stop hooks their time */
        if (p->drain_us != 0)
            return;
    }
    if (((p->draining || pod_ends) && stuck == p->active.n) ||
        (pod_ends && replace_count_stuck(p, STUCK_END_NOW) > 0)) {
        log_event(LOG_INFO, "worker.retired", LOG_TEXT("worker", p->worker->config->name),
                  LOG_INT("pid", p->os.pid), LOG_INT("attempts_ended", stuck));
        end(p);
    } else if (must_go(p) && !p->draining && !pod_ends) {
        start_successor(p);
    }
}
