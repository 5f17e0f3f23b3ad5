// Trace spans of submissions and steps. They do nothing while tracing is off.
// Thread: the one that holds the record or session.
#ifndef HOLDFAST_POOL_SPANS_INT_H
#define HOLDFAST_POOL_SPANS_INT_H

#include "pool/ingest/record_int.h"
#include "pool/run/session_int.h"

// Returns the traceparent to store with the run. It lives as long as the record.
struct span submission_traceparent(const struct task_record *r);
void trace_submission(const struct task_record *r, enum outcome outcome);
// Ends the step's span; later calls do nothing. `commit` is NULL if the step made no decision.
void trace_step(struct session *s, const struct commit_request *commit);

#endif
