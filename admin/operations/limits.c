// Sets, removes and lists overrides, and reads what is left of a limit.
#include "admin/limits.h"

#include <string.h>

#include "admin/repair_int.h"
#include "fence/calls/limits.h"
#include "schemas/codec/rfc3339.h"

static const int64_t LONGEST_OVERRIDE_MS = 3650LL * 86400000;

struct admin_reply admin_limits(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_limits, query);
}

struct admin_reply admin_overrides(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_overrides, query);
}

// The fields that name an override and its value. The audit log shows them all.
static const struct json_value *target_of(struct admin *a, const struct json_value *request)
{
    static const char *const fields[] = {"id",  "tool",  "handler", "tenant",
                                         "key", "total", "value",   "until"};
    const struct json_value *target = NULL;
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        const struct json_value *field = json_get(request, fields[i]);
        if (field != NULL && !json_is(field, JSON_NULL))
            target = value_with(a->arena, target, fields[i], field);
    }
    return target;
}

static struct admin_reply act(struct admin *a, const struct db_call *call,
                              const struct json_value *query)
{
    query = value_with_text(a->arena, query, "by", span_of(a->actor.by));
    query = value_with_text(a->arena, query, "reason", span_of(a->actor.reason));
    struct admin_reply reply = admin_act(a, call, query);
    if (reply.error == NULL && reply.outcome != OUTCOME_OK)
        return admin_fail(a, reply.outcome, NULL, "%s", value_text(reply.value, "detail").p);
    return reply;
}

// The override of a reply, for the audit log. Its reason is left out, because a target is not
// encrypted.
static const struct json_value *details_of(struct admin *a, struct admin_reply reply)
{
    static const char *const fields[] = {"id", "kind", "key_id", "value", "until", "set_by"};
    const struct json_value *override = json_get(reply.value, "override"), *details = NULL;
    if (override == NULL)
        return NULL;
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        details = value_with(a->arena, details, fields[i], json_get(override, fields[i]));
    bool of_handler = span_eq_text(value_text(override, "kind"), "key_concurrency");
    details =
        value_with(a->arena, details, of_handler ? "handler" : "tool", json_get(override, "name"));
    return value_with(a->arena, details, "tenant", json_get(override, "tenant_id"));
}

struct admin_reply admin_set_override(struct admin *a, const struct json_value *request)
{
    const struct json_value *target = target_of(a, request), *query = target;
    struct span until = value_text(target, "until");
    int64_t n = 0;
    char time[RFC3339_SIZE];
    if (span_is_null(until)) {
        // It lasts until it is removed.
    } else if (rfc3339_parse(until, &n) && n >= 0 && n <= RFC3339_MAX_US) {
        rfc3339_format(n, time);
        query = value_with_text(a->arena, query, "until", span_of(time));
    } else if (config_parse_duration(until.p, &n) && n <= LONGEST_OVERRIDE_MS &&
               until.p[strspn(until.p, "0123456789")] != '\0') {
        query = value_with_text(a->arena, query, "until", SPAN_NULL);
        query = value_with_integer(a->arena, query, "for_ms", n); // by the database's clock
    } else {
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "until must be an RFC 3339 time, or a duration of at most 3650d with a "
                          "unit, such as 2h");
    }
    if (json_bool(json_get(request, "dry_run")))
        return act(a, &set_override, value_with_true(a->arena, query, "dry_run"));
    if (!admin_audit_begin(a, a->actor, "setOverride", target))
        return a->failure;
    query = value_with_text(a->arena, query, "expect", value_text(request, "expect"));
    struct admin_reply reply = act(a, &set_override, query);
    const struct json_value *details = details_of(a, reply);
    details = value_with(a->arena, details, "replaced", json_get(reply.value, "replaced"));
    a->audit.details = value_with(a->arena, details, "warning", json_get(reply.value, "warning"));
    return admin_audit_end(a, reply);
}

struct admin_reply admin_remove_override(struct admin *a, const struct json_value *request)
{
    const struct json_value *target = target_of(a, request);
    if (json_get(target, "id") != NULL && json_count(target) > 1)
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "name an override either by its ID, or by its tool or handler");
    if (!admin_audit_begin(a, a->actor, "removeOverride", target))
        return a->failure;
    struct admin_reply reply =
        act(a, &remove_override,
            value_with_text(a->arena, target, "if_set_at", value_text(request, "if_set_at")));
    a->audit.details = details_of(a, reply);
    return admin_audit_end(a, reply);
}
