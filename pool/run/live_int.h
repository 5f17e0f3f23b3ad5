/* Live runs. A run that waits briefly keeps its lease and continues in the same epoch, and a
 * listening step receives results and signals while it executes.
 *
 * The stored wait decides when a run continues. If an update is lost, the run parks after
 * pool.live_ms and is woken like any other. All functions are thread-safe unless noted. */
#ifndef HOLDFAST_POOL_RUN_LIVE_INT_H
#define HOLDFAST_POOL_RUN_LIVE_INT_H

#include "pool/run/session_int.h"

struct pool;
struct live;

/* Borrows the pool. */
MUST_CHECK struct live *live_new(struct pool *p);
void live_free(struct live *l);

/* ---- for the owner of a session ---- */

/* Whether to ask the database to keep the lease through this decision's wait. */
bool live_wanted(struct live *l, struct session *s, const struct decision *d);
/* Whether the next invocation may follow this decision under the same lease, without reading the
 * run again. Call resume_note_decision() first. */
bool live_may_continue(struct live *l, struct session *s, const struct decision *d);
/* False once the pod has heard of a result or signal that the session's context may lack. */
bool live_is_current(struct live *l, struct session *s);
/* Takes ownership of a session whose commit kept the lease. */
void live_wait(struct live *l, struct session *s, const struct commit_request *r);
/* Until live_leave(), passes updates to `listener` on the acquire thread. */
void live_listen(struct live *l, struct session *s, live_listener *listener, void *opaque);
/* Asks for an update once the database clock has reached `at_us`. Replaces an earlier request. */
void live_set_timer(struct live *l, struct session *s, int64_t at_us);
/* Asks for an update now. */
void live_refresh(struct live *l, struct session *s);
/* No listener is called after this returns. Required before the session ends. */
void live_leave(struct live *l, struct session *s);

/* ---- for the rest of the pod ---- */

/* An update that came with a recorded result. Borrowed. */
void live_hand_over(struct live *l, const struct fence_update *update);
/* A result that this pod recorded has woken a parked run. */
void live_note_parked_result(struct live *l);
/* Something was recorded for the run. False: this pod does not hold it. */
bool live_notice(struct live *l, struct uuid run_id);
/* Something may have been recorded for any run. */
void live_notice_all(struct live *l);
/* A session's stop reason has changed. */
void live_nudge(struct live *l);
/* Parks runs whose time is up, and reads and applies at most one batch of updates. Returns the
 * monotonic time, in microseconds, of the next call. Thread: acquire. */
int64_t live_serve(struct live *l, struct arena *arena);
/* Parks all waiting runs, now and from now on. Call it after the acquire thread has ended. */
void live_drain(struct live *l);

#endif
