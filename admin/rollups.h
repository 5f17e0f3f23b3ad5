// The figures of handlers and tools over time. Ownership, threads and errors are as in admin.h.
// Queries and replies have the fields that console/api/openapi.json describes.
#ifndef HOLDFAST_ADMIN_ROLLUPS_H
#define HOLDFAST_ADMIN_ROLLUPS_H

#include "admin/admin.h"

// All of them, each with a total and a short trend.
struct admin_reply admin_handlers(struct admin *a, const struct json_value *query);
struct admin_reply admin_tools(struct admin *a, const struct json_value *query);
// The one called "name". An unknown name is no error; "known" is then false.
struct admin_reply admin_handler(struct admin *a, const struct json_value *query);
struct admin_reply admin_tool(struct admin *a, const struct json_value *query);

#endif
