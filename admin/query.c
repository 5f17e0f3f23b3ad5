// Calls the document functions, and the requests that need little else.
#include "admin/query_int.h"

struct admin_reply admin_value_reply(struct admin *a, enum outcome outcome,
                                     const struct json_value *value)
{
    return (struct admin_reply){
        .outcome = outcome, .json = json_write(value, a->arena), .value = value};
}

struct admin_reply admin_query(struct admin *a, const struct db_call *call,
                               const struct json_value *query)
{
    const struct document_in in = {{query != NULL ? json_write(query, a->arena) : SPAN_LIT("{}")}};
    struct document_row *row;
    if (!admin_call(a, call, &in, NULL, a->arena, &row, NULL)) {
        const struct db_error *error = db_error(a->db);
        if (strcmp(error->sqlstate, "22023") == 0 || a->failure.outcome == OUTCOME_ITEM_ERROR)
            return admin_fail(a, OUTCOME_INVALID, NULL, "%s", error->message);
        return a->failure;
    }
    const struct json_value *value;
    struct json_error problem;
    if (!json_parse(row->document.text, NULL, a->arena, &value, &problem))
        return admin_fail(a, OUTCOME_CHECK_FAILED, NULL, "%s: %s", call->name, problem.detail.p);
    return admin_value_reply(a, OUTCOME_OK, value);
}

struct admin_reply admin_activity(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_activity, query);
}

struct admin_reply admin_failed_compensations(struct admin *a, const struct json_value *query)
{
    query = value_with_true(a->arena, query, "compensations");
    return admin_resolve_times(a, &query) ? admin_query(a, &query_operations, query) : a->failure;
}

struct admin_reply admin_find_run(struct admin *a, struct span run_id)
{
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, NULL, "run", run_id));
    if (found.error != NULL)
        return found;
    if (!json_is(json_get(found.value, "run"), JSON_OBJECT))
        return admin_fail(a, OUTCOME_MISSING, NULL, "there is no run %.*s", SPAN_ARG(run_id));
    return admin_value_reply(a, OUTCOME_OK, json_get(found.value, "run"));
}

struct admin_reply admin_tool_states(struct admin *a)
{
    struct admin_reply status =
        admin_query(a, &query_status, value_with_true(a->arena, NULL, "quick"));
    return status.error != NULL ? status
                                : admin_value_reply(a, OUTCOME_OK, json_get(status.value, "tools"));
}
