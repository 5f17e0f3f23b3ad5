// holdfast handler|tool pause|resume.
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/session.h"

static int set_paused(struct invocation *inv, const char *action, bool is_tool, bool paused)
{
    struct admin a CLEANUP(admin_close) = {0};
    if ((paused && !session_has_reason(inv)) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct span name = span_of(invocation_argument(inv, 0));
    if (!admin_audit_begin(&a, session_actor(inv), action,
                           value_with_text(a.arena, NULL, "name", name)))
        return session_finish(inv, a.failure, NULL);
    struct admin_reply reply =
        admin_audit_end(&a, admin_pause(&a, session_actor(inv), is_tool, name, paused));
    if (reply.error == NULL && !invocation_flag(inv, "json"))
        printf("%s %s\n", name.p, paused ? "paused; work in progress will finish" : "resumed");
    return session_finish(inv, reply, NULL);
}

int command_handler_pause(struct invocation *inv)
{
    return set_paused(inv, "pauseHandler", false, true);
}

int command_handler_resume(struct invocation *inv)
{
    return set_paused(inv, "resumeHandler", false, false);
}

int command_tool_pause(struct invocation *inv)
{
    return set_paused(inv, "pauseTool", true, true);
}

int command_tool_resume(struct invocation *inv)
{
    return set_paused(inv, "resumeTool", true, false);
}
