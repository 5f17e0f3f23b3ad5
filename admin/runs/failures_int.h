// Summaries of failures. Pure; results live in the arena. Thread: any.
#ifndef HOLDFAST_ADMIN_FAILURES_INT_H
#define HOLDFAST_ADMIN_FAILURES_INT_H

#include "admin/query_int.h"
#include "schemas/messages/failure_group.h"
#include "schemas/protect/seal.h"

// {"reason", "step", "message"}, decrypted and masked, for a row of the SQL function admin_runs.
// NULL if the run has no failure, or the login may not read it.
const struct json_value *failure_summary(const struct config *cfg, const struct seal *seal,
                                         const struct json_value *run, struct arena *arena);

// Whether that run's failure, before masking, has this result of failure_group().
bool failure_has_digest(const struct seal *seal, const struct json_value *run, struct span digest,
                        struct arena *arena);
// The same summary for a row with operation_id, tool_name and the fields of call_error(). Sets
// *ret_place to where the attempt failed. NULL if the login may not read it.
const struct json_value *call_error_summary(struct admin *a, const struct json_value *row,
                                            struct span *ret_place);

// What precedes the digits in the ID of a group of open runs, and of calls.
#define FAILING_GROUP "run-"
#define CALL_GROUP "call-"

#endif
