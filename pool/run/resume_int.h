/* Gives a live run its next step context. The caller owns the session. */
#ifndef HOLDFAST_POOL_RUN_RESUME_INT_H
#define HOLDFAST_POOL_RUN_RESUME_INT_H

#include "pool/run/session_int.h"

struct pool;

/* False if the handler needs a new epoch for the context after this decision. */
bool resume_is_possible(const struct session *s, const struct decision *d);
/* Notes who keeps the run's history after this decision: the handler, the pod or nobody. */
void resume_note_decision(struct session *s, const struct decision *d);
/* Brings the session up to date with an applied write that kept its lease. */
void resume_note_write(struct session *s, const struct commit_request *r);
/* Moves the session's history to the cache if the next lease may continue from it. */
void resume_keep_history(struct pool *p, struct session *s);

/* Starts the next step or parks the run, unless that needs the database or the acquire thread.
 * True: it has taken the session. Thread: any. */
MUST_CHECK bool resume_at_once(struct pool *p, struct session *s,
                               const struct fence_update *update);
/* Takes the session. Thread: acquire. */
void resume_or_park(struct pool *p, struct session *s, struct fence_update *update,
                    struct arena *arena);
/* Takes a session whose `continue` was committed without releasing the lease. Thread: commit. */
void resume_after_step(struct pool *p, struct session *s, const struct commit_request *r);
/* Takes the session and releases its lease. Thread: any. */
void resume_park(struct pool *p, struct session *s);

#endif
