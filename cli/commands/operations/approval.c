// holdfast approval list|approve|adopt|undo|deny|lift, and bulk approve|deny
#include "admin/approval.h"

#include <stdlib.h>

#include "admin/actions.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/pager.h"
#include "cli/terminal.h"

enum { BULK_MAX = 10000 };

static void print_choice(const char *meaning, const char *verb, const char *options,
                         const struct json_value *call, struct arena *arena)
{
    printf("    %s:\n      holdfast approval %s %s%s --digest %s --reason ...\n", meaning, verb,
           field_line(call, "operation_id", arena), options,
           field_line(call, "request_digest", arena));
}

// Returns whether the effect can be left; otherwise it is being undone.
static bool print_earlier_effect(const struct json_value *effect, const struct json_value *call,
                                 struct arena *arena)
{
    const char *id = field_line(effect, "operation_id", arena),
               *from = arena_printf(arena, " --from %s", id);
    const struct json_value *choices = json_get(effect, "choices");
    bool is_child = *field_text(effect, "handler") != '\0';
    printf("  held for  %s (%s request)\n    %-7s %s\n", id,
           json_bool(json_get(effect, "same_request")) ? "the same" : "another",
           is_child ? "child" : "tool",
           field_line(effect, is_child ? "handler" : "tool_name", arena));
    if (json_get(effect, "request") != NULL)
        printf("    request %s\n", json_write(json_get(effect, "request"), arena).p);
    for (struct json_iter it = json_iter(choices); json_next(&it);)
        if (span_eq_text(json_text(it.value), "reuse"))
            print_choice("If it has done the work of this call, reuse its result", "adopt", from,
                         call, arena);
        else if (span_eq_text(json_text(it.value), "undo"))
            print_choice("If it must not stay, undo it; the call is sent afterwards", "undo", from,
                         call, arena);
    if (json_count(choices) == 0)
        puts("    It is being undone. If that has failed, use holdfast op undone.");
    return json_count(choices) > 0;
}

static void print_hold(const struct json_value *call, struct arena *arena)
{
    bool can_send = true;
    for (struct json_iter it = json_iter(json_get(call, "earlier_effects")); json_next(&it);)
        can_send &= print_earlier_effect(it.value, call, arena);
    puts("  otherwise");
    if (can_send)
        print_choice("To leave all of the above, and send this and other new calls as well",
                     "approve", " --leave-earlier", call, arena);
    print_choice("To fail this call (if an effect above refunded earlier work, then retry --fresh)",
                 "deny", "", call, arena);
}

static void print_approval(const struct invocation *inv, const struct json_value *item, long index)
{
    (void)inv;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    printf("%s%s\n  tool      %s\n  task      %s, tenant %s\n  requested %.19s",
           index > 0 ? "\n" : "", field_line(item, "operation_id", arena),
           field_line(item, "tool_name", arena), field_line(item, "task_id", arena),
           field_text(item, "tenant_id"), field_text(item, "requested_at"));
    if (*field_text(item, "expires_at") != '\0')
        printf(", times out %.19s", field_text(item, "expires_at"));
    printf(" (UTC)\n  request   %s\n  digest    %s\n",
           json_write(json_get(item, "request"), arena).p,
           field_line(item, "request_digest", arena));
    if (*field_text(item, "budget_detail") != '\0')
        printf("  budget    %s\n", field_line(item, "budget_detail", arena));
    if (json_is(json_get(item, "amount"), JSON_NUMBER))
        printf("  amount    %s\n", json_write(json_get(item, "amount"), arena).p);
    if (*field_text(item, "handler") != '\0')
        printf("  child     %s\n", field_line(item, "handler", arena));
    if (json_is(json_get(item, "earlier_effects"), JSON_ARRAY))
        print_hold(item, arena);
    if (json_bool(json_get(item, "may_have_been_sent")))
        puts("  It may have been approved and sent before a failover; see holdfast op show.");
}

// NULL after a usage error.
static const struct json_value *read_filter(struct invocation *inv, struct arena *arena)
{
    static const char *const filters[] = {"tenant", "task", "tool", "key"};
    const struct json_value *filter = NULL;
    for (size_t i = 0; i < COUNT_OF(filters); i++) {
        if (!invocation_once(inv, filters[i]))
            return NULL;
        filter =
            value_with_text(arena, filter, filters[i], span_of(invocation_value(inv, filters[i])));
    }
    return filter;
}

