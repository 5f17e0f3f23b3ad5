// The figures of handlers and tools over time.
#include "admin/rollups.h"

#include "admin/query_int.h"

static struct admin_reply read_rollups(struct admin *a, const struct db_call *call,
                                       const char *kind, const struct json_value *query)
{
    query = value_with_text(a->arena, query, "kind", span_of(kind));
    return admin_resolve_times(a, &query) ? admin_query(a, call, query) : a->failure;
}

struct admin_reply admin_handlers(struct admin *a, const struct json_value *query)
{
    return read_rollups(a, &query_rollups, "handler", query);
}

struct admin_reply admin_tools(struct admin *a, const struct json_value *query)
{
    return read_rollups(a, &query_rollups, "tool", query);
}

struct admin_reply admin_handler(struct admin *a, const struct json_value *query)
{
    return read_rollups(a, &query_rollup, "handler", query);
}

struct admin_reply admin_tool(struct admin *a, const struct json_value *query)
{
    return read_rollups(a, &query_rollup, "tool", query);
}
