// Finds operations by an identifier that a provider knows. Ownership, threads and errors are as in
// admin.h. Needs an operator login.
#ifndef HOLDFAST_ADMIN_FIND_H
#define HOLDFAST_ADMIN_FIND_H

#include "admin/admin.h"

// Passes each operation whose remote ID, idempotency key, own ID or a value of whose result equals
// `id` to a->on_item. `filter` may have tool, tenant, since and until. Masked values never match.
// The reply is {total, unreadable}; the latter counts operations that need an undeclared key.
struct admin_reply admin_op_find(struct admin *a, const struct json_value *filter, struct span id);

#endif
