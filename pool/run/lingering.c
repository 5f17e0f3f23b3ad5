/* Queues the reports of lingering runs for the heartbeat thread. */
#include "pool/run/lingering_int.h"

#include <stdlib.h>
#include <sys/queue.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "fence/calls/moves.h"
#include "worker/resume.h"

#define REPEAT_US CLOCK_SECOND
enum { BATCH = 256 };

struct note {
    STAILQ_ENTRY(note) link;
    struct fence_lingering_run run;
};

/* Not part of the pool, because a worker's callbacks outlive it. */
static struct lock lock = LOCK_INIT;
static STAILQ_HEAD(notes, note) pending = STAILQ_HEAD_INITIALIZER(pending);

static void add(struct fence_lingering_run run)
{
    struct note *note = memory_new(1, sizeof(*note));
    note->run = run;
    LOCK_SCOPE(&lock);
    STAILQ_INSERT_TAIL(&pending, note, link);
}

void lingering_run_executes(const struct worker_call *call, struct uuid run_id, int64_t epoch,
                            int64_t *noted_us)
{
    int64_t now_us = clock_mono_us();
    if (now_us - *noted_us < REPEAT_US || !worker_reachable(call) || worker_abandons(call))
        return;
    *noted_us = now_us;
    add((struct fence_lingering_run){run_id, epoch, true});
}

void lingering_run_stopped(struct uuid run_id, int64_t epoch)
{
    add((struct fence_lingering_run){run_id, epoch, false});
}

static size_t take(struct notes *from, struct fence_lingering_run *ret)
{
    size_t n = 0;
    for (struct note *note; n < BATCH && (note = STAILQ_FIRST(from)) != NULL; free(note)) {
        STAILQ_REMOVE_HEAD(from, link);
        ret[n++] = note->run;
    }
    return n;
}

void lingering_runs_report(struct fence *f, int64_t ttl_ms)
{
    struct notes due = STAILQ_HEAD_INITIALIZER(due);
    lock_take(&lock);
    STAILQ_CONCAT(&due, &pending);
    lock_drop(&lock);
    struct fence_lingering_run runs[BATCH];
    for (size_t n; (n = take(&due, runs)) > 0;) {
        if (fence_is_connected(f) && fence_report_lingering_runs(f, runs, n, ttl_ms) == OUTCOME_OK)
            continue;
        for (size_t i = 0; i < n; i++)
            if (!runs[i].executing) /* the others are repeated anyway */
                add(runs[i]);
    }
}