int command_approval_list(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    terminal_show_invisible();
    const struct json_value *filter = read_filter(inv, a.arena);
    if (filter == NULL)
        return EXIT_CANNOT_RUN;
    return pager_list_oldest(inv, &a, admin_approvals, filter, print_approval,
                             "no call is waiting for approval");
}

static int finish(const struct invocation *inv, struct admin_reply reply, const char *if_done)
{
    if (reply.error == NULL && !invocation_flag(inv, "json")) {
        if (reply.outcome == OUTCOME_OK)
            puts(if_done);
        else
            printf("%s: %s\n", outcome_word(reply.outcome), field_text(reply.value, "detail"));
    }
    return session_finish(inv, reply, NULL);
}

static int decide(struct invocation *inv, enum approval_decision decision, const char *if_done)
{
    struct admin a CLEANUP(admin_close) = {0};
    bool names_effect = decision == DECIDE_ADOPT || decision == DECIDE_UNDO;
    if (names_effect && invocation_value(inv, "from") == NULL)
        return say_usage(
            inv,
            "--from is missing: pass the earlier operation that holdfast approval list printed");
    const char *digest = invocation_value(inv, "digest");
    if (digest == NULL)
        return say_usage(inv, "--digest is missing: pass the digest that holdfast approval list "
                              "printed with the request");
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct span operation = span_of(invocation_argument(inv, 0));
    const struct json_value *request =
        value_with_text(a.arena, NULL, "request_digest", span_of(digest));
    if (names_effect)
        request = value_with_text(a.arena, request, "from", span_of(invocation_value(inv, "from")));
    if (invocation_flag(inv, "anyway"))
        request = value_with_true(a.arena, request, "anyway");
    if (invocation_flag(inv, "leave-earlier"))
        request = value_with_true(a.arena, request, "leave_earlier");
    return finish(inv, admin_decide_approval(&a, decision, operation, request), if_done);
}

int command_approval_approve(struct invocation *inv)
{
    return decide(inv, DECIDE_APPROVE, "approved");
}

int command_approval_adopt(struct invocation *inv)
{
    return decide(inv, DECIDE_ADOPT, "adopted; the call is not sent");
}

int command_approval_undo(struct invocation *inv)
{
    return decide(inv, DECIDE_UNDO, "the earlier effect is being undone; the call waits for that");
}

int command_approval_deny(struct invocation *inv)
{
    return decide(inv, DECIDE_DENY, "denied; the call fails without being sent");
}

int command_approval_lift(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct admin_reply reply = admin_lift_approval(&a, span_of(invocation_argument(inv, 0)));
    const char *detail = field_text(reply.value, "detail");
    return finish(inv, reply,
                  *detail != '\0' ? detail
                                  : "new calls need no approval; those that already wait still do");
}

static void print_totals(const struct approval_selection *s)
{
    for (const struct approval_total *t = s->totals; t < s->totals + s->n_totals; t++) {
        (void)fprintf(stderr, "total for %.*s: %.15Lg in %zu calls", SPAN_ARG(t->tool), t->amount,
                      t->calls - t->without_amount);
        if (t->without_amount > 0)
            (void)fprintf(stderr, ", and %zu calls whose amount is unknown", t->without_amount);
        (void)fputc('\n', stderr);
    }
}

// Selects the oldest s->limit calls, and prints them in a dry run.
static struct admin_reply select_calls(const struct invocation *inv, struct admin *a,
                                       const struct json_value *filter,
                                       struct approval_selection *s)
{
    struct pager pager CLEANUP(pager_close) = pager_open(a);
    for (bool more = true; more && s->n < s->limit;) {
        struct admin_reply page =
            admin_approvals(&pager.admin, pager_query(&pager, filter, (long)(s->limit - s->n)));
        if (page.error != NULL)
            return (struct admin_reply){.outcome = page.outcome,
                                        .error = arena_dup_text(a->arena, span_of(page.error))};
        for (struct json_iter it = json_iter(json_get(page.value, "items"));
             s->n < s->limit && json_next(&it);) {
            if (invocation_flag(inv, "dry-run") && invocation_flag(inv, "json"))
                session_print_item(NULL, it.value, SPAN_NULL);
            else if (invocation_flag(inv, "dry-run"))
                print_approval(inv, it.value, (long)s->n);
            admin_selection_add(s, it.value, invocation_flag(inv, "anyway"));
        }
        more = pager_advance(&pager, page.value);
    }
    return (struct admin_reply){0};
}

