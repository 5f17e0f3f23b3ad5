/* Shared by the handler kinds that execute a step as one call: command, http and plugin. */
#ifndef HOLDFAST_POOL_HANDLERS_RUNNER_INT_H
#define HOLDFAST_POOL_HANDLERS_RUNNER_INT_H

#include "pool/pool_int.h"

#define DECISION_MAX_BYTES ((size_t)20 << 20)
/* How often a running step is checked with runner_must_stop(). */
#define STOP_POLL_US (100 * CLOCK_MS)

/* If false, pass the session to step_push() unchanged. */
bool runner_may_start(const struct session *s);
/* An unconfirmed renewal interrupts a step only once the lease has expired locally, because these
 * kinds cannot resume in the middle. */
bool runner_must_stop(const struct session *s);
/* Copies the JSON decision to the session. Resets the step arena. */
void runner_set_decision(struct session *s, struct span decision);
/* Marks the run for release without using an attempt. This pod skips it for `skip_us`. */
void runner_set_unavailable(struct session *s, int64_t skip_us, struct span why);

/* Releases the run of a handler for which no thread can be created. */
void runner_refuse(struct session *s);

/* Threads for one handler whose steps block, so that they cannot starve the pool's workers. A
 * thread is added when all others are busy, and stays until the pod stops. */
struct runner {
    /* Sets the session's phase; leaving it unchanged means that the step was interrupted. */
    void (*run)(void *opaque, struct session *s);
    void *opaque;
    struct lock lock; /* for the rest */
    struct condition changed;
    struct session *first, *last; /* waiting for a thread, oldest first; linked by `queued` */
    bool closed;
    pthread_t *threads;
    size_t thread_n, max_threads;
    size_t steps; /* queued or running */
};

/* Set `run` and `opaque` first. */
void runner_open(struct runner *r, size_t max_threads);
/* Takes the session and later passes it to step_push(). Thread: any. */
void runner_push(struct runner *r, struct session *s);
/* Releases the runs that have waited too long for a thread, so that other pods can take them.
 * Thread: any. */
void runner_release_delayed(struct runner *r);
/* Joins the threads. Accepts a zeroed runner. */
void runner_close(struct runner *r);

#endif
