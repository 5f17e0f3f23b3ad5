// Lists signals, replays them and sets them aside (schemas/sql/functions/mailbox).
#include "admin/repair_int.h"

#include "fence/calls/mailbox.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

// A payload is often passed on to a tool, so the masks of the tools apply too.
static struct json_node *shown_payload(struct admin *a, struct json_builder *b,
                                       const struct seal *seal, struct span signal_id,
                                       const struct json_value *stored)
{
    struct span plain, why,
        place = seal_signal_place(value_text(stored, "tenant_id"), signal_id, a->arena);
    if (seal_open(seal, value_text(stored, "payload"), place, a->arena, &plain, &why) !=
        SEAL_OPENED)
        return json_new_text(b, why);
    const struct json_value *payload;
    struct json_error problem;
    if (!json_parse(plain, NULL, a->arena, &payload, &problem))
        return json_new_text(b, problem.detail);
    payload = mask_run_value(a->cfg, value_text(stored, "handler"), payload, a->arena);
    return json_new_copy(b, mask_tool_value(a->cfg, NULL, payload, a->arena));
}

const struct json_value *admin_with_payloads(struct admin *a, const struct json_value *document,
                                             const char *list)
{
    const struct json_value *signals = json_get(document, list);
    if (json_count(signals) == 0)
        return document;
    const struct json_value *query = value_with(a->arena, NULL, "signals", signals);
    query = value_with_text(a->arena, query, "tenant_id", value_text(document, "tenant_id"));
    query = value_with_text(a->arena, query, "task_id", value_text(document, "task_id"));
    struct json_iter stored =
        json_iter(json_get(admin_query(a, &query_signal_payloads, query).value, "items"));
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *shown = json_new_array(b);
    bool more = true;
    for (struct json_iter it = json_iter(signals); json_next(&it);) {
        struct json_node *signal = json_new_copy(b, it.value);
        more = more && json_next(&stored);
        if (more && !span_is_null(value_text(stored.value, "payload")))
            json_put_node(
                b, signal, "payload",
                shown_payload(a, b, seal, value_text(it.value, "signal_id"), stored.value));
        json_push(b, shown, signal);
    }
    return value_with(a->arena, document, list, json_seal(b, shown));
}

struct admin_reply admin_signals(struct admin *a, const struct json_value *query)
{
    struct admin_reply page = admin_query(a, &query_signals, query);
    return page.error != NULL
               ? page
               : admin_value_reply(a, OUTCOME_OK, admin_with_payloads(a, page.value, "items"));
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
