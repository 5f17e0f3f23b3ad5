// holdfast queues.
#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/pager.h"

enum { MAX_QUEUES = 500 };

static void print_queue(const struct invocation *inv, const struct json_value *q, long index)
{
    (void)inv;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    if (index == 0)
        printf("%8s  %-7s  %-20s  %-16s  %-20s  %-19s  OLDEST TASK\n", "WAITING", "KIND", "NAME",
               "TENANT", "KEY", "SINCE (UTC)");
    const char *key = span_eq_text(value_text(q, "waits_for"), "capacity")  ? "-"
                      : span_eq_text(value_text(q, "waits_for"), "mailbox") ? "(signals)"
                      : span_is_null(value_text(q, "key")) ? "(hidden)"
                                                           : field_line(q, "key", arena);
    printf("%8lld  %-7s  %-20s  %-16s  %-20s  %-19.19s  %s%s%s\n", field_integer(q, "waiting"),
           field_text(q, "kind"), field_line(q, "name", arena), field_text(q, "tenant_id"), key,
           field_text(q, "since"), field_line(q, "task_id", arena),
           json_bool(json_get(q, "stopped")) ? "  (stops the key; retry or skip it)" : "",
           json_bool(json_get(q, "tenant_paused")) ? "  (tenant paused)" : "");
    if (!span_is_null(value_text(q, "held_by"))) {
        printf("%10s", "");
        print_safely(stdout, field_line(q, "held_by", arena));
        putchar('\n');
    }
}

int command_queues(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    long limit = 0;
    if (!invocation_integer(inv, "limit", 1, MAX_QUEUES, &limit) ||
        !invocation_once(inv, "tenant") || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *filter =
        value_with_text(a.arena, NULL, "tenant", span_of(invocation_value(inv, "tenant")));
    filter = value_with_text(a.arena, filter, "name", span_of(invocation_argument(inv, 0)));
    return pager_list(inv, &a, admin_queues, filter, print_queue, "nothing is waiting");
}
