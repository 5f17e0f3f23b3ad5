#include "admin/tenants.h"

#include "admin/query_int.h"
#include "schemas/messages/tenant_access.h"

struct lookup {
    struct admin *admin;
    bool failed;
};

static const char *tenants_of(void *opaque, const char *kind, struct span name)
{
    struct lookup *lookup = opaque;
    struct admin *a = lookup->admin;
    if (lookup->failed)
        return "";
    const struct json_value *query = value_with_text(a->arena, nullptr, "tenants_of", name);
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, query, "kind", span_of(kind)));
    lookup->failed = found.error != nullptr;
    struct span tenants = value_text(found.value, "tenants");
    return span_is_null(tenants) ? "" : tenants.p;
}

static struct tenant_access access_of(struct lookup *lookup, struct span tenant)
{
    return (struct tenant_access){tenant, lookup->admin->one_tenant, tenants_of, lookup};
}

static bool is_allowed(const struct lookup *lookup, struct tenant_refusal refusal)
{
    if (lookup->failed)
        return false;
    if (!span_is_null(refusal.detail))
        admin_fail(lookup->admin, OUTCOME_INVALID, nullptr, "%s", refusal.detail.p);
    return span_is_null(refusal.detail);
}

bool admin_may_start(struct admin *a, struct span tenant, struct span handler,
                     const struct json_value *input)
{
    struct lookup lookup = {.admin = a};
    const struct tenant_access access = access_of(&lookup, tenant);
    return is_allowed(&lookup, tenant_check_start(&access, handler, input, a->arena));
}

bool admin_may_call(struct admin *a, struct span tenant, struct span tool)
{
    struct lookup lookup = {.admin = a};
    const struct tenant_access access = access_of(&lookup, tenant);
    return !access.is_bound ||
           is_allowed(&lookup, tenant_check_call(&access, tool, SPAN_NULL, a->arena));
}
