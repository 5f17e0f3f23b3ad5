// holdfast handler|tool|tenant pause|resume.
#include "cli/commands.h"
#include "cli/session.h"

static int set_paused(struct invocation *inv, enum pausable kind, bool paused)
{
    struct admin a CLEANUP(admin_close) = {0};
    if ((paused && !session_has_reason(inv)) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    struct span name = span_of(invocation_argument(inv, 0));
    struct admin_reply reply = admin_pause(&a, a.actor, kind, name, paused);
    if (reply.error == NULL && !invocation_flag(inv, "json"))
        printf("%s %s\n", name.p, paused ? "paused; work in progress will finish" : "resumed");
    return session_finish(inv, reply, NULL);
}

int command_handler_pause(struct invocation *inv)
{
    return set_paused(inv, PAUSE_HANDLER, true);
}

int command_handler_resume(struct invocation *inv)
{
    return set_paused(inv, PAUSE_HANDLER, false);
}

int command_tool_pause(struct invocation *inv)
{
    return set_paused(inv, PAUSE_TOOL, true);
}

int command_tool_resume(struct invocation *inv)
{
    return set_paused(inv, PAUSE_TOOL, false);
}

int command_tenant_pause(struct invocation *inv)
{
    return set_paused(inv, PAUSE_TENANT, true);
}

int command_tenant_resume(struct invocation *inv)
{
    return set_paused(inv, PAUSE_TENANT, false);
}
