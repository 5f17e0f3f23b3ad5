/* Tells PostgreSQL which sleeps and signal waits an SDK run has open. It cannot read them from the
 * journal, which may be encrypted. Thread: the one that holds the session. */
#ifndef HOLDFAST_POOL_HANDLERS_OPEN_WAITS_INT_H
#define HOLDFAST_POOL_HANDLERS_OPEN_WAITS_INT_H

#include "pool/run/session_int.h"

/* The waits that a decision's journal entries start and end, as track_waits() takes them: JSON in
 * `arena`, or SPAN_NULL if there are none. `journal` may be NULL. */
struct span open_waits_changes(const struct session *s, const struct json_value *journal,
                               struct arena *arena);

#endif
