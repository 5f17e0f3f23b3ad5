// holdfast show: a task's or a run's story.
#include "admin/ledger.h"
#include "admin/queries.h"
#include "cli/commands.h"
#include "cli/commands/runs/story_text.h"
#include "cli/session.h"

enum { OPERATIONS_SHOWN = 20 };

int command_show(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    a.any_server = true;
    bool all = invocation_flag(inv, "all") || invocation_flag(inv, "json");
    struct admin_reply reply =
        admin_describe(&a, span_of(invocation_value(inv, "tenant")), invocation_argument(inv, 0),
                       invocation_flag(inv, "input"), all ? 0 : OPERATIONS_SHOWN);
    reply = admin_with_call_details(&a, reply, !invocation_flag(inv, "json"));
    if (reply.error != NULL || invocation_flag(inv, "json"))
        return session_finish(inv, reply, NULL);
    if (reply.value == NULL) {
        say_error("use --json", "the history cannot be shown: %.*s", SPAN_ARG(reply.note));
        return EXIT_CANNOT_RUN;
    }
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    story_text(reply.value, a.arena, &t);
    for (struct json_iter it = json_iter(json_get(reply.value, "outages")); json_next(&it);)
        text_addf(&t, "\nOUTAGE: %s\n", field_text(it.value, "message"));
    print_safely(stdout, text_span(&t).p);
    return EXIT_HOLDS;
}
