#include "schemas/messages/tenant_access.h"

#include "config/config.h"
#include "config/tenants.h"

struct tenant_refusal tenant_check_call(const struct tenant_access *access, struct span tool,
                                        struct span place, struct arena *arena)
{
    if (span_is_null(tool)) /* the input is invalid, so it calls nothing */
        return (struct tenant_refusal){};
    const char *tenants = access->tenants_of(access->opaque, "tool", tool);
    if ((access->is_bound ? tenants_include : tenants_admit)(tenants, access->tenant))
        return (struct tenant_refusal){};
    const char *detail = arena_printf(
        arena, "tenant \"%.*s\" may not call the tool \"%.*s\"%s; add it to tool.%.*s.tenants",
        SPAN_ARG(access->tenant), SPAN_ARG(tool), *tenants == '\0' ? " directly" : "",
        SPAN_ARG(tool));
    return (struct tenant_refusal){place, span_of(detail)};
}

struct tenant_refusal tenant_check_start(const struct tenant_access *access, struct span handler,
                                         const struct json_value *input, struct arena *arena)
{
    if (span_eq_text(handler, CONFIG_CALL_HANDLER))
        return tenant_check_call(access, json_text(json_get(input, "tool")), SPAN_LIT("/tool"),
                                 arena);
    if (!tenants_admit(access->tenants_of(access->opaque, "handler", handler), access->tenant)) {
        const char *detail = arena_printf(
            arena,
            "tenant \"%.*s\" may not start the handler \"%.*s\"; add it to handler.%.*s.tenants",
            SPAN_ARG(access->tenant), SPAN_ARG(handler), SPAN_ARG(handler));
        return (struct tenant_refusal){SPAN_LIT("/handler"), span_of(detail)};
    }
    if (!span_eq_text(handler, "plan"))
        return (struct tenant_refusal){};
    for (struct json_iter it = json_iter(json_get(input, "steps")); json_next(&it);) {
        struct tenant_refusal refusal =
            tenant_check_call(access, json_text(json_get(it.value, "tool")), SPAN_NULL, arena);
        if (!span_is_null(refusal.detail)) {
            refusal.place = span_of(arena_printf(arena, "/input/steps/%zu/tool", it.index));
            return refusal;
        }
    }
    return (struct tenant_refusal){};
}
