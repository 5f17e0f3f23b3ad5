/* The times of a worker on another machine. It has its own clock, and may never see its connection
 * end, so it connects again after a silence. */
#include "base/clock.h"
#include "worker/worker_int.h"

enum { ABANDON_SILENCE_MS = 30000, DEBUGGER_SILENCE_MS = 3600000, PINGS_PER_SILENCE = 5 };
enum { LEASE_MARGIN_MS = 5000 };

/* Half of the time that a lease is sure to last, which leaves the rest for reaching another pod. */
int64_t remote_silence_ms(const struct worker *w)
{
    const struct config *cfg = w->all->base;
    if (w->config->on_stuck == ON_STUCK_ABANDON || w->all->purpose != WORKERS_SERVE)
        return cfg->pod.development ? DEBUGGER_SILENCE_MS : ABANDON_SILENCE_MS;
    int64_t rest_ms = cfg->lease.ttl_ms - cfg->lease.heartbeat_ms, margin_ms = rest_ms * 2 / 5;
    rest_ms -= margin_ms < LEASE_MARGIN_MS ? margin_ms : LEASE_MARGIN_MS;
    return (rest_ms + 1) / 2;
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
