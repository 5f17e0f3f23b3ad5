#include "pool/ingest/tenants_int.h"

#include <string.h>

#include "pool/ingest/ingest.h"
#include "pool/pool_int.h"

struct lookup {
    const struct pool *pool;
    bool foreign;
};

/* The pod's own declaration comes first, because the registry has whichever was registered last. */
static const char *tenants_of(void *opaque, const char *kind, struct span name)
{
    struct lookup *lookup = opaque;
    const struct pool *p = lookup->pool;
    bool is_tool = strcmp(kind, "tool") == 0;
    if (is_tool) {
        const struct config_tool *tool = config_tool(p->cfg, name.p);
        if (tool != nullptr && (!config_tool_undeclared(tool) || tool->tenants[0] != '\0'))
            return tool->tenants;
    } else {
        const struct config_handler *handler = capacity_handler(p->capacity, name);
        if (handler != nullptr &&
            (!config_handler_undeclared(handler) || handler->tenants[0] != '\0'))
            return handler->tenants;
    }
    lookup->foreign = true;
    return names_tenants(p->names, is_tool, name);
}

static bool is_bound(const struct config *cfg, const struct raw_record *record)
{
    for (size_t i = 0; i < record->n_headers; i++)
        if (span_eq_text(record->headers[i].name, TENANT_BOUND_HEADER))
            return true;
    return !span_is_null(tenant_of(cfg, record->topic));
}

struct tenant_refusal tenants_check(const struct pool *p, const struct task_record *r,
                                    bool *ret_foreign)
{
    struct lookup lookup = {.pool = p};
    bool is_source = config_first_source(p->cfg, r->origin.topic) != nullptr;
    const struct tenant_access access = {.tenant = r->message.tenant_id,
                                         .is_bound = !is_source && is_bound(p->cfg, &r->origin),
                                         .tenants_of = tenants_of,
                                         .opaque = &lookup};
    struct tenant_refusal refusal =
        tenant_check_start(&access, r->message.handler, r->message.input_value, r->arena);
    *ret_foreign = lookup.foreign;
    return refusal;
}
