// Selects waiting calls for one decision, adds up their amounts, and decides them for the API.
#include "admin/approval.h"

#include <stdlib.h>

#include "admin/actions.h"
#include "admin/admin_int.h"
#include "admin/value.h"

enum { PAGE = 1000 };

static void add_to_total(struct approval_selection *s, const struct json_value *call)
{
    const struct json_value *amount = json_get(call, "amount");
    if (amount == NULL)
        return;
    struct span tool = value_text(call, "tool_name");
    struct approval_total *total = s->totals;
    while (total < s->totals + s->n_totals && !span_eq(total->tool, tool))
        total++;
    if (total == s->totals + s->n_totals)
        s->totals[s->n_totals++] = (struct approval_total){.tool = arena_dup(s->arena, tool)};
    total->calls++;
    total->amount += json_number(amount);
    total->without_amount += !json_is(amount, JSON_NUMBER);
}

// Such a call is probably a duplicate, so it needs a decision of its own.
static bool repeats_request(const struct json_value *earlier_effects)
{
    for (struct json_iter it = json_iter(earlier_effects); json_next(&it);)
        if (json_bool(json_get(it.value, "same_request")))
            return true;
    return false;
}

struct approval_selection *admin_selection_new(size_t limit, struct arena *arena)
{
    struct approval_selection *s = arena_array(arena, 1, sizeof *s);
    *s = (struct approval_selection){.arena = arena,
                                     .limit = limit,
                                     .calls = arena_array(arena, limit + 1, sizeof *s->calls),
                                     .totals = arena_array(arena, limit + 1, sizeof *s->totals)};
    return s;
}

void admin_selection_add(struct approval_selection *s, const struct json_value *call, bool anyway)
{
    CHECK(s->n < s->limit);
    const struct json_value *earlier = json_get(call, "earlier_effects");
    anyway &= !repeats_request(earlier);
    s->calls[s->n++] =
        (struct selected_call){.operation = arena_dup(s->arena, value_text(call, "operation_id")),
                               .digest = arena_dup(s->arena, value_text(call, "request_digest")),
                               .anyway = anyway};
    s->held += json_is(earlier, JSON_ARRAY) && !anyway;
    add_to_total(s, call);
}

const char *admin_selection_code(const struct approval_selection *s)
{
    struct text names CLEANUP(text_free) = TEXT_EMPTY;
    for (const struct selected_call *c = s->calls; c < s->calls + s->n; c++)
        text_addf(&names, "%.*s %.*s\n", SPAN_ARG(c->operation), SPAN_ARG(c->digest));
    return arena_printf(s->arena, "%zu-%s", s->n,
                        admin_preview_code(text_span(&names), s->arena).p);
}

static struct json_node *describe(struct json_builder *b, const struct approval_selection *s)
{
    struct json_node *result = json_new_object(b), *totals = json_new_array(b);
    for (const struct approval_total *t = s->totals; t < s->totals + s->n_totals; t++) {
        struct json_node *total = json_new_object(b);
        // Fifteen digits leave out the rounding errors of decimal fractions.
        double amount = strtod(arena_printf(s->arena, "%.15Lg", t->amount), NULL);
        json_put_text(b, total, "tool", t->tool);
        json_put_node(b, total, "amount", json_new_number(b, amount));
        json_put_integer(b, total, "calls", (int64_t)t->calls);
        json_put_integer(b, total, "without_amount", (int64_t)t->without_amount);
        json_push(b, totals, total);
    }
    json_put_integer(b, result, "matched", (int64_t)s->n);
    json_put_integer(b, result, "held", (int64_t)s->held);
    json_put_node(b, result, "totals", totals);
    json_put_text(b, result, "expect", span_of(admin_selection_code(s)));
    return result;
}

// Each call is a transaction of its own. False: see a->failure.
static bool decide(struct admin *a, enum approval_decision decision,
                   const struct approval_selection *s, struct json_builder *b,
                   struct json_node *result)
{
    struct json_node *refusals = json_new_array(b);
    for (const struct selected_call *c = s->calls; c < s->calls + s->n; c++) {
        struct admin_reply reply =
            admin_decide_approval(a, decision, c->operation,
                                  value_with_text(a->arena, NULL, "request_digest", c->digest));
        if (reply.error != NULL && outcome_class(reply.outcome) != CLASS_REFUSED) {
            admin_fail(a, reply.outcome, reply.fix, "stopped after deciding %lld of %zu calls: %s",
                       (long long)a->audit.applied, s->n, reply.error);
            return false;
        }
        if (reply.outcome == OUTCOME_OK) {
            a->audit.applied++;
            continue;
        }
        a->audit.refused++;
        struct json_node *refusal = json_new_object(b);
        json_put_text(b, refusal, "operation_id", c->operation);
        json_put_text(
            b, refusal, "detail",
            span_of(reply.error != NULL ? reply.error : value_text(reply.value, "detail").p));
        json_push(b, refusals, refusal);
    }
    json_put_integer(b, result, "applied", a->audit.applied);
    json_put_node(b, result, "refusals", refusals);
    return true;
}

struct admin_reply admin_bulk_decide(struct admin *a, enum approval_decision decision,
                                     const struct json_value *request)
{
    bool dry_run = json_bool(json_get(request, "dry_run"));
    struct span expected = value_text(request, "expect");
    size_t limit = dry_run                  ? PAGE
                   : span_is_null(expected) ? SIZE_MAX
                                            : strtoul(expected.p, NULL, 10);
    if (limit > PAGE)
        return admin_fail(a, OUTCOME_INVALID, NULL,
                          "review the requests with dry_run, then pass the expect that it returns");
    struct admin_reply page =
        admin_approvals(a, value_with_integer(a->arena, json_get(request, "filter"), "limit",
                                              limit > 0 ? (int64_t)limit : 1));
    if (page.error != NULL)
        return page;
    const struct json_value *items = json_get(page.value, "items");
    struct approval_selection *s = admin_selection_new(limit, a->arena);
    for (struct json_iter it = json_iter(items); s->n < limit && json_next(&it);)
        admin_selection_add(s, it.value, false);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = describe(b, s);
    json_put_bool(b, result, "more",
                  json_count(items) > s->n || !span_is_null(value_text(page.value, "next_cursor")));
    if (dry_run)
        json_put_copy(b, result, "items", items);
    else if (!span_eq_text(expected, admin_selection_code(s)))
        return admin_fail(a, OUTCOME_STALE, "repeat the dry run",
                          "other calls wait than in the dry run; nothing was done");
    else if (!decide(a, decision, s, b, result))
        return a->failure;
    return admin_value_reply(a, OUTCOME_OK, json_seal(b, result));
}
