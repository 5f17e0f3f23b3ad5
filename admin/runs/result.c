// Reads a run's outcome without its input and history.
#include "admin/query_int.h"

struct admin_reply admin_result(struct admin *a, struct span tenant, const char *task_or_run)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "tenant", tenant);
    query = value_with_text(a->arena, query, "task", span_of(task_or_run));
    if (uuid_parse(span_of(task_or_run), &(struct uuid){0}))
        query = value_with_text(a->arena, query, "run", span_of(task_or_run));
    // Not admin_query(): its parser refuses some numbers that an output can have.
    const struct document_in in = {{json_write(query, a->arena)}};
    struct document_row *row;
    if (!admin_call(a, &query_result, &in, NULL, a->arena, &row, NULL))
        return a->failure;
    if (span_eq_text(row->document.text, "{}"))
        return admin_describe(a, tenant, task_or_run, true, 1); // explains why there is none
    struct admin_reply reply = {.json = story_for_people(a->cfg, row->document.text, a->arena)};
    const struct json_limits limits = {.any_number = true};
    struct json_error problem;
    if (!json_parse(reply.json, &limits, a->arena, &reply.value, &problem))
        return (struct admin_reply){.json = reply.json, .note = problem.detail};
    return reply;
}
