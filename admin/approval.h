// Tool calls that wait for approval. Ownership, threads and errors are as in admin.h. Queries and
// replies have the fields that console/api/openapi.json describes. Actions record a->actor.
#ifndef HOLDFAST_ADMIN_APPROVAL_H
#define HOLDFAST_ADMIN_APPROVAL_H

#include "admin/admin.h"

// One page, oldest first: {"items", "next_cursor"}. Requests are decrypted and masked.
struct admin_reply admin_approvals(struct admin *a, const struct json_value *query);
enum approval_decision { DECIDE_APPROVE, DECIDE_DENY, DECIDE_ADOPT, DECIDE_UNDO };
// Decides the call with the "request_digest" of `request`. The task receives the reason for a
// denial. A call that is held because it may repeat an earlier effect adopts or undoes the
// operation "from", or is approved with "anyway" or "leave_earlier".
struct admin_reply admin_decide_approval(struct admin *a, enum approval_decision decision,
                                         struct span operation, const struct json_value *request);
// Decides the oldest calls of a "filter", at most 1,000. A "dry_run" lists them with their totals,
// and returns the "expect" that the decision needs. The caller writes the audit log entry.
struct admin_reply admin_bulk_decide(struct admin *a, enum approval_decision decision,
                                     const struct json_value *request);

// The calls for one decision. Everything lives in its arena.
struct approval_selection {
    struct arena *arena;
    struct selected_call {
        struct span operation, digest;
        bool anyway;
    } *calls;
    struct approval_total { // of one tool that has a budget
        struct span tool;
        long double amount;
        size_t calls, without_amount;
    } *totals;
    size_t limit, n, n_totals;
    size_t held; // calls whose approval will be refused
};
MUST_CHECK struct approval_selection *admin_selection_new(size_t limit, struct arena *arena);
// Copies an item of admin_approvals(); at most `limit` times. `anyway` does not apply to a call
// whose earlier effect has the same request.
void admin_selection_add(struct approval_selection *s, const struct json_value *call, bool anyway);
// The number of calls, and a digest of their IDs and requests. With the number, calls that arrive
// after a dry run stay pending.
const char *admin_selection_code(const struct approval_selection *s);

// Removes a tool's requirement from the database.
struct admin_reply admin_lift_approval(struct admin *a, struct span tool);

#endif
