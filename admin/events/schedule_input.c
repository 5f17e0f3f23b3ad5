// The requests that need a schedule's input, which only a holder of the keys can decrypt.
#include "admin/schedule.h"

#include "admin/query_int.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

enum {
    MAX_INPUT_BYTES = 64 << 20
}; // of a backfill's firings, because the arena keeps their copies

// False: *ret is the reason. It is the null span if `inputs` lacks the schedule.
static bool open_input(struct admin *a, const struct seal *seal, const struct json_value *inputs,
                       struct span tenant, struct span name, struct span *ret)
{
    const char *key = arena_printf(a->arena, "%.*s/%.*s", SPAN_ARG(tenant), SPAN_ARG(name));
    struct span plain, stored = value_text(inputs, key);
    *ret = SPAN_NULL;
    if (span_is_null(stored) ||
        seal_open(seal, stored, span_of(arena_printf(a->arena, "schedule/%s", key)), a->arena,
                  &plain, ret) != SEAL_OPENED)
        return false;
    *ret = plain;
    return true;
}

struct admin_reply admin_schedules(struct admin *a, struct span tenant)
{
    struct admin_reply list = admin_schedule_list(a, tenant);
    if (list.error != NULL)
        return list;
    struct admin_reply inputs =
        admin_query(a, &query_schedule_inputs, value_with_text(a->arena, NULL, "tenant", tenant));
    if (inputs.error != NULL)
        return inputs;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *reply = json_new_object(b), *schedules = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(list.value, "schedules")); json_next(&it);) {
        struct json_node *schedule = json_new_copy(b, it.value);
        struct span text;
        const struct json_value *input;
        struct json_error problem;
        if (open_input(a, seal, inputs.value, value_text(it.value, "tenant_id"),
                       value_text(it.value, "name"), &text) &&
            json_parse(text, NULL, a->arena, &input, &problem))
            json_put_copy(b, schedule, "input",
                          mask_run_value(a->cfg, value_text(it.value, "handler"), input, a->arena));
        else
            json_put_text(b, schedule, "input",
                          span_is_null(text) ? text
                                             : SPAN_LIT("not shown: it cannot be decrypted"));
        json_push(b, schedules, schedule);
    }
    json_put_node(b, reply, "schedules", schedules);
    return admin_reply(OUTCOME_OK, b, reply, SPAN_NULL);
}

// The input is the reply's note.
static struct admin_reply read_input(struct admin *a, const struct seal *seal,
                                     const struct json_value *query)
{
    struct span tenant = value_text(query, "tenant"), name = value_text(query, "name"), input;
    struct admin_reply reply = admin_query(a, &query_schedule_inputs, query);
    if (reply.error != NULL)
        return reply;
    if (!open_input(a, seal, reply.value, tenant, name, &input))
        return span_is_null(input)
                   ? admin_fail(a, OUTCOME_MISSING, NULL, "tenant %s has no schedule \"%s\"",
                                tenant.p, name.p)
                   : admin_fail(a, OUTCOME_INVALID,
                                "add the pods' [key.NAME] section to this configuration", "%.*s",
                                SPAN_ARG(input));
    return (struct admin_reply){.note = input};
}

static struct admin_reply fire(struct admin *a, const struct json_value *query)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct admin_reply reply = read_input(a, seal, query);
    if (reply.error != NULL)
        return reply;
    char text[UUID_TEXT_SIZE];
    struct uuid run = uuid_v7();
    query = value_with_text(a->arena, query, "run", span_of(uuid_format(run, text)));
    struct span input =
        seal_value(seal, reply.note, seal_run_place(run, "input", a->arena), a->arena);
    reply = admin_query(a, &run_schedule, value_with_text(a->arena, query, "input", input));
    if (reply.error == NULL &&
        !outcome_from_word(value_text(reply.value, "outcome"), &reply.outcome))
        reply.outcome = OUTCOME_CHECK_FAILED;
    return reply;
}

struct admin_reply admin_schedule_run(struct admin *a, struct span tenant, struct span name,
                                      struct span request_id)
{
    const struct json_value *query =
        value_with_text(a->arena, value_with_text(a->arena, NULL, "name", name), "tenant",
                        span_is_null(tenant) ? SPAN_LIT("default") : tenant);
    if (!admin_audit_begin(a, a->actor, "runSchedule", query))
        return a->failure;
    query = value_with_text(a->arena, query, "request_id", request_id);
    query = value_with_text(a->arena, query, "by", span_of(a->actor.by));
    return admin_audit_end(a, fire(a, query));
}

static struct admin_reply query_backfill(struct admin *a, const struct db_call *call,
                                         const struct json_value *query)
{
    struct admin_reply reply = admin_query(a, call, query);
    struct span refusal = value_text(reply.value, "detail");
    return reply.error != NULL || span_is_null(refusal)
               ? reply
               : admin_fail(a, OUTCOME_INVALID, NULL, "%s", refusal.p);
}

