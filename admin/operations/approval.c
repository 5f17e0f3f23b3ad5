#include "admin/approval.h"

#include "admin/repair_int.h"
#include "fence/calls/approvals.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

// A copy of a call or earlier effect, with its request decrypted and masked.
static struct json_node *visible_call(struct admin *a, struct json_builder *b,
                                      const struct json_value *call)
{
    struct json_node *item = json_new_copy(b, call);
    struct span stored = value_text(call, "request"), handler = value_text(call, "handler");
    if (span_is_null(stored))
        return item;
    struct json_builder *own = json_builder_new(a->arena);
    const struct json_value *request = json_seal(own, admin_shown_request(a, own, call, stored));
    if (!span_is_null(handler))
        request = mask_run_value(a->cfg, handler, request, a->arena);
    json_set(b, item, SPAN_LIT("request"), json_new_copy(b, request));
    return item;
}

struct admin_reply admin_approvals(struct admin *a, const struct json_value *query)
{
    struct admin_reply page = admin_query(a, &query_approvals, query);
    if (page.error != NULL)
        return page;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *items = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);) {
        struct json_node *item = visible_call(a, b, it.value), *effects = json_new_array(b);
        const struct json_value *earlier = json_get(it.value, "earlier_effects");
        for (struct json_iter effect = json_iter(earlier); json_next(&effect);)
            json_push(b, effects, visible_call(a, b, effect.value));
        if (json_is(earlier, JSON_ARRAY))
            json_set(b, item, SPAN_LIT("earlier_effects"), effects);
        json_push(b, items, item);
    }
    return admin_value_reply(a, OUTCOME_OK,
                             value_with(a->arena, page.value, "items", json_seal(b, items)));
}

// The result of a denied call, encrypted like any other result.
static const struct json_value *denial(struct admin *a, struct span operation)
{
    const struct json_value *result =
        value_with_text(a->arena, NULL, "reason", SPAN_LIT("approval_denied"));
    result = value_with_text(a->arena, result, "detail", span_of(a->actor.reason));
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct span stored = seal_value(seal, json_write(result, a->arena),
                                    seal_operation_place(operation, "result", a->arena), a->arena);
    struct json_error problem;
    return json_parse(stored, NULL, a->arena, &result, &problem) ? result : NULL;
}

struct admin_reply admin_decide_approval(struct admin *a, enum approval_decision decision,
                                         struct span operation, const struct json_value *request)
{
    static const char *const names[][2] = {
        [DECIDE_APPROVE] = {"approveOperation", "approved"},
        [DECIDE_DENY] = {"denyOperation", "denied"},
        [DECIDE_ADOPT] = {"adoptOperation", "adopted"},
        [DECIDE_UNDO] = {"undoEarlierEffect", "undo"},
    };
    static const char *const options[] = {"from", "anyway", "leave_earlier"};
    struct span digest = value_text(request, "request_digest");
    const struct json_value *query = NULL;
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (json_get(request, options[i]) != NULL)
            query = value_with(a->arena, query, options[i], json_get(request, options[i]));
    const struct json_value *target = value_with_text(a->arena, query, "operation_id", operation);
    target = value_with_text(a->arena, target, "request_digest", digest);
    if (!admin_audit_begin(a, a->actor, names[decision][0], target))
        return a->failure;
    query = value_with_text(a->arena, query, "operation", operation);
    query = value_with_text(a->arena, query, "digest", digest);
    query = value_with_text(a->arena, query, "decision", span_of(names[decision][1]));
    query = value_with_text(a->arena, query, "by", span_of(a->actor.by));
    query = value_with_text(a->arena, query, "reason", span_of(a->actor.reason));
    if (decision == DECIDE_DENY)
        query = value_with(a->arena, query, "result", denial(a, value_utf8(a->arena, operation)));
    return admin_audit_end(a, admin_act(a, &decide_approval, query));
}

struct admin_reply admin_lift_approval(struct admin *a, struct span tool)
{
    if (!admin_audit_begin(a, a->actor, "liftApproval",
                           value_with_text(a->arena, NULL, "name", tool)))
        return a->failure;
    return admin_audit_end(
        a, admin_act(a, &lift_approval, value_with_text(a->arena, NULL, "tool", tool)));
}
