// Adds explanations and inputs to a task's history.
#include "admin/repair_int.h"

#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

enum { STEP_BYTES = 4 << 20 };

static struct admin_reply explain_missing(struct admin *a, struct span tenant, const char *task,
                                          struct admin_reply missing)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "task", span_of(task));
    query = value_with_text(a->arena, query, "run", span_of(task));
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with_text(a->arena, query, "tenant", tenant));
    struct span why = value_text(json_get(found.value, "request"), "detail");
    if (span_is_null(why) && json_bool(json_get(found.value, "purged")))
        return admin_fail(a, OUTCOME_MISSING, NULL, "%s has ended and was purged", task);
    // The submission may not have been read yet.
    const struct json_value *outages = json_get(admin_outages(a, NULL).value, "items");
    for (struct json_iter it = json_iter(outages); json_next(&it);)
        missing.error =
            arena_printf(a->arena, "%s. %s", missing.error, value_text(it.value, "message").p);
    if (span_is_null(why))
        return json_count(outages) > 0 || uuid_parse(span_of(task), &(struct uuid){0})
                   ? missing
                   : admin_fail(a, OUTCOME_MISSING, missing.fix, "%s",
                                admin_missing_task(a, tenant, task));
    return admin_fail(a, OUTCOME_MISSING,
                      "correct the record and submit it again (with a new request_id, if it had "
                      "one), or use holdfast dlq replay",
                      "the submission of task %s was rejected: %s", task, why.p);
}

static struct json_node *visible_input(struct admin *a, struct json_builder *b,
                                       const struct json_value *run,
                                       const struct json_value *stored)
{
    struct uuid first_run; // a retry keeps the input as it was encrypted for the first run
    if (json_kind(stored) == JSON_NULL || !uuid_parse(value_text(run, "first_run_id"), &first_run))
        return json_new_null(b);
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span plain, why;
    if (seal_open(seal, json_write(stored, a->arena), seal_run_place(first_run, "input", a->arena),
                  a->arena, &plain, &why) != SEAL_OPENED)
        return json_new_text(b, why);
    const struct json_value *input;
    struct json_error problem;
    if (!json_parse(plain, NULL, a->arena, &input, &problem))
        return json_new_text(b, problem.detail);
    return json_new_copy(b, mask_run_value(a->cfg, value_text(run, "handler"), input, a->arena));
}

static bool has_uncounted_rollback(const struct json_value *details)
{
    for (struct json_iter it = json_iter(details); json_next(&it);)
        if (json_get(json_get(it.value, "rollback"), "uncounted") != NULL)
            return true;
    return false;
}

static struct admin_reply read_details(struct admin *a, const struct json_value *runs,
                                       bool with_input)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *query = json_new_object(b), *ids = json_new_array(b);
    for (struct json_iter it = json_iter(runs); json_next(&it);)
        json_push(b, ids, json_new_text(b, value_text(it.value, "run_id")));
    json_put_node(b, query, "runs", ids);
    json_put_bool(b, query, "input", with_input);
    const struct json_value *full = json_seal(b, query);
    struct admin_reply quick =
        admin_query(a, &query_run_details, value_with_true(a->arena, full, "quick"));
    if (!has_uncounted_rollback(quick.value))
        return quick;
    struct admin_reply counted = admin_query(a, &query_run_details, full);
    a->failure = (struct admin_reply){0}; // a count that times out must not hide the rest
    return counted.error == NULL ? counted : quick;
}

struct admin_reply admin_describe(struct admin *a, struct span tenant, const char *task_or_run,
                                  bool with_input, int operations)
{
    struct admin_reply task = admin_show(a, tenant, task_or_run, operations);
    if (task.outcome == OUTCOME_MISSING)
        return explain_missing(a, tenant, task_or_run, task);
    const struct json_value *stored = json_get(task.value, "runs");
    if (stored == NULL)
        return task;
    struct admin_reply details = read_details(a, stored, with_input);
    if (details.outcome == OUTCOME_CHECK_FAILED) // an input is nested too deeply to embed
        details = read_details(a, stored, false);
    if (details.outcome == OUTCOME_DB_DRIFT && !with_input) // show also works before a migration
        return task;
    if (details.error != NULL)
        return details;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_copy(b, admin_with_payloads(a, task.value, "signals"));
    struct json_node *runs = json_new_array(b);
    int64_t step_bytes = STEP_BYTES;
    for (struct json_iter it = json_iter(stored); json_next(&it);) {
        const struct json_value *extra =
            json_get_span(details.value, value_text(it.value, "run_id"));
        struct json_node *run = json_new_copy(b, it.value);
        json_set(b, run, SPAN_LIT("waiting"), json_new_copy(b, json_get(extra, "waiting")));
        json_set(b, run, SPAN_LIT("parent"), json_new_copy(b, json_get(extra, "parent")));
        json_set(b, run, SPAN_LIT("rollback"), json_new_copy(b, json_get(extra, "rollback")));
        for (struct json_iter field = json_iter(extra); json_next(&field);)
            if (span_starts_with(field.key, SPAN_LIT("left_over")) ||
                span_starts_with(field.key, SPAN_LIT("calls")) ||
                span_eq_text(field.key, "standing") || span_eq_text(field.key, "failing") ||
                span_eq_text(field.key, "ended_by") ||
                span_starts_with(field.key, SPAN_LIT("stop")))
                json_set(b, run, field.key, json_new_copy(b, field.value));
        if (json_bool(json_get(extra, "has_steps")))
            admin_put_steps(a, b, run, value_text(it.value, "run_id"), &step_bytes);
        const struct json_value *reported = json_get(extra, "executing");
        struct json_node *executing =
            reported != NULL ? executing_report(b, json_seal(b, run), reported) : NULL;
        if (executing != NULL)
            json_put_node(b, run, "executing", executing);
        if (with_input)
            json_set(b, run, SPAN_LIT("input"),
                     visible_input(a, b, it.value, json_get(extra, "input")));
        json_push(b, runs, run);
    }
    json_set(b, result, SPAN_LIT("runs"), runs);
    const struct json_value *outages = json_get(admin_outages(a, NULL).value, "items");
    if (json_count(outages) > 0)
        json_put_copy(b, result, "outages", outages);
    return admin_reply(OUTCOME_OK, b, result, SPAN_NULL);
}
