// The log of operator actions.
#include "admin/query_int.h"

#include "schemas/codec/canon.h"
#include "schemas/protect/seal_text.h"

const struct json_value *admin_audit_target(struct admin *a, const struct json_value *target,
                                            const struct json_value *request)
{
    static const char *const identifiers[] = {
        "task_id", "run_id", "tenant_id",      "name", "filter", "verdict",
        "tool",    "from",   "request_digest", "key",  "key_id", "key_sha256"};
    for (struct json_iter it = json_iter(request); json_next(&it);) {
        bool logged = json_bool(it.value) && !span_eq_text(it.key, "payload") &&
                      !span_eq_text(it.key, "result") && !span_eq_text(it.key, "request");
        for (size_t i = 0; i < COUNT_OF(identifiers); i++)
            logged |= span_eq_text(it.key, identifiers[i]);
        if (logged)
            target = value_with(a->arena, target, it.key.p, it.value);
    }
    return target;
}

// A key is part of an input, and the log is neither encrypted nor erased.
static const struct json_value *with_key_digest(struct arena *arena,
                                                const struct json_value *object)
{
    struct span key = value_text(object, "key");
    return span_is_null(key) ? object
                             : value_with_text(arena, object, "key", digest_span(key, arena));
}

bool admin_audit_begin(struct admin *a, struct admin_actor who, const char *action,
                       const struct json_value *target)
{
    if (a->audit.depth > 0) {
        a->audit.depth++;
        return true;
    }
    a->audit = (struct admin_audit){0};
    struct json_builder *b = json_builder_new(a->arena);
    if (span_eq_text(value_text(target, "verdict"), "failed_final")) // the API's word for it
        target = value_with_text(a->arena, target, "verdict", SPAN_LIT("failed"));
    target = with_key_digest(a->arena, target);
    if (json_get(target, "filter") != NULL)
        target = value_with(a->arena, target, "filter",
                            with_key_digest(a->arena, json_get(target, "filter")));
    const struct json_value *entry = value_with(
        a->arena, NULL, "target", target != NULL ? target : json_seal(b, json_new_object(b)));
    entry = value_with_text(a->arena, entry, "id", span_of(uuid_format(uuid_v7(), a->audit.id)));
    entry = value_with_text(a->arena, entry, "action", span_of(action));
    entry = value_with_text(a->arena, entry, "by", span_of(who.by != NULL ? who.by : "unknown"));
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    entry = value_with_text(a->arena, entry, "reason",
                            seal_reason(seal, span_of(who.reason), a->arena));
    a->audit.depth = admin_query(a, &record_action, entry).error == NULL;
    return a->audit.depth > 0;
}

static const char *logged_outcome(const struct admin_audit *audit, struct admin_reply reply)
{
    if (audit->applied > 0 && (audit->refused > 0 || reply.error != NULL))
        return "partial";
    return audit->refused > 0 && reply.error == NULL ? "refused" : outcome_word(reply.outcome);
}

struct admin_reply admin_audit_end(struct admin *a, struct admin_reply reply)
{
    if (--a->audit.depth > 0)
        return reply;
    const struct json_value *entry = value_with_text(a->arena, NULL, "id", span_of(a->audit.id));
    entry = value_with_text(a->arena, entry, "outcome", span_of(logged_outcome(&a->audit, reply)));
    if (a->audit.applied + a->audit.refused > 0) {
        const struct json_value *counts =
            value_with_integer(a->arena, NULL, "applied", a->audit.applied);
        entry = value_with(a->arena, entry, "counts",
                           value_with_integer(a->arena, counts, "refused", a->audit.refused));
    }
    if (a->audit.details != NULL)
        entry = value_with(a->arena, entry, "details", a->audit.details);
    // The action has happened, so a failure here must not replace its reply. The entry keeps a
    // null outcome.
    struct admin_reply failure = a->failure;
    admin_query(a, &record_action, entry);
    a->failure = failure;
    return reply;
}

struct admin_reply admin_actions(struct admin *a, const struct json_value *query)
{
    return admin_query(a, &query_actions, query);
}
