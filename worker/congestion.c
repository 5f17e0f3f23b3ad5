/* Back-pressure for large values: a process is not read faster than PostgreSQL stores them, and
 * gets no new calls faster than it reads. */
#include "base/clock.h"
#include "base/transit.h"
#include "worker/worker_int.h"

enum { BACKLOG_BYTES = 4 << 20 };

static bool sends_large_message(const struct worker_process *p)
{
    return line_stream_pending(&p->os.output).n >= VALUE_LARGE_BYTES;
}

bool congestion_turn(struct worker_process *p)
{
    if (!p->ready || !supervised_running(&p->os))
        return false;
    bool throttled = transit_is_full() && sends_large_message(p);
    if (throttled == p->throttled)
        return throttled;
    p->throttled = throttled;
    p->heartbeat.awaited = false; /* the delay of its answer is the pod's own */
    p->os.deadline_us = CLOCK_FOREVER;
    supervised_pause(&p->os, throttled);
    return throttled;
}

bool congestion_holds(const struct worker_process *p)
{
    return p->os.input.n >= BACKLOG_BYTES || sends_large_message(p);
}
