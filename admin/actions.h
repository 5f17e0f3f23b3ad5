// Requests that change something. Ownership, threads and errors are as in admin.h. A refusal is a
// reply without an error, whose outcome is not of CLASS_DONE.
#ifndef HOLDFAST_ADMIN_ACTIONS_H
#define HOLDFAST_ADMIN_ACTIONS_H

#include "admin/admin.h"

struct admin_actor {
    const char *via, *by; // the front end, and the operator
    const char *reason;   // may be NULL
};

// Logs an action before it starts; this needs an operator login. False: see a->failure, and do not
// act. `action` is an operationId of the HTTP API. `target` is stored unencrypted.
MUST_CHECK bool admin_audit_begin(struct admin *a, struct admin_actor who, const char *action,
                                  const struct json_value *target);
// Logs the outcome and returns `reply`.
struct admin_reply admin_audit_end(struct admin *a, struct admin_reply reply);

// Submits one record and waits until a pod has applied it: {"outcome", "run_id", "detail"}. After
// the monotonic deadline the outcome is WAITING. `dedup` may be NULL.
struct admin_reply admin_submit_confirmed(struct admin *a, struct span record, const char *dedup,
                                          int64_t deadline_us);

// Retries or cancels one page of runs. `request` has filter, and optionally dry_run, limit, cursor,
// resume and fresh. Each run is a transaction of its own.
struct admin_reply admin_bulk(struct admin *a, struct admin_actor who, bool retry,
                              const struct json_value *request);

// Pauses or resumes a handler or a tool on all pods.
struct admin_reply admin_pause(struct admin *a, struct admin_actor who, bool is_tool,
                               struct span name, bool paused);

// Sends a dead letter, or `corrected` if not NULL, to its original topic, and waits five seconds
// for the outcome. Repeating a replay that succeeded gives OUTCOME_DUPLICATE.
struct admin_reply admin_replay(struct admin *a, struct span id,
                                const struct json_value *corrected);

#endif
