// holdfast list, bulk retry and bulk cancel: the commands that select runs by filter.
#include <limits.h>

#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/pager.h"

struct labels {
    struct arena *arena;
    struct json_builder *b;
    struct json_node *list;
};

static void add_label(const char *value, void *opaque)
{
    struct labels *l = opaque;
    json_push(l->b, l->list, json_new_text(l->b, value_utf8(l->arena, span_of(value))));
}

static const struct json_value *read_filter(const struct invocation *inv, struct arena *arena)
{
    static const char *const options[] = {"status", "handler", "tenant", "task",
                                          "search", "since",   "until"};
    struct json_builder *b = json_builder_new(arena);
    struct json_node *filter = json_new_object(b);
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (invocation_flag(inv, options[i]))
            json_put_text(b, filter, options[i],
                          value_utf8(arena, span_of(invocation_value(inv, options[i]))));
    struct labels labels = {arena, b, json_new_array(b)};
    invocation_each(inv, "label", add_label, &labels);
    if (invocation_flag(inv, "label"))
        json_put_node(b, filter, "label", labels.list);
    return json_seal(b, filter);
}

static void print_run(const struct invocation *inv, const struct json_value *run, bool is_first)
{
    if (invocation_flag(inv, "json")) {
        session_print_item(NULL, run, SPAN_NULL);
        return;
    }
    if (is_first)
        printf("%-19s  %-36s  %-9s  %-16s  %-10s  TASK\n", "CREATED (UTC)", "RUN", "STATUS",
               "HANDLER", "TENANT");
    printf("%.19s  %s  %-9s  %-16s  %-10s  ", field_text(run, "created_at"),
           field_text(run, "run_id"), field_text(run, "status"), field_text(run, "handler"),
           field_text(run, "tenant_id"));
    print_safely(stdout, field_text(run, "task_id"));
    print_field("  refused: ", run, "outcome");
    putchar('\n');
}

static void print_listed(const struct invocation *inv, const struct json_value *run, long index)
{
    print_run(inv, run, index == 0);
}

int command_list(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    if (!session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    return pager_list(inv, &a, admin_runs, read_filter(inv, a.arena), print_listed,
                      "no runs match");
}

// Prints the refused runs; with --dry-run or --json, every run.
static struct admin_reply bulk_pages(const struct invocation *inv, struct pager *pager, bool retry,
                                     const struct json_value *request, long limit)
{
    bool dry_run = invocation_flag(inv, "dry-run");
    const char *verb = retry ? "retried" : "cancelled";
    long matched = 0, refused = 0, printed = 0;
    for (bool more = true; more && matched < limit;) {
        struct admin_reply page = admin_bulk(&pager->admin, session_actor(inv), retry,
                                             pager_query(pager, request, limit - matched));
        if (page.error != NULL)
            return page;
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);
             matched++)
            if (invocation_flag(inv, "json") ||
                !span_eq_text(value_text(it.value, "outcome"), retry ? "created" : "cancelled"))
                print_run(inv, it.value, printed++ == 0);
        refused += field_integer(page.value, "refused");
        more = pager_advance(pager, page.value);
        fflush(stdout);
        if (!dry_run)
            fprintf(stderr, "%ld %s, %ld refused%s\n", matched - refused, verb, refused,
                    more ? " so far" : "");
    }
    if (dry_run)
        fprintf(stderr, "dry run: %ld would be %s\n", matched, verb);
    return (struct admin_reply){.outcome = refused > 0 ? OUTCOME_CHECK_FAILED : OUTCOME_OK};
}

static int bulk(struct invocation *inv, bool retry)
{
    long limit = LONG_MAX;
    bool dry_run = invocation_flag(inv, "dry-run");
    struct admin a CLEANUP(admin_close) = {0};
    if (!invocation_integer(inv, "limit", 1, INT_MAX, &limit) ||
        (!dry_run && !session_has_reason(inv)) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *filter = read_filter(inv, a.arena);
    if (json_count(filter) == 0 && !invocation_flag(inv, "all"))
        return say_usage(inv, "give a filter, or --all");
    if (invocation_flag(inv, "search") && value_text(filter, "search").n == 0)
        return say_usage(inv, "an empty --search would match every run");
    const struct json_value *request = value_with(a.arena, NULL, "filter", filter);
    if (invocation_flag(inv, "resume"))
        request = value_with_true(a.arena, request, "resume");
    if (invocation_flag(inv, "fresh"))
        request = value_with_true(a.arena, request, "fresh");
    if (dry_run)
        request = value_with_true(a.arena, request, "dry_run");
    struct pager pager CLEANUP(pager_close) = pager_open(&a);
    if (!dry_run && !admin_audit_begin(&pager.admin, session_actor(inv),
                                       retry ? "bulkRetry" : "bulkCancel", request))
        return session_finish(inv, pager.admin.failure, NULL);
    struct admin_reply reply = bulk_pages(inv, &pager, retry, request, limit);
    if (!dry_run)
        admin_audit_end(&pager.admin, reply);
    if (reply.error != NULL)
        return session_finish(inv, reply, NULL);
    return reply.outcome == OUTCOME_OK ? EXIT_HOLDS : EXIT_HOLDS_NOT;
}

int command_bulk_retry(struct invocation *inv)
{
    return bulk(inv, true);
}

int command_bulk_cancel(struct invocation *inv)
{
    return bulk(inv, false);
}