static struct admin_reply preview_backfill(struct admin *a, const struct json_value *firings)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *reply = json_new_object(b), *times = json_new_array(b);
    int64_t skipped = 0;
    for (struct json_iter it = json_iter(firings); json_next(&it);) {
        if (json_bool(json_get(it.value, "fired")))
            skipped++;
        else
            json_push(b, times, json_new_copy(b, json_get(it.value, "at")));
    }
    json_put_bool(b, reply, "dry_run", true);
    json_put_integer(b, reply, "created", (int64_t)json_count(firings) - skipped);
    json_put_integer(b, reply, "skipped", skipped);
    json_put_node(b, reply, "times", times);
    return admin_reply(OUTCOME_OK, b, reply, SPAN_NULL);
}

// The plan for missed times also says how many it has left out.
static struct admin_reply with_remaining(struct admin *a, struct admin_reply reply,
                                         const struct json_value *plan)
{
    const struct json_value *remaining = json_get(plan, "remaining");
    return remaining == NULL
               ? reply
               : admin_value_reply(a, reply.outcome,
                                   value_with(a->arena, reply.value, "remaining", remaining));
}

static struct admin_reply backfill(struct admin *a, const struct db_call *call,
                                   const struct json_value *query)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct admin_reply input = read_input(a, seal, query);
    query = value_with_integer(a->arena, query, "limit",
                               (int64_t)(MAX_INPUT_BYTES / (input.note.n + 1)));
    struct admin_reply plan = input.error != NULL ? input : query_backfill(a, call, query);
    if (plan.error != NULL)
        return plan;
    const struct json_value *firings = json_get(plan.value, "firings");
    if (json_count(firings) * input.note.n > MAX_INPUT_BYTES)
        return admin_fail(a, OUTCOME_INVALID, "backfill the period in parts",
                          "the inputs exceed 64 MiB together");
    if (json_bool(json_get(query, "dry_run")))
        return with_remaining(a, preview_backfill(a, firings), plan.value);
    int64_t created = 0;
    for (struct json_iter it = json_iter(firings); json_next(&it);) {
        struct uuid run;
        CHECK(uuid_parse(value_text(it.value, "run"), &run));
        struct span sealed =
            seal_value(seal, input.note, seal_run_place(run, "input", a->arena), a->arena);
        const struct json_value *one = value_with(a->arena, query, "at", json_get(it.value, "at"));
        one = value_with(a->arena, one, "run", json_get(it.value, "run"));
        struct admin_reply fired =
            query_backfill(a, call, value_with_text(a->arena, one, "input", sealed));
        if (fired.error != NULL)
            return fired;
        created += json_bool(json_get(fired.value, "created"));
    }
    const struct json_value *counts = value_with_integer(a->arena, NULL, "created", created);
    counts =
        value_with_integer(a->arena, counts, "skipped", (int64_t)json_count(firings) - created);
    return with_remaining(a, admin_value_reply(a, OUTCOME_OK, counts), plan.value);
}

struct admin_reply admin_schedule_backfill(struct admin *a, const struct json_value *query)
{
    if (span_is_null(value_text(query, "tenant")))
        query = value_with_text(a->arena, query, "tenant", SPAN_LIT("default"));
    if (!admin_resolve_times(a, &query))
        return a->failure;
    if (json_bool(json_get(query, "dry_run")))
        return backfill(a, &backfill_schedule, query);
    if (!admin_audit_begin(a, a->actor, "backfillSchedule", query))
        return a->failure;
    return admin_audit_end(a, backfill(a, &backfill_schedule, query));
}

// Needs no input, so it also works without the key of an encrypted one.
static struct admin_reply dismiss_missed(struct admin *a, const struct json_value *query)
{
    struct admin_reply reply =
        admin_query(a, &decide_missed_times, value_with_true(a->arena, query, "dismiss"));
    if (reply.error != NULL || json_get(reply.value, "dismissed") != NULL)
        return reply;
    return admin_fail(a, OUTCOME_MISSING, NULL, "tenant %s has no schedule \"%s\"",
                      value_text(query, "tenant").p, value_text(query, "name").p);
}

struct admin_reply admin_schedule_missed(struct admin *a, struct span tenant, struct span name,
                                         enum missed_action action)
{
    const struct json_value *query =
        value_with_text(a->arena, value_with_text(a->arena, NULL, "name", name), "tenant",
                        span_is_null(tenant) ? SPAN_LIT("default") : tenant);
    if (action == MISSED_TIMES_LIST)
        return backfill(a, &decide_missed_times, value_with_true(a->arena, query, "dry_run"));
    bool fires = action == MISSED_TIMES_FIRE;
    if (!admin_audit_begin(a, a->actor, fires ? "fireMissedTimes" : "dismissMissedTimes", query))
        return a->failure;
    return admin_audit_end(a, fires ? backfill(a, &decide_missed_times, query)
                                    : dismiss_missed(a, query));
}
