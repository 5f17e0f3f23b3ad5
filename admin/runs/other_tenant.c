// Explains a missing task, which is often purged or one of another tenant.
#include "admin/query_int.h"

const char *admin_missing_task(struct admin *a, struct span tenant, const char *task)
{
    const char *missing = arena_printf(a->arena, "there is no task %s in tenant %s", task,
                                       span_is_null(tenant) ? "default" : tenant.p);
    const struct json_value *query = value_with_text(a->arena, NULL, "task", span_of(task));
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, query, "tenant", tenant));
    if (json_bool(json_get(found.value, "purged")))
        return arena_printf(a->arena, "task %s has ended and was purged", task);
    if (a->one_tenant)
        return missing;
    found = admin_query(a, &query_runs, value_with_integer(a->arena, query, "limit", 1));
    struct span other = value_text(json_at(json_get(found.value, "items"), 0), "tenant_id");
    return span_is_null(other)
               ? missing
               : arena_printf(a->arena, "%s, but there is one in tenant %s", missing, other.p);
}
