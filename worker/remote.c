/* The times of a worker on another machine. It has its own clock, and may never see its connection
 * end, so it stops after a silence and the pod waits for longer than that takes. */
#include "base/clock.h"
#include "worker/worker_int.h"

enum { ABANDON_SILENCE_MS = 30000, DEBUGGER_SILENCE_MS = 3600000, PINGS_PER_SILENCE = 5 };

int64_t remote_silence_ms(const struct worker *w)
{
    int64_t exit_ms = connection_exit_ms(w);
    return exit_ms > 0                     ? exit_ms
           : w->all->base->pod.development ? DEBUGGER_SILENCE_MS
                                           : ABANDON_SILENCE_MS;
}

int64_t remote_stopped_us(const struct worker *w)
{
    return clock_deadline_us(REMOTE_CLOSE_US + w->all->base->lease.ttl_ms * CLOCK_MS);
}

void remote_tick(struct worker_process *p, int64_t now_us)
{
    if (!supervised_running(&p->os) || now_us < p->peer.keepalive_us)
        return;
    p->peer.keepalive_us = now_us + remote_silence_ms(p->worker) * CLOCK_MS / PINGS_PER_SILENCE;
    calls_write(p, 0, "ping", SPAN_LIT("{}"));
}

/* The message's delay makes the worker's clock seem earlier, which only shortens its deadlines. */
void remote_note_clock(struct worker_process *p, struct span body)
{
    int64_t now_ms = worker_message_integer(body, "now_ms", INT64_MAX / 2);
    if (now_ms > 0)
        p->peer.clock_offset_ms = now_ms - clock_wall_us() / CLOCK_MS;
}

int64_t worker_clock_ms(const struct worker_call *call, int64_t wall_us)
{
    return wall_us / CLOCK_MS + call->process->peer.clock_offset_ms;
}
