// holdfast approval list|approve|adopt|deny|lift
#include "admin/approval.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/pager.h"
#include "cli/terminal.h"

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
    for (struct json_iter it = json_iter(json_get(item, "earlier_effects")); json_next(&it);)
        printf("  %-9s %s (%s request)\n", it.index == 0 ? "held for" : "",
               field_line(it.value, "operation_id", arena),
               json_bool(json_get(it.value, "same_request")) ? "the same" : "another");
    if (json_is(json_get(item, "earlier_effects"), JSON_ARRAY))
        puts("  It may repeat an effect of an earlier run: adopt --from that, approve --anyway, or "
             "deny.");
    if (json_bool(json_get(item, "may_have_been_sent")))
        puts("  It may have been approved and sent before a failover; see holdfast op show.");
}

int command_approval_list(struct invocation *inv)
{
    static const char *const filters[] = {"tenant", "task", "tool"};
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    terminal_show_invisible();
    const struct json_value *filter = NULL;
    for (size_t i = 0; i < COUNT_OF(filters); i++) {
        if (!invocation_once(inv, filters[i]))
            return EXIT_CANNOT_RUN;
        filter = value_with_text(a.arena, filter, filters[i],
                                 span_of(invocation_value(inv, filters[i])));
    }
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
    const char *digest = invocation_value(inv, "digest");
    if (digest == NULL)
        return say_usage(inv, "--digest is missing: pass the digest that holdfast approval list "
                              "printed with the request");
    if (!session_has_reason(inv) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct span operation = span_of(invocation_argument(inv, 0));
    const struct json_value *request =
        value_with_text(a.arena, NULL, "request_digest", span_of(digest));
    if (decision == DECIDE_ADOPT)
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
    if (invocation_value(inv, "from") == NULL)
        return say_usage(
            inv,
            "--from is missing: pass the earlier operation that holdfast approval list printed");
    return decide(inv, DECIDE_ADOPT, "adopted; the call is not sent");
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
    return finish(inv, admin_lift_approval(&a, span_of(invocation_argument(inv, 0))),
                  "new calls need no approval; those that already wait still do");
}
