/* Lets a process that the pod started finish its calls after SIGTERM. Process managers often signal
 * every process of a service, and an abrupt end would leave those calls unknown. */
#include "base/clock.h"
#include "base/ending.h"
#include "base/log.h"
#include "worker/worker_int.h"

void drain_start(struct worker_process *p)
{
    if (!p->ready || p->drain_us != 0)
        return;
    p->drain_us = clock_deadline_us(p->worker->all->base->pool.grace_ms * CLOCK_MS + EXIT_GRACE_US);
    p->draining = p->os.waits_for_output = true;
    log_event(LOG_INFO, "worker.draining", LOG_TEXT("worker", p->worker->config->name),
              LOG_INT("pid", p->os.pid), LOG_INT("calls", p->active.n));
}

bool drain_on_closed(struct worker_process *p)
{
    if (p->os.input_complete) {
        if (p->os.exited && p->os.output_closed)
            worker_process_close(p);
        return true;
    }
    if (p->os.output_closed || p->os.input_closed)
        return false;
    if (supervised_terminated(&p->os)) /* only the shell around the worker has ended */
        drain_start(p);
    return p->drain_us != 0;
}

void drain_announce(struct worker_process *p, int64_t grace_us)
{
    if (!p->ready)
        return;
    struct text body CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&body, "{\"grace_ms\":%lld}", (long long)(grace_us / CLOCK_MS));
    calls_write(p, 0, "shutdown", text_span(&body));
    supervised_flush(&p->os);
}

static bool awaits_call(const struct worker_process *p, int64_t now_us)
{
    const struct config *cfg = p->worker->all->extended;
    for (const struct worker_call *call = p->active.first; call != NULL; call = call->next)
        if (now_us < call->due_us)
            return now_us < p->drain_us + (config_drain_ms(cfg) - cfg->pool.grace_ms) * CLOCK_MS;
    return false;
}

void drain_tick(struct worker_process *p, int64_t now_us)
{
    if (p->drain_us == 0)
        return;
    if (p->ready && p->active.n == 0) {
        if (p->drain_us < now_us + EXIT_GRACE_US)
            p->drain_us = now_us + EXIT_GRACE_US;
        p->os.input_complete = true;
        p->os.deadline_us = CLOCK_FOREVER;
        drain_announce(p, p->drain_us - now_us);
        p->ready = false;
    } else if (now_us >= p->drain_us && !awaits_call(p, now_us) &&
               !ending_has_begun()) { /* that has its own limits */
        if (p->ready)
            p->kill_reason = "did not finish its work within pool.grace_ms of SIGTERM";
        else
            worker_process_close(p);
    }
}
