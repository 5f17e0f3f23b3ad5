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

/* A ping or its answer can queue behind large messages, so their progress counts as an answer.
 * A process that the pod does not read cannot answer at all. */
static void note_progress(struct worker_process *p)
{
    uint64_t moved = line_stream_pending(&p->os.output).n;
    if (p->os.input.n >= VALUE_LARGE_BYTES)
        moved += p->input_total - supervised_unread(&p->os);
    if (p->throttled || (moved != p->moved && moved > 0 && p->moved > 0))
        heartbeat_note(p, &(struct worker_message){.verb = SPAN_LIT("")});
    p->moved = moved;
}

bool congestion_turn(struct worker_process *p)
{
    if (!p->ready || !supervised_running(&p->os))
        return false;
    note_progress(p);
    bool throttled = transit_is_full() && sends_large_message(p);
    if (throttled == p->throttled)
        return throttled;
    p->throttled = throttled;
    supervised_pause(&p->os, throttled);
    return throttled;
}

bool congestion_holds(const struct worker_process *p)
{
    return p->os.input.n >= BACKLOG_BYTES || sends_large_message(p);
}
