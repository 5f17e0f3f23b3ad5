// Exports and resolves many unknown operations at once. Both need an operator login. Ownership,
// threads and errors are as in admin.h. Requests have the fields that openapi.json describes.
#ifndef HOLDFAST_ADMIN_UNKNOWN_H
#define HOLDFAST_ADMIN_UNKNOWN_H

#include "admin/admin.h"

enum { STATEMENT_MAX_BYTES = 16 << 20 };

// `query` has filters and "format" (csv or jsonl). The reply's json field is the file, and its
// value is {"total"}.
struct admin_reply admin_op_export(struct admin *a, const struct json_value *query);

// `statement` is the bytes of a file, or the null span to resolve every operation that matches.
// Each operation is a transaction of its own. OUTCOME_STALE: "expect" differs; nothing was done.
struct admin_reply admin_bulk_resolve(struct admin *a, const struct json_value *request,
                                      struct span statement);

#endif
