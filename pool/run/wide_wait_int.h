/* Turns an SDK's wait for many operations into a wait for the run's next result (wide_waits.sql).
 * Thread: the session's holder. */
#ifndef HOLDFAST_POOL_RUN_WIDE_WAIT_INT_H
#define HOLDFAST_POOL_RUN_WIDE_WAIT_INT_H

#include "pool/run/session_int.h"

enum { WIDE_WAIT_OPERATIONS = 16 }; /* a wait for any of at least so many is wide */

/* Notes the results in the context that the worker is about to get. Those of a "deliver" do not
 * count, because it may cross the worker's decision. */
void wide_wait_note_context(struct session *s);
/* Rewrites the decision if its wait is wide. Allocates in the session's step arena. */
void wide_wait_apply(struct session *s, struct decision *d);

#endif
