// The log of operator actions.
#include "admin/query_int.h"

bool admin_audit_begin(struct admin *a, struct admin_actor who, const char *action,
                       const struct json_value *target)
{
    const struct json_value *entry = value_with(a->arena, NULL, "target", target);
    entry = value_with_text(a->arena, entry, "id", span_of(uuid_format(uuid_v7(), a->action_id)));
    entry = value_with_text(a->arena, entry, "action", span_of(action));
    entry = value_with_text(a->arena, entry, "by", span_of(who.by));
    entry = value_with_text(a->arena, entry, "reason", span_of(who.reason));
    return admin_query(a, &record_action, entry).error == NULL;
}

struct admin_reply admin_audit_end(struct admin *a, struct admin_reply reply)
{
    const struct json_value *entry = value_with_text(a->arena, NULL, "id", span_of(a->action_id));
    entry = value_with_text(a->arena, entry, "outcome", span_of(outcome_word(reply.outcome)));
    // The action has happened, so a failure here must not replace its reply. The entry keeps a
    // null outcome.
    admin_query(a, &record_action, entry);
    return reply;
}

struct admin_reply admin_actions(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_actions, query);
}
