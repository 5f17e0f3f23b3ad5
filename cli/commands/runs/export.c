// holdfast export. Runs are listed newest first, but a consumer needs a task's last run last. So
// their IDs go to a temporary file, which is then read backwards.
#include <errno.h>
#include <limits.h>
#include <string.h>

#include "admin/export.h"
#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/filter.h"
#include "cli/commands/pager.h"

enum { BATCH = 500 };

static int io_error(const char *what)
{
    say_error(NULL, "%s: %s", what, strerror(errno));
    return EXIT_CANNOT_RUN;
}

static int select_runs(const struct invocation *inv, struct pager *pager,
                       const struct json_value *filter, FILE *spool, size_t *ret_count)
{
    for (bool more = true; more;) {
        struct admin_reply page = admin_runs(&pager->admin, pager_query(pager, filter, LONG_MAX));
        if (page.error != NULL)
            return session_finish(inv, page, NULL);
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);) {
            struct uuid id;
            if (span_is_null(value_text(it.value, "ended_at")) ||
                !uuid_parse(value_text(it.value, "run_id"), &id))
                continue;
            if (fwrite(&id, sizeof id, 1, spool) != 1)
                return io_error("temporary file");
            ++*ret_count;
        }
        more = pager_advance(pager, page.value);
    }
    return EXIT_HOLDS;
}

static int write_events(const struct invocation *inv, struct admin *a, FILE *spool, size_t left)
{
    struct uuid newest_first[BATCH];
    struct uuid ids[BATCH];
    while (left > 0) {
        size_t n = left < BATCH ? left : BATCH;
        if (fseeko(spool, (off_t)((left - n) * sizeof *ids), SEEK_SET) != 0 ||
            fread(newest_first, sizeof *ids, n, spool) != n)
            return io_error("temporary file");
        for (size_t i = 0; i < n; i++)
            ids[i] = newest_first[n - 1 - i];
        arena_reset(a->arena);
        size_t done = admin_export(a, ids, n, stdout);
        if (done == 0)
            return session_finish(inv, a->failure, NULL);
        if (fflush(stdout) != 0 || ferror(stdout))
            return io_error("standard output");
        left -= done;
    }
    return EXIT_HOLDS;
}

int command_export(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *filter = filter_read(inv, &a);
    if (filter == NULL)
        return EXIT_CANNOT_RUN;
    FILE *spool = tmpfile();
    if (spool == NULL)
        return io_error("temporary file");
    struct pager pager CLEANUP(pager_close) = pager_open(&a);
    pager.admin.any_server = true;
    size_t count = 0;
    int code = select_runs(inv, &pager, filter, spool, &count);
    if (code == EXIT_HOLDS)
        code = write_events(inv, &pager.admin, spool, count);
    if (code == EXIT_HOLDS && count == 0)
        (void)fputs("no ended runs match\n", stderr);
    (void)fclose(spool);
    return code;
}
