#include "admin/query_int.h"

static const struct {
    const struct db_call *call;
    const char *title, *missing, *fix;
} kinds[] = {
    [PAUSE_HANDLER] = {&pause_handler, "Handler", "no pod has declared a handler",
                       "use a name that holdfast status lists"},
    [PAUSE_TOOL] = {&pause_tool, "Tool", "no pod has declared a tool",
                    "use a name that holdfast status lists"},
    [PAUSE_TENANT] = {&pause_tenant, "Tenant", "no task belongs to a tenant",
                      "use a name that holdfast queues lists"},
};

static struct admin_reply set_paused(struct admin *a, struct admin_actor who, enum pausable kind,
                                     struct span name, bool paused)
{
    const struct pause_in in = {name, paused, span_of(who.by), span_of(who.reason)};
    struct pause_row *row;
    if (!admin_call(a, kinds[kind].call, &in, NULL, a->arena, &row, NULL))
        return a->failure;
    if (row->outcome == OUTCOME_MISSING)
        return admin_fail(a, row->outcome, kinds[kind].fix, "%s \"%.*s\"", kinds[kind].missing,
                          SPAN_ARG(name));
    return admin_value_reply(
        a, row->outcome,
        value_with_text(a->arena, NULL, "outcome", span_of(outcome_word(row->outcome))));
}

struct admin_reply admin_pause(struct admin *a, struct admin_actor who, enum pausable kind,
                               struct span name, bool paused)
{
    const char *action =
        arena_printf(a->arena, "%s%s", paused ? "pause" : "resume", kinds[kind].title);
    if (!admin_audit_begin(a, who, action, value_with_text(a->arena, NULL, "name", name)))
        return a->failure;
    return admin_audit_end(a, set_paused(a, who, kind, name, paused));
}
