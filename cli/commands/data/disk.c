// holdfast disk.
#include "admin/retention.h"
#include "cli/commands.h"
#include "cli/session.h"

static double mebibytes(const struct json_value *object, const char *key)
{
    return json_number(json_get(object, key)) / (1 << 20);
}

static void print_tables(const struct admin_reply *reply)
{
    printf("%-24s %11s %11s %12s %12s\n", "TABLE", "DATA MiB", "INDEX MiB", "ROWS", "DEAD ROWS");
    for (struct json_iter t = json_iter(json_get(reply->value, "tables")); json_next(&t);)
        printf("%-24s %11.1f %11.1f %12lld %12lld\n", field_text(t.value, "name"),
               mebibytes(t.value, "data_bytes"), mebibytes(t.value, "index_bytes"),
               field_integer(t.value, "live_rows"), field_integer(t.value, "dead_rows"));
    printf("%.1f MiB in all\n", mebibytes(reply->value, "total_bytes"));
}

int command_disk(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return session_finish(inv, admin_disk_use(&a), print_tables);
}