// Each call is a transaction and an audit entry of its own.
static int decide_calls(const struct invocation *inv, const struct admin *a,
                        enum approval_decision decision, const struct approval_selection *s)
{
    struct pager pager CLEANUP(pager_close) = pager_open(a);
    struct arena *arena = pager.admin.arena;
    size_t done = 0;
    for (size_t i = 0; i < s->n; i++, arena_reset(arena)) {
        const struct json_value *request =
            value_with_text(arena, NULL, "request_digest", s->calls[i].digest);
        if (s->calls[i].anyway)
            request = value_with_true(arena, request, "anyway");
        struct admin_reply reply =
            admin_decide_approval(&pager.admin, decision, s->calls[i].operation, request);
        if (reply.error != NULL && outcome_class(reply.outcome) != CLASS_REFUSED) {
            say_error(NULL, "stopped after deciding %zu of %zu calls", done, s->n);
            return session_finish(inv, reply, NULL);
        }
        if (reply.outcome == OUTCOME_OK) {
            done++;
            continue;
        }
        const struct json_value *item =
            value_with_text(arena, NULL, "operation_id", s->calls[i].operation);
        const char *why = reply.error != NULL ? reply.error : field_text(reply.value, "detail");
        if (invocation_flag(inv, "anyway") && !s->calls[i].anyway)
            why = "an earlier effect has the same request; decide with holdfast approval";
        item = value_with_text(arena, item, "refused", span_of(why));
        if (invocation_flag(inv, "json"))
            session_print_item(NULL, item, SPAN_NULL);
        else
            printf("%s  refused: %s\n", field_line(item, "operation_id", arena),
                   field_line(item, "refused", arena));
    }
    (void)fflush(stdout);
    (void)fprintf(stderr, "%zu %s, %zu refused\n", done,
                  decision == DECIDE_DENY ? "denied" : "approved", s->n - done);
    return done == s->n ? EXIT_HOLDS : EXIT_HOLDS_NOT;
}

static int decide_in_bulk(struct invocation *inv, enum approval_decision decision)
{
    bool dry_run = invocation_flag(inv, "dry-run");
    const char *expected = invocation_value(inv, "expect");
    // The code starts with a count, so that calls which arrive after the dry run stay pending.
    size_t limit = dry_run ? BULK_MAX : expected != NULL ? strtoul(expected, NULL, 10) : SIZE_MAX;
    if (limit > BULK_MAX)
        return say_usage(inv,
                         "review the requests with --dry-run, then pass the --expect it prints");
    struct admin a CLEANUP(admin_close) = {0};
    if ((!dry_run && !session_has_reason(inv)) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    terminal_show_invisible();
    const struct json_value *filter = read_filter(inv, a.arena);
    if (filter == NULL)
        return EXIT_CANNOT_RUN;
    struct approval_selection *s = admin_selection_new(limit, a.arena);
    struct admin_reply reply = select_calls(inv, &a, filter, s);
    if (reply.error != NULL)
        return session_finish(inv, reply, NULL);
    if (dry_run) {
        (void)fflush(stdout);
        print_totals(s);
        if (decision == DECIDE_APPROVE && s->held > 0)
            (void)fprintf(stderr,
                          "warning: %zu of these calls are held and will be refused; decide each "
                          "with holdfast approval%s\n",
                          s->held, invocation_flag(inv, "anyway") ? "" : ", or see --anyway");
        (void)fprintf(stderr, "dry run: to decide %s %zu calls, add --expect %s\n",
                      s->n == BULK_MAX ? "the oldest" : "these", s->n, admin_selection_code(s));
        return EXIT_HOLDS;
    }
    if (span_eq_text(span_of(admin_selection_code(s)), expected))
        return decide_calls(inv, &a, decision, s);
    say_error("repeat the dry run", "other calls wait than in the dry run; nothing was done");
    return EXIT_HOLDS_NOT;
}

int command_bulk_approve(struct invocation *inv)
{
    if (invocation_flag(inv, "anyway") && span_of(invocation_value(inv, "tool")).n == 0)
        return say_usage(inv, "--anyway needs --tool, because a held call may repeat an effect");
    return decide_in_bulk(inv, DECIDE_APPROVE);
}

int command_bulk_deny(struct invocation *inv)
{
    return decide_in_bulk(inv, DECIDE_DENY);
}
