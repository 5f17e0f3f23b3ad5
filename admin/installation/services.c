// Lists, moves and releases the names of services.
#include "admin/services.h"

#include "admin/actions.h"
#include "admin/query_int.h"
#include "admin/repair_int.h"
#include "admin/value.h"
#include "fence/calls/builds.h"

static struct admin_reply change(struct admin *a, const char *action, const struct db_call *call,
                                 const struct json_value *request)
{
    if (!admin_audit_begin(a, a->actor, action, request))
        return a->failure;
    return admin_audit_end(a, admin_act(a, call, request));
}

struct admin_reply admin_services(struct admin *a)
{
    return admin_query(a, &query_services, NULL);
}

struct admin_reply admin_move_names(struct admin *a, struct span from, struct span to,
                                    struct span name)
{
    const struct json_value *request = value_with_text(a->arena, NULL, "from", from);
    request = value_with_text(a->arena, value_with_text(a->arena, request, "to", to), "name", name);
    return change(a, "moveNames", &move_names, request);
}

struct admin_reply admin_release_service(struct admin *a, struct span service)
{
    return change(a, "releaseService", &release_service,
                  value_with_text(a->arena, NULL, "name", service));
}
