// Requests a rollback; the pods carry it out (schemas/sql/functions/rollback/rollback.sql).
#include "admin/repair_int.h"

#include "schemas/protect/seal_text.h"

const struct json_value *admin_run_query(struct admin *a, const struct json_value *request)
{
    const struct json_value *query = value_with(a->arena, NULL, "run", json_get(request, "run_id"));
    query = value_with(a->arena, query, "tenant", json_get(request, "tenant_id"));
    return value_with(a->arena, query, "task", json_get(request, "task_id"));
}

struct admin_reply admin_act(struct admin *a, const struct db_call *call,
                             const struct json_value *query)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span reason = seal_reason(seal, value_text(query, "reason"), a->arena);
    struct admin_reply reply =
        admin_query(a, call, value_with_text(a->arena, query, "reason", reason));
    if (reply.error == NULL &&
        !outcome_from_word(value_text(reply.value, "outcome"), &reply.outcome))
        return admin_fail(a, OUTCOME_DB_DRIFT, "holdfast doctor", "%s: unknown outcome",
                          call->name);
    return reply;
}

const struct json_value *admin_repair_query(struct admin *a, const struct json_value *request)
{
    static const char *const fields[] = {"by",     "reason",  "request_id", "dry_run",
                                         "resend", "no_undo", "keep"};
    const struct json_value *query = admin_run_query(a, request);
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        query = value_with(a->arena, query, fields[i], json_get(request, fields[i]));
    if (span_eq_text(value_text(request, "type"), "cancel"))
        query = value_with_true(a->arena, query, "cancel");
    return value_with_text(a->arena, query, "source",
                           span_of(arena_printf(a->arena, "%s:%s", a->actor.via, a->actor.by)));
}

struct admin_reply admin_rollback(struct admin *a, const struct json_value *request)
{
    const struct json_value *query = admin_repair_query(a, request);
    struct admin_reply reply =
        admin_act(a, &request_rollback, value_with_true(a->arena, query, "quick"));
    if (json_get(json_get(reply.value, "rollback"), "uncounted") == NULL)
        return reply;
    // A dry run counts without locks. If it times out, the request has been applied all the same.
    query = value_with(a->arena, NULL, "run", json_get(reply.value, "run_id"));
    struct admin_reply counted =
        admin_query(a, &request_rollback, value_with_true(a->arena, query, "dry_run"));
    const struct json_value *summary = json_get(counted.value, "rollback");
    a->failure = (struct admin_reply){0};
    if (!json_is(summary, JSON_OBJECT))
        return reply;
    return admin_value_reply(a, reply.outcome,
                             value_with(a->arena, reply.value, "rollback", summary));
}
