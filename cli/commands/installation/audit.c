// holdfast audit: the log of operator actions.
#include "admin/queries.h"
#include "cli/commands.h"
#include "cli/commands/pager.h"

static void print_action(const struct invocation *inv, const struct json_value *entry, long index)
{
    (void)inv;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const char *outcome = field_text(entry, "outcome");
    if (index == 0)
        printf("%-19s  %-18s  %-12s  %-12s  %-16s  TARGET AND REASON\n", "TIME (UTC)", "ACTION",
               "OUTCOME", "BY", "LOGIN");
    printf("%.19s  %-18s  %-12s  %-12s  %-16s  %s", field_text(entry, "at"),
           field_text(entry, "action"), *outcome != '\0' ? outcome : "-",
           field_line(entry, "by", arena), field_text(entry, "login"),
           json_write(json_get(entry, "target"), arena).p);
    if (*field_text(entry, "reason") != '\0')
        printf("  %s", field_line(entry, "reason", arena));
    putchar('\n');
}

int command_audit(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return pager_list(inv, &a, admin_actions, NULL, print_action, "the audit log is empty");
}
