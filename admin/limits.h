// Overrides of budgets and key_concurrency, and what is left of a limit. Ownership, threads and
// errors are as in admin.h. Queries and replies have the fields that console/api/openapi.json
// describes. Actions record a->actor in the audit log, with a digest in place of a key.
#ifndef HOLDFAST_ADMIN_LIMITS_H
#define HOLDFAST_ADMIN_LIMITS_H

#include "admin/admin.h"

// The limits of a "tool" or "handler" for one "tenant" and "key": {"tenant_id", "items"}.
struct admin_reply admin_limits(struct admin *a, const struct json_value *query);
// One page, oldest first: {"items", "next_cursor"}.
struct admin_reply admin_overrides(struct admin *a, const struct json_value *query);
// "until" is an RFC 3339 time, or a duration from now such as "2h".
struct admin_reply admin_set_override(struct admin *a, const struct json_value *request);
struct admin_reply admin_remove_override(struct admin *a, const struct json_value *request);

#endif
