// The parts of admin_control() and admin_describe() that concern repairs. A `request` is a control
// record: task_id or run_id, tenant_id, and the fields of its type.
#ifndef HOLDFAST_ADMIN_REPAIR_INT_H
#define HOLDFAST_ADMIN_REPAIR_INT_H

#include "admin/query_int.h"
#include "admin/repair.h"
#include "fence/calls/repair.h"

// {"run", "tenant", "task"}, as the SQL functions name a run.
const struct json_value *admin_run_query(struct admin *a, const struct json_value *request);
// The same with the request's author, reason, ID and flags.
const struct json_value *admin_repair_query(struct admin *a, const struct json_value *request);
// As admin_query(), with the outcome that the document states. Encrypts "reason".
struct admin_reply admin_act(struct admin *a, const struct db_call *call,
                             const struct json_value *query);
// The type is rollback, or cancel to end an active run first. Also reads dry_run.
struct admin_reply admin_rollback(struct admin *a, const struct json_value *request);
// What a retry would reuse and repeat. An unknown step in `from` is the error OUTCOME_INVALID.
// Only a request with dry_run gets a "refusal".
struct admin_reply admin_retry_preview(struct admin *a, const struct json_value *request);
// Only its "warning", "refusal", "decisions", "after_cut", and "kept" for retry(). The journal is
// freed, because a bulk retry reads many.
struct admin_reply admin_retry_summary(struct admin *a, const struct json_value *request);

// What the request's lists "reuse", "undo" and "leave" say about the effect of this name.
struct retry_decision {
    const char *word; // NULL: nothing
    struct span call; // the name that reuses it
};
struct retry_decision retry_decision_for(const struct json_value *request, struct span name);
// "reuse", "leave" or NULL, for the signals of this name.
const char *retry_signal_decision(const struct json_value *request, struct span signal);
bool retry_has_decisions(const struct json_value *request);
// Why those lists do not fit a preview, or NULL. With "in_bulk" in the
// request, a name need not occur in every run.
const char *retry_decision_problem(const struct json_value *request,
                                   const struct json_value *preview, struct arena *arena);
// The decisions of a preview, as JSON text for decide_effects().
struct span retry_decisions(const struct json_value *preview, struct arena *arena);

// The document of the SQL function admin_journal(), decrypted as far as the keys reach.
struct admin_reply admin_journal(struct admin *a, const struct json_value *query);
// Replaces "steps" of a run's story with its latest attempts. *bytes_left limits all runs together.
void admin_put_steps(struct admin *a, struct json_builder *b, struct json_node *run,
                     struct span run_id, int64_t *bytes_left);
// Completes "steps" of `reported`, the run's entry of executing_runs(), or returns NULL if they
// have all ended. `run` has its recorded steps.
struct json_node *executing_report(struct json_builder *b, const struct json_value *run,
                                   const struct json_value *reported);
// Adds "payload", decrypted and masked, to the signals in the field `list`, as far as the login may
// read them and up to about 4 MB.
const struct json_value *admin_with_payloads(struct admin *a, const struct json_value *document,
                                             const char *list);

// The "undos" that a cancellation would start.
struct admin_reply admin_cancel_preview(struct admin *a, const struct json_value *request);

// Whether a retry asks for a new run even if the last one is waiting after an error.
bool retry_replaces_run(const struct json_value *request);
// A retry with "split". Also reads dry_run.
struct admin_reply admin_split(struct admin *a, const struct json_value *request);
// For any other retry of an open run. OUTCOME_RESUMED, or OUTCOME_NOT_ALLOWED with a "warning"; in
// a dry run, an empty reply or a "refusal".
struct admin_reply admin_retry_now(struct admin *a, const struct json_value *request, bool dry_run);

#endif
