/* Where and when a run is tried again after an unexpected error. */
#ifndef HOLDFAST_POOL_RUN_ERRORS_INT_H
#define HOLDFAST_POOL_RUN_ERRORS_INT_H

#include "pool/pool_int.h"

/* Records that the run goes on after the error d->output, and adds pod, worker, cause, group and
 * keep_until to its `notes` (commit_notes.sql). `entries` are those of the decision's journal.
 * Thread: the session's holder. */
void errors_note(struct session *s, const struct decision *d, const struct json_value *entries,
                 struct json_builder *b, struct json_node *notes, struct arena *arena);
void errors_note_success(const struct session *s);

/* Whether this pod may be leaving a ready run to the others. Thread: any. */
bool errors_are_recent(const struct pool *p);

/* Reports the handlers that fail on all of the pod's workers, and learns which of them another pod
 * can serve. Thread: sweep. */
void errors_report(struct pool *p, struct arena *arena);

#endif
