// Checks the result that an operator gives to an operation, and corrects a wrong resolution.
#include "admin/repair_int.h"

#include "schemas/codec/json_schema.h"
#include "schemas/protect/seal.h"

static struct admin_reply look_up(struct admin *a, struct span operation_id)
{
    return admin_query(a, &query_lookup,
                       value_with_text(a->arena, NULL, "operation", operation_id));
}

// NULL: see a->failure.
static const struct json_value *parse(struct admin *a, struct span json, const char *what)
{
    const struct json_value *value;
    struct json_error problem;
    if (json_parse(json, NULL, a->arena, &value, &problem))
        return value;
    admin_fail(a, OUTCOME_INVALID, NULL, "%s is not valid JSON: %s", what, problem.detail.p);
    return NULL;
}

bool admin_result_fits(struct admin *a, struct span operation_id, struct span result,
                       struct span remote_id, const char **ret_warning)
{
    struct admin_reply found = look_up(a, operation_id);
    *ret_warning = span_is_null(remote_id) ? value_text(found.value, "remote_id_warning").p : NULL;
    struct span declared = value_text(found.value, "result_schema");
    if (found.error != NULL || declared.n == 0)
        return found.error == NULL;
    const struct json_value *schema = parse(a, declared, "the tool's result_schema");
    const struct json_value *value =
        schema != NULL ? parse(a, span_is_null(result) ? SPAN_LIT("null") : result, "the result")
                       : NULL;
    if (value == NULL)
        return false;
    struct span unchecked;
    const char *problem = json_schema_problem(schema, value, "result", a->arena, &unchecked);
    if (unchecked.n > 0)
        *ret_warning = arena_printf(
            a->arena, "%s%sthese keywords of the tool's result_schema were not checked: %.*s",
            *ret_warning != NULL ? *ret_warning : "", *ret_warning != NULL ? "; " : "",
            SPAN_ARG(unchecked));
    if (problem != NULL)
        admin_fail(a, OUTCOME_INVALID,
                   arena_printf(a->arena, "give a result that matches %.1000s", declared.p),
                   "the result does not fit the type that the tool declares: %s", problem);
    return problem == NULL;
}

struct admin_reply admin_with_warning(struct admin *a, struct admin_reply reply,
                                      const char *warning)
{
    if (warning == NULL || reply.error != NULL || outcome_class(reply.outcome) != CLASS_DONE)
        return reply;
    struct span detail = value_text(reply.value, "detail");
    if (detail.n > 0)
        warning = arena_printf(a->arena, "%.*s; %s", SPAN_ARG(detail), warning);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *copy = json_new_copy(b, reply.value);
    json_set(b, copy, SPAN_LIT("detail"), json_new_text(b, span_of(warning)));
    return admin_reply(reply.outcome, b, copy, reply.note);
}

// Adds `json`, encrypted for one place of the operation `target`. False: see a->failure.
static bool put_sealed(struct admin *a, const struct json_value **query, const char *what,
                       struct span json, struct span target)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span place = seal_operation_place(target, what, a->arena);
    const struct json_value *value = parse(a, seal_value(seal, json, place, a->arena), what);
    *query = value_with(a->arena, *query, what, value);
    return value != NULL;
}

// A new operation needs its own copy of the request, in case it is compensated.
static bool put_request(struct admin *a, const struct json_value **query, struct span source,
                        struct span target)
{
    struct admin_reply found = look_up(a, source);
    if (found.error != NULL)
        return false;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span plain, why, stored = json_write(json_get(found.value, "body"), a->arena);
    if (seal_open(seal, stored, seal_operation_place(source, "request", a->arena), a->arena, &plain,
                  &why) == SEAL_OPENED)
        return put_sealed(a, query, "request", plain, target);
    admin_fail(a, OUTCOME_INVALID, "add the pods' [key.NAME] section to this configuration", "%.*s",
               SPAN_ARG(why));
    return false;
}

static const struct json_value *query_of(struct admin *a, const struct op_act *item,
                                         const char *seen)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    const struct seal_scope scope = {.operation = item->operation_id};
    struct span why,
        evidence = json_write(value_with_text(a->arena, NULL, "seen", span_of(seen)), a->arena);
    CHECK(seal_document(seal, SEAL_ACT_SEAL, evidence, &scope, a->arena, &evidence, &why) ==
          SEAL_OPENED);
    const struct json_value *query =
        value_with(a->arena, NULL, "evidence", parse(a, evidence, "the evidence"));
    query = value_with_text(a->arena, query, "operation", item->operation_id);
    query = value_with_integer(a->arena, query, "revision", item->revision);
    query = value_with_text(a->arena, query, "verdict", item->verdict);
    query = value_with_text(a->arena, query, "remote_id", item->remote_id);
    query = value_with_text(a->arena, query, "by", item->who);
    return value_with_text(a->arena, query, "reason", item->why);
}

static struct admin_reply correct(struct admin *a, const struct op_act *item, const char *seen)
{
    bool succeeded = span_eq_text(item->verdict, "succeeded");
    const struct json_value *query = query_of(a, item, seen);
    struct admin_reply checked = admin_act(a, &request_correction, query);
    if (checked.outcome != OUTCOME_OK)
        return checked;
    struct span target = value_text(checked.value, "operation_id");
    const char *warning = NULL;
    if (succeeded &&
        (!admin_result_fits(a, item->operation_id, item->result.text, item->remote_id, &warning) ||
         !put_sealed(a, &query, "result", item->result.text, target)))
        return a->failure;
    if (!span_eq(target, item->operation_id) && !put_request(a, &query, item->operation_id, target))
        return a->failure;
    query = value_with_text(a->arena, query, "target", target);
    return admin_with_warning(a, admin_act(a, &request_correction, query), warning);
}

struct admin_reply admin_op_correct(struct admin *a, struct op_act item, const char *seen)
{
    const struct json_value *target =
        value_with_text(a->arena, NULL, "operation_id", item.operation_id);
    struct span verdict =
        span_eq_text(item.verdict, "succeeded") ? item.verdict : SPAN_LIT("failed");
    if (!admin_audit_begin(a, a->actor, "correctOperation",
                           value_with_text(a->arena, target, "verdict", verdict)))
        return a->failure;
    return admin_audit_end(a, correct(a, &item, seen));
}
