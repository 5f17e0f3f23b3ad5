#include "admin/query_int.h"

static struct admin_reply set_paused(struct admin *a, struct admin_actor who, bool is_tool,
                                     struct span name, bool paused)
{
    const struct pause_in in = {name, paused, span_of(who.by), span_of(who.reason)};
    struct pause_row *row;
    if (!admin_call(a, is_tool ? &pause_tool : &pause_handler, &in, NULL, a->arena, &row, NULL))
        return a->failure;
    if (row->outcome == OUTCOME_MISSING)
        return admin_fail(a, row->outcome, "use a name that holdfast status lists",
                          "no pod has declared a %s \"%.*s\"", is_tool ? "tool" : "handler",
                          SPAN_ARG(name));
    return admin_value_reply(
        a, row->outcome,
        value_with_text(a->arena, NULL, "outcome", span_of(outcome_word(row->outcome))));
}

struct admin_reply admin_pause(struct admin *a, struct admin_actor who, bool is_tool,
                               struct span name, bool paused)
{
    const char *action =
        arena_printf(a->arena, "%s%s", paused ? "pause" : "resume", is_tool ? "Tool" : "Handler");
    if (!admin_audit_begin(a, who, action, value_with_text(a->arena, NULL, "name", name)))
        return a->failure;
    return admin_audit_end(a, set_paused(a, who, is_tool, name, paused));
}
