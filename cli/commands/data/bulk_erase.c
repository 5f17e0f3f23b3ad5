// holdfast bulk erase.
#include <stdlib.h>

#include "admin/queries.h"
#include "admin/retention.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/filter.h"
#include "cli/commands/pager.h"

enum { MAX_RUNS = 100000 };

struct task {
    const char *tenant, *id;
    const char *refusal; // NULL once it is erased
    size_t age;          // the position of its first run in the list, which begins with the newest
};

struct selection {
    struct task *tasks;
    size_t n;
};

static int compare_tasks(const void *a, const void *b)
{
    const struct task *x = a, *y = b;
    int order = strcmp(x->tenant, y->tenant);
    return order != 0 ? order : strcmp(x->id, y->id);
}

static int oldest_first(const void *a, const void *b)
{
    const struct task *x = a, *y = b;
    return (x->age < y->age) - (x->age > y->age);
}

// Selects all tasks before erasing any, because erasure removes the labels that a filter reads.
static struct admin_reply select_tasks(struct admin *a, struct pager *pager,
                                       const struct json_value *filter, struct selection *ret)
{
    struct task *tasks = ret->tasks = arena_array(a->arena, MAX_RUNS, sizeof *tasks);
    size_t n = 0;
    struct admin_reply page;
    do {
        page = admin_runs(&pager->admin, pager_query(pager, filter, MAX_RUNS));
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it); n++) {
            if (n == MAX_RUNS)
                return (struct admin_reply){.outcome = OUTCOME_INVALID,
                                            .error =
                                                "more than 100,000 runs match; nothing was erased",
                                            .fix = "narrow the filter, for example by time"};
            tasks[n] =
                (struct task){arena_dup_text(a->arena, value_text(it.value, "tenant_id")),
                              arena_dup_text(a->arena, value_text(it.value, "task_id")), "", n};
        }
    } while (page.error == NULL && pager_advance(pager, page.value));
    qsort(tasks, n, sizeof *tasks, compare_tasks);
    for (size_t i = 0; i < n; i++)
        if (ret->n == 0 || compare_tasks(&tasks[ret->n - 1], &tasks[i]) != 0)
            tasks[ret->n++] = tasks[i];
        else if (tasks[i].age > tasks[ret->n - 1].age)
            tasks[ret->n - 1].age = tasks[i].age;
    return page;
}

static void print_task(const struct invocation *inv, const struct task *task, struct arena *arena)
{
    const struct json_value *item =
        value_with_text(arena, NULL, "tenant_id", span_of(task->tenant));
    item = value_with_text(arena, item, "task_id", span_of(task->id));
    if (*task->refusal != '\0')
        item = value_with_text(arena, item, "refused", span_of(task->refusal));
    if (invocation_flag(inv, "json")) {
        session_print_item(NULL, item, SPAN_NULL);
        return;
    }
    printf("%-16s  %s", task->tenant, field_line(item, "task_id", arena));
    print_field("  refused: ", item, "refused");
    putchar('\n');
}

// Each task is a transaction and an audit entry of its own.
static int erase_tasks(const struct invocation *inv, struct admin *a, struct selection s)
{
    size_t erased = 0;
    bool streams_remain = false;
    qsort(s.tasks, s.n, sizeof *s.tasks, oldest_first); // a child is refused before its parent
    for (struct task *task = s.tasks; task < s.tasks + s.n; task++) {
        arena_reset(a->arena);
        struct admin_reply reply = admin_erase(a, session_actor(inv), task->tenant, task->id);
        if (reply.error != NULL) {
            say_error(NULL, "stopped after erasing %zu of %zu tasks", erased, s.n);
            return session_finish(inv, reply, NULL);
        }
        // The erasure has removed the task's labels, so the same filter may not find it again.
        bool has_stream = span_eq_text(value_text(reply.value, "streams"), "failed");
        streams_remain |= has_stream;
        erased += reply.outcome == OUTCOME_OK;
        task->refusal = has_stream ? "erased, but Redis may still hold its stream"
                        : reply.outcome != OUTCOME_OK ? field_text(reply.value, "detail")
                                                      : NULL;
        if (task->refusal != NULL)
            print_task(inv, task, a->arena);
    }
    (void)fflush(stdout);
    (void)fprintf(stderr, "%zu erased, %zu refused\n", erased, s.n - erased);
    if (streams_remain)
        say_error("run holdfast erase for the listed tasks when Redis is back", "Redis failed");
    return erased < s.n || streams_remain ? EXIT_HOLDS_NOT : EXIT_HOLDS;
}

int command_bulk_erase(struct invocation *inv)
{
    bool dry_run = invocation_flag(inv, "dry-run");
    const char *expected = invocation_value(inv, "expect");
    if (!dry_run && expected == NULL)
        return say_usage(inv,
                         "erasure cannot be undone: use --dry-run, then the --expect it prints");
    struct admin a CLEANUP(admin_close) = {0};
    if ((!dry_run && !session_has_reason(inv)) || !session_begin(inv, CONFIG_NEEDS_POSTGRES, &a))
        return EXIT_CANNOT_RUN;
    const struct json_value *filter = filter_read(inv, &a);
    if (filter == NULL)
        return EXIT_CANNOT_RUN;
    if (json_count(filter) == 0)
        return say_usage(inv, "give a filter");
    filter_print(filter);
    struct pager pager CLEANUP(pager_close) = pager_open(&a);
    struct selection s = {0};
    struct admin_reply reply = select_tasks(&a, &pager, filter, &s);
    if (reply.error != NULL)
        return session_finish(inv, reply, NULL);
    struct text names CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < s.n; i++, arena_reset(pager.admin.arena)) {
        text_addf(&names, "%s %zu %s\n", s.tasks[i].tenant, strlen(s.tasks[i].id), s.tasks[i].id);
        if (dry_run)
            print_task(inv, &s.tasks[i], pager.admin.arena);
    }
    struct span code = admin_preview_code(text_span(&names), a.arena);
    if (dry_run) {
        (void)fflush(stdout);
        (void)fprintf(stderr, "dry run: to erase these %zu tasks, add --expect %s\n", s.n, code.p);
        return EXIT_HOLDS;
    }
    if (span_eq_text(code, expected))
        return erase_tasks(inv, &pager.admin, s);
    say_error("repeat the dry run", "other tasks match than in the dry run; nothing was done");
    return EXIT_HOLDS_NOT;
}
