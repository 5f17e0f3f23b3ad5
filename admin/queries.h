// Read-only requests. Ownership, threads and errors are as in admin.h. Queries and replies have the
// fields that console/api/openapi.json describes.
#ifndef HOLDFAST_ADMIN_QUERIES_H
#define HOLDFAST_ADMIN_QUERIES_H

#include "admin/admin.h"

// One page each: {"items", "next_cursor"}. `query` is an object of filters, limit and cursor.
struct admin_reply admin_runs(struct admin *a, const struct json_value *query);
struct admin_reply admin_operations(struct admin *a, const struct json_value *query);
struct admin_reply admin_failed_compensations(struct admin *a, const struct json_value *query);
struct admin_reply admin_actions(struct admin *a, const struct json_value *query);
struct admin_reply admin_signals(struct admin *a, const struct json_value *query);
struct admin_reply admin_events(struct admin *a, const struct json_value *query);
struct admin_reply admin_dead_letters(struct admin *a, const struct json_value *query);

// Waiting runs and calls by tenant and key, largest first: {"items"}.
struct admin_reply admin_queues(struct admin *a, const struct json_value *query);
// Groups the open runs and the calls that wait after an error: {"runs", "calls", "complete"}.
struct admin_reply admin_failing_groups(struct admin *a, const struct json_value *query);
// Groups the newest `limit` failed runs that match: {"items", "groups", "runs", "complete"},
// and the above as "failing".
struct admin_reply admin_failure_groups(struct admin *a, const struct json_value *query);
// Replaces ages such as "15m" in a filter by times, so that all pages use the same bounds.
MUST_CHECK bool admin_resolve_times(struct admin *a, const struct json_value **filter);

// The lag is null if Kafka is not configured or does not answer, and is cached for five seconds.
// With `quick`, large counts of runs may be a minute old, and large counts by build are null.
// With `findings`, the reply also lists what needs attention, most urgent first.
struct admin_reply admin_status(struct admin *a, bool quick, bool findings);
struct admin_reply admin_outages(struct admin *a, const struct json_value *query);
struct admin_reply admin_activity(struct admin *a, const struct json_value *query);

// As admin_show(), and each run says why it is waiting. If there is no task because its submission
// was rejected, the error says why.
struct admin_reply admin_describe(struct admin *a, struct span tenant, const char *task_or_run,
                                  bool with_input, int operations);
// As admin_describe(), but only the outcome of the run, or of the task's latest run: the TaskResult
// of openapi.json. Its cost does not depend on the run's input or history.
struct admin_reply admin_result(struct admin *a, struct span tenant, const char *task_or_run);
// The message for a task that was not found. It names a tenant that has it, if any. In the arena.
const char *admin_missing_task(struct admin *a, struct span tenant, const char *task);
// {"run_id", "tenant_id", "task_id", "status"}, or the error OUTCOME_MISSING.
struct admin_reply admin_find_run(struct admin *a, struct span run_id);
// `id` is "PARTITION:OFFSET". The record is masked.
struct admin_reply admin_dead_letter(struct admin *a, struct span id, bool with_record);

// Polls until the run ends or the monotonic deadline passes: {"task_id", "run_id", "status",
// "output", "failure"}. Outcomes: OK, CHECK_FAILED (failed, cancelled or rejected), BUSY (timeout).
// Meanwhile a->on_item, if set, gets admin_failing_groups() of the run and its children each
// second.
struct admin_reply admin_wait(struct admin *a, struct span tenant, const char *task_or_run,
                              int64_t deadline_us);

// An array of the "tools" of a quick status.
struct admin_reply admin_tool_states(struct admin *a);
// The fields of a filter that name something, such as "handler". Ends with NULL.
extern const char *const admin_named_filters[];
// Up to three {"field", "message"} for those of them that match nothing that exists. `list` is
// "queues", "signals" or "events" if "name" and "key" are filters of that list, and otherwise NULL.
// NULL if there is no such field, which needs no query, or if the database cannot tell.
const struct json_value *admin_unmatched_filters(struct admin *a, const char *list,
                                                 const struct json_value *filter);

#endif
