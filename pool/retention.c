// A purge mostly waits for disk reads, so a backlog gets several sessions, each with a thread.
#include "pool/retention_int.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "fence/calls/retention.h"

#define PAUSE_US (5 * CLOCK_SECOND)
// An added session deletes at most 200 runs a second, so that a backlog cannot take all the CPUs.
#define RUN_US (5 * CLOCK_MS)
enum { MAX_SESSIONS = 12, BATCH = 200, SHARED_BATCH = 20, BEHIND_SECONDS = 30 };

struct purger {
    struct retention *retention;
    pthread_t thread;
    bool started;
    atomic_bool ended;
};

struct retention {
    const struct config *cfg;
    struct purger purgers[MAX_SESSIONS]; // the first one stays connected while it is idle
    int64_t next_us;                     // of the next call on the sweep's connection
    atomic_bool behind;                  // set by the first purger, to ask for more
    _Atomic int64_t until_us;            // the purgers end at this time
    struct lock lock;
    struct condition stopped;
};

// NULL after an error.
static const struct retention_sweep_row *purge(struct fence *fence, int32_t limit,
                                               struct arena *arena)
{
    const struct retention_sweep_in in = {limit};
    struct retention_sweep_row *row = NULL;
    size_t n = 0;
    enum outcome outcome = fence_call(fence, &retention_sweep, &in, NULL, arena, &row, &n);
    if (outcome == OUTCOME_OK && n == 1) {
        metric_add(METRIC_SWEEP, LABELS("runs_purged"), (uint64_t)row->runs);
        return row;
    }
    if (fence_is_connected(fence) || outcome == OUTCOME_DB_UNKNOWN)
        log_event(LOG_WARN, "retention.failed", LOG_OUTCOME(outcome),
                  LOG_TEXT("detail", fence_error(fence)));
    return NULL;
}

// False if the purger should end.
static bool pause_until(struct retention *r, int64_t at_us)
{
    LOCK_SCOPE(&r->lock);
    while (r->until_us != 0 && condition_wait_until(&r->stopped, &r->lock, at_us)) {
    }
    return clock_mono_us() < r->until_us;
}

static bool purge_and_pause(struct purger *p, struct fence *fence, struct arena *arena)
{
    struct retention *r = p->retention;
    int64_t started_us = clock_mono_us();
    const struct retention_sweep_row *row = purge(fence, BATCH, arena);
    if (row == NULL || row->spare < 0)
        return false;
    if (p != r->purgers)
        return row->more && pause_until(r, started_us + row->runs * RUN_US);
    // The size of a pooler's pool is unknown, so no more of it is taken.
    r->behind = row->runs > 0 && row->lag_seconds > BEHIND_SECONDS && !r->cfg->postgres.pooler;
    return pause_until(r, clock_deadline_us(row->more ? clock_mono_us() - started_us : PAUSE_US));
}

static void *purger_run(void *opaque)
{
    struct purger *p = opaque;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct fence *fence = NULL;
    if (fence_open(p->retention->cfg, "purge", 0, &fence) == OUTCOME_OK)
        while (purge_and_pause(p, fence, arena))
            arena_reset(arena);
    fence_close(fence);
    p->ended = true;
    return NULL;
}

static bool is_running(struct purger *p)
{
    if (p->started && p->ended) {
        thread_join(p->thread);
        p->started = false;
    }
    return p->started;
}

static void start_purgers(struct retention *r, int32_t count)
{
    for (struct purger *p = r->purgers; count > 0 && p < r->purgers + MAX_SESSIONS; p++) {
        if (is_running(p))
            continue;
        p->retention = r;
        p->ended = false;
        p->started = thread_start(&p->thread, "purge", purger_run, p);
        count--;
    }
}

int64_t retention_step(struct retention *r, struct fence *fence, struct arena *arena)
{
    int64_t started_us = clock_mono_us();
    r->until_us = started_us + r->cfg->sweep.interval_ms * CLOCK_MS + PAUSE_US;
    if (r->next_us == 0)
        r->next_us = started_us + PAUSE_US;
    bool running = is_running(r->purgers);
    if (running ? !atomic_exchange(&r->behind, false) : started_us < r->next_us)
        return running ? CLOCK_FOREVER : r->next_us;

    r->next_us = started_us + PAUSE_US;
    const struct retention_sweep_row *row = purge(fence, 0, arena);
    if (row != NULL && row->spare > 0) {
        start_purgers(r, running ? row->spare : 1);
    } else if (row != NULL && !running) {
        row = purge(fence, SHARED_BATCH, arena);
        if (row != NULL && row->more) // a backlog gets at most half of this connection's time
            r->next_us = clock_deadline_us(clock_mono_us() - started_us);
    }
    return r->next_us;
}

struct retention *retention_new(const struct config *cfg)
{
    struct retention *r = memory_new(1, sizeof(*r));
    r->cfg = cfg;
    lock_init(&r->lock);
    condition_init(&r->stopped);
    return r;
}

void retention_free(struct retention *r)
{
    lock_take(&r->lock);
    r->until_us = 0;
    condition_broadcast(&r->stopped);
    lock_drop(&r->lock);
    for (size_t i = 0; i < MAX_SESSIONS; i++)
        if (r->purgers[i].started)
            thread_join(r->purgers[i].thread);
    condition_destroy(&r->stopped);
    lock_destroy(&r->lock);
    free(r);
}
