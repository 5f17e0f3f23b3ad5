// Lists signals, replays them and sets them aside (schemas/sql/functions/mailbox).
#include "admin/repair_int.h"

#include "fence/calls/mailbox.h"

struct admin_reply admin_signals(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_signals, query);
}

struct admin_reply admin_move_signals(struct admin *a, struct admin_actor who, bool replay,
                                      const struct json_value *request)
{
    const struct json_value *ids = json_get(request, "signal_ids");
    const struct json_value *query =
        value_with(a->arena, admin_run_query(a, request), "signal_ids", ids);
    query = value_with_text(a->arena, query, "to", span_of(replay ? "waiting" : "set_aside"));
    if (!admin_audit_begin(
            a, who, replay ? "replaySignals" : "setAsideSignals",
            admin_audit_target(a, value_with(a->arena, NULL, "signal_ids", ids), request)))
        return a->failure;
    struct admin_reply reply = admin_act(a, &request_move_signals, query);
    a->audit.applied = (int64_t)json_number(json_get(reply.value, "moved"));
    return admin_audit_end(a, reply);
}
