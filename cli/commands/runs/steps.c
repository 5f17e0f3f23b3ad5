// holdfast steps: the recorded steps of an SDK run, with their whole values.
#include "admin/repair.h"
#include "cli/commands.h"
#include "cli/commands/runs/repair_text.h"
#include "cli/session.h"

static void print_steps(const struct admin_reply *r)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    const struct json_value *items = json_get(r->value, "items");
    text_addf(&t, "run %s%s\n", field_text(r->value, "run_id"),
              json_bool(json_get(r->value, "truncated")) ? ", only the latest steps (times in UTC)"
              : json_count(items) == 0 ? " has recorded no step, or the login is a viewer"
                                       : " (times in UTC)");
    steps_text(items, true, arena, &t);
    print_safely(stdout, text_span(&t).p);
}

int command_steps(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    a.any_server = true;
    struct span name = invocation_count(inv) > 1 ? span_of(invocation_argument(inv, 1)) : SPAN_NULL;
    return session_finish(inv,
                          admin_steps(&a, span_of(invocation_value(inv, "tenant")),
                                      invocation_argument(inv, 0), name),
                          print_steps);
}
