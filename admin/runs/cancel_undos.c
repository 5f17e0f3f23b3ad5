// Lists or omits the undos that a cancellation starts.
#include "admin/repair_int.h"

struct admin_reply admin_cancel_preview(struct admin *a, const struct json_value *request)
{
    return admin_act(a, &query_cancel_undos, admin_repair_query(a, request));
}

struct admin_reply admin_with_undos(struct admin *a, const struct json_value *request,
                                    struct admin_reply reply)
{
    if (reply.error != NULL || reply.outcome != OUTCOME_CANCELLED)
        return reply;
    struct admin_reply found = admin_cancel_preview(
        a, value_with(a->arena, request, "run_id", json_get(reply.value, "run_id")));
    if (found.error != NULL) { // the run is cancelled all the same
        a->failure = (struct admin_reply){0};
        return reply;
    }
    const struct json_value *value =
        value_with(a->arena, reply.value, "undos", json_get(found.value, "undos"));
    if (json_get(found.value, "warning") != NULL)
        value = value_with(a->arena, value, "warning", json_get(found.value, "warning"));
    return admin_value_reply(a, reply.outcome, value);
}
