// Tool calls that wait for approval. Ownership, threads and errors are as in admin.h. Queries and
// replies have the fields that console/api/openapi.json describes. Actions record a->actor.
#ifndef HOLDFAST_ADMIN_APPROVAL_H
#define HOLDFAST_ADMIN_APPROVAL_H

#include "admin/admin.h"

// One page, oldest first: {"items", "next_cursor"}. Requests are decrypted and masked.
struct admin_reply admin_approvals(struct admin *a, const struct json_value *query);
// Approves or denies the request with this digest. The task receives the reason for a denial.
struct admin_reply admin_decide_approval(struct admin *a, struct span operation, struct span digest,
                                         bool approved);
// Removes a tool's requirement from the database.
struct admin_reply admin_lift_approval(struct admin *a, struct span tool);

#endif
