#include "admin/schedule.h"

#include "admin/query_int.h"
#include "admin/tenants.h"
#include "fence/calls/schedules.h"
#include "pool/handlers/plan.h"
#include "schemas/protect/seal.h"

static struct json_node *schedule_node(struct admin *a, struct json_builder *b,
                                       const struct schedule_row *row)
{
    const struct json_value *v = NULL;
    struct json_error error;
    return json_new_copy(b, json_parse(row->schedule.text, NULL, a->arena, &v, &error) ? v : NULL);
}

static struct admin_reply store(struct admin *a, const struct db_call *call,
                                const struct schedule_in *in)
{
    struct schedule_row *row = NULL;
    if (!admin_call(a, call, in, NULL, a->arena, (void *)&row, NULL))
        return a->failure;
    if (!span_is_null(row->detail))
        return admin_fail(a, row->outcome, NULL, "%.*s", SPAN_ARG(row->detail));
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "outcome", span_of(outcome_word(row->outcome)));
    json_put_node(b, o, "schedule", schedule_node(a, b, row));
    return admin_reply(row->outcome, b, o, SPAN_NULL);
}

static struct admin_reply change(struct admin *a, const struct db_call *call,
                                 const struct schedule_in *in)
{
    const char *verb = span_is_null(in->action) ? "set" : in->action.p;
    const struct json_value *target = value_with_text(a->arena, NULL, "name", in->name);
    if (!admin_audit_begin(a, a->actor, arena_printf(a->arena, "%sSchedule", verb),
                           value_with_text(a->arena, target, "tenant", in->tenant)))
        return a->failure;
    return admin_audit_end(a, store(a, call, in));
}

static struct schedule_in request_for(struct span tenant, struct span name, const char *by)
{
    return (struct schedule_in){
        .tenant = span_is_null(tenant) ? SPAN_LIT("default") : tenant,
        .name = name,
        .by = span_of(by),
    };
}

// What is wrong with the name or type of a field, or NULL. The database checks the values.
static const char *field_error(struct span name, const struct json_value *v)
{
    static const char *const strings[] = {"cron", "handler", "time_zone", "missed", "overlap"};
    int64_t n = 0;
    for (size_t i = 0; i < COUNT_OF(strings); i++)
        if (span_eq_text(name, strings[i]))
            return json_is(v, JSON_STRING) ? NULL : "must be a string";
    if (span_eq_text(name, "input"))
        return json_is(v, JSON_OBJECT) ? NULL : "must be a JSON object";
    if (span_eq_text(name, "priority") || span_eq_text(name, "max_attempts"))
        return json_integer(v, &n) && n == (int32_t)n ? NULL : "must be an integer of at most 1000";
    if (span_eq_text(name, "expire_ms") || span_eq_text(name, "jitter_ms"))
        return json_integer(v, &n) && n == (int32_t)n ? NULL
                                                      : "must be an integer of at most 604800000";
    return "is not a field of a schedule";
}

static struct db_int32 optional_integer(const struct json_value *v)
{
    return (struct db_int32){(int32_t)json_number(v), !json_is(v, JSON_NUMBER)};
}

struct admin_reply admin_schedule_set(struct admin *a, struct span tenant, struct span name,
                                      const struct json_value *spec, const char *by)
{
    if (json_kind(json_get(spec, "cron")) == JSON_NULL ||
        json_kind(json_get(spec, "handler")) == JSON_NULL)
        return admin_fail(a, OUTCOME_INVALID, NULL, "a schedule needs cron and handler");
    for (struct json_iter it = json_iter(spec); json_next(&it);) {
        const char *error = json_is(it.value, JSON_NULL) ? NULL : field_error(it.key, it.value);
        if (error != NULL)
            return admin_fail(a, OUTCOME_INVALID, NULL, "%.*s %s", SPAN_ARG(it.key), error);
    }
    struct schedule_in in = request_for(tenant, name, by);
    in.cron = json_text(json_get(spec, "cron"));
    in.handler = json_text(json_get(spec, "handler"));
    in.time_zone = json_text(json_get(spec, "time_zone"));
    in.missed = json_text(json_get(spec, "missed"));
    in.overlap = json_text(json_get(spec, "overlap"));
    in.priority = optional_integer(json_get(spec, "priority"));
    in.max_attempts = optional_integer(json_get(spec, "max_attempts"));
    in.expire_ms = optional_integer(json_get(spec, "expire_ms"));
    in.jitter_ms = optional_integer(json_get(spec, "jitter_ms"));

    const struct json_value *given = json_get(spec, "input");
    struct span input = json_is(given, JSON_OBJECT) ? json_write(given, a->arena) : SPAN_LIT("{}");
    const struct config_handler *handler =
        config_handler(a->cfg, arena_dup_text(a->arena, in.handler));
    struct plan_fault fault;
    if (handler != NULL && handler->kind == HANDLER_PLAN && !config_is_call_handler(handler) &&
        !plan_check(input, NULL, a->arena, &fault))
        return admin_fail(a, OUTCOME_INVALID, NULL, "input%.*s: %.*s", SPAN_ARG(fault.place),
                          SPAN_ARG(fault.what));
    if (!admin_may_start(a, in.tenant, in.handler, given))
        return a->failure;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    const char *place =
        arena_printf(a->arena, "schedule/%.*s/%.*s", SPAN_ARG(in.tenant), SPAN_ARG(name));
    in.input.text = seal_value(seal, input, span_of(place), a->arena);
    return change(a, &call_schedule_set, &in);
}

struct admin_reply admin_schedule_control(struct admin *a, struct span tenant, struct span name,
                                          const char *action, const char *by)
{
    struct schedule_in in = request_for(tenant, name, by);
    in.action = span_of(action);
    return change(a, &call_schedule_control, &in);
}

struct admin_reply admin_schedule_list(struct admin *a, struct span tenant)
{
    struct schedule_in in = {.tenant = tenant};
    struct schedule_row *rows = NULL;
    size_t n = 0;
    if (!admin_call(a, &call_schedule_list, &in, NULL, a->arena, (void *)&rows, &n))
        return a->failure;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *o = json_new_object(b);
    struct json_node *list = json_new_array(b);
    for (size_t i = 0; i < n; i++)
        json_push(b, list, schedule_node(a, b, &rows[i]));
    json_put_node(b, o, "schedules", list);
    return admin_reply(OUTCOME_OK, b, o, SPAN_NULL);
}
