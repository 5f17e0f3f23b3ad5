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
// Removes a tool's requirement from the database.
struct admin_reply admin_lift_approval(struct admin *a, struct span tool);

#endif
