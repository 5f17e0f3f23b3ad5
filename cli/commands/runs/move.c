// holdfast build move: replays pinned runs with the code of another build, and pins them to it.
#include <string.h>

#include "admin/builds.h"
#include "admin/histories.h"
#include "admin/queries.h"
#include "admin/value.h"
#include "cli/commands.h"
#include "cli/commands/filter.h"
#include "cli/commands/pager.h"
#include "cli/commands/runs/replay.h"

enum { PAGE = 1000 };

struct move {
    const struct invocation *inv;
    struct admin *admin;   // of the current page
    struct replay *replay; // NULL with --no-replay
    const char *service, *build;
    int64_t moved, left, skipped;
};

static void report(const struct move *m, const struct json_value *context, const char *outcome,
                   const char *problem, struct arena *arena)
{
    const struct json_value *item = value_with(arena, NULL, "run_id", json_get(context, "run_id"));
    item = value_with(arena, item, "tenant_id", json_get(context, "tenant_id"));
    item = value_with(arena, item, "task_id", json_get(context, "task_id"));
    item = value_with_text(arena, item, "outcome", span_of(outcome));
    if (invocation_flag(m->inv, "json"))
        session_print_item(NULL, value_with_text(arena, item, "detail", span_of(problem)),
                           SPAN_NULL);
    else if (problem != NULL)
        print_safely(stdout,
                     arena_printf(arena, "run %s (task %s) stays: %s\n", field_text(item, "run_id"),
                                  field_line(item, "task_id", arena), problem));
}

// NULL if the run has moved, or does not need to.
static const char *problem_of(const char *outcome)
{
    if (strcmp(outcome, "busy") == 0)
        return "it is executing, or has just continued; repeat the command";
    if (strcmp(outcome, "no_handler") == 0)
        return "the build does not have its handler";
    return strcmp(outcome, "no_tool") == 0 ? "the build does not have the tool of an open call"
                                           : NULL;
}

static void count(struct move *m, const struct json_value *context, const char *outcome,
                  const char *problem, struct arena *arena)
{
    ++*(problem != NULL ? &m->left : strcmp(outcome, "moved") == 0 ? &m->moved : &m->skipped);
    report(m, context, outcome, problem, arena);
}

// Keeps in `contexts` the runs that moved, or would, and counts the others. Returns false after an
// error.
static bool ask(struct move *m, const struct json_value **contexts, size_t *n, bool dry_run,
                struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *request = json_new_object(b), *runs = json_new_array(b);
    for (size_t i = 0; i < *n; i++) {
        struct json_node *run = json_new_object(b);
        json_put_copy(b, run, "run", json_get(contexts[i], "run_id"));
        json_put_copy(b, run, "revision", json_get(contexts[i], "revision"));
        json_push(b, runs, run);
    }
    json_put_text(b, request, "service", value_utf8(arena, span_of(m->service)));
    json_put_text(b, request, "build", value_utf8(arena, span_of(m->build)));
    json_put_bool(b, request, "dry_run", dry_run);
    json_put_node(b, request, "runs", runs);
    struct admin_reply reply = admin_move_runs(m->admin, json_seal(b, request));
    if (reply.error != NULL)
        return false;
    size_t kept = 0;
    for (size_t i = 0; i < *n; i++)
        for (struct json_iter it = json_iter(json_get(reply.value, "items")); json_next(&it);) {
            const char *outcome = field_text(it.value, "outcome");
            if (!span_eq(value_text(it.value, "run_id"), value_text(contexts[i], "run_id")))
                continue;
            if (strcmp(outcome, "moved") == 0)
                contexts[kept++] = contexts[i];
            else
                count(m, contexts[i], outcome, problem_of(outcome), arena);
            break;
        }
    *n = kept;
    return true;
}

// A replay with other code would prove nothing.
static bool has_code_of_build(const struct move *m, const char *handler)
{
    const char *build = replay_build_of(m->replay, handler);
    if (build == NULL)
        say_error("name the application of that build, or add --no-replay",
                  "the code at hand cannot replay runs of handler %s", handler);
    else if (strcmp(build, m->build) != 0)
        say_error("use the code of that build, and name it as in its deploy, for example with "
                  "HOLDFAST_WORKER_BUILD",
                  "the code at hand for handler %s is build \"%s\", not \"%s\"", handler, build,
                  m->build);
    return build != NULL && strcmp(build, m->build) == 0;
}

// As ask(), for the runs that the code can continue.
static bool keep_replayable(struct move *m, const struct json_value **contexts, size_t *n,
                            struct arena *arena)
{
    for (size_t i = 0; i < *n; i++)
        if (!has_code_of_build(m, field_text(contexts[i], "handler")))
            return false;
    const char *problems[HISTORY_BATCH];
    if (!replay_check(m->replay, contexts, *n, problems, arena))
        return false;
    size_t kept = 0;
    for (size_t i = 0; i < *n; i++)
        if (problems[i] == NULL)
            contexts[kept++] = contexts[i];
        else
            count(m, contexts[i], "diverged", problems[i], arena);
    *n = kept;
    return true;
}

static bool move_batch(void *opaque, const struct json_value *const *batch, size_t n,
                       struct arena *arena)
{
    struct move *m = opaque;
    const struct json_value *contexts[HISTORY_BATCH];
    for (size_t i = 0; i < n; i++)
        contexts[i] = batch[i];
    if (!ask(m, contexts, &n, true, arena))
        return false;
    if (n > 0 && m->replay != NULL && !keep_replayable(m, contexts, &n, arena))
        return false;
    if (n > 0 && !invocation_flag(m->inv, "dry-run") && !ask(m, contexts, &n, false, arena))
        return false;
    for (size_t i = 0; i < n; i++)
        count(m, contexts[i], "moved", NULL, arena);
    return true;
}

static bool move_pages(struct move *m, struct pager *pager, const struct json_value *filter)
{
    struct admin *a = m->admin = &pager->admin;
    struct admin_reply page;
    do {
        page = admin_runs(a, pager_query(pager, filter, PAGE));
        if (page.error != NULL)
            return false;
        struct json_builder *b = json_builder_new(a->arena);
        struct json_node *ids = json_new_array(b);
        for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);)
            json_push(b, ids, json_new_copy(b, json_get(it.value, "run_id")));
        if (!admin_histories_of(a, json_seal(b, ids), move_batch, m))
            return false;
    } while (pager_advance(pager, page.value));
    return true;
}

static bool open_code(struct invocation *inv, struct admin *a, struct move *m)
{
    if (invocation_flag(inv, "no-replay"))
        return session_begin(inv, CONFIG_NEEDS_POSTGRES, a);
    *a = (struct admin){.arena = arena_new(), .actor = session_actor(inv)};
    m->replay = replay_open(inv, a, invocation_argument(inv, 2));
    return m->replay != NULL;
}

int command_build_move(struct invocation *inv)
{
    struct admin a CLEANUP(admin_close) = {0};
    struct move m = {
        .inv = inv, .service = invocation_argument(inv, 0), .build = invocation_argument(inv, 1)};
    if (invocation_flag(inv, "no-replay") && invocation_count(inv) > 2)
        return say_usage(inv, "--no-replay cannot be combined with APP");
    if (!open_code(inv, &a, &m))
        return EXIT_CANNOT_RUN;
    const struct json_value *filter = filter_read(inv, &a);
    if (filter == NULL)
        return EXIT_CANNOT_RUN;
    if (json_count(filter) == 0)
        return say_usage(inv, "select the runs, for example with --pinned BUILD or --task TASK");
    if (json_get(filter, "pinned") == NULL) // which selects only open runs
        filter = value_with_text(a.arena, filter, "status", SPAN_LIT("running"));
    struct pager pager CLEANUP(pager_close) = pager_open(&a);
    bool finished = move_pages(&m, &pager, filter);
    if (!finished && pager.admin.failure.error != NULL)
        say_error(pager.admin.failure.fix, "%s", pager.admin.failure.error);
    if (!finished && m.moved + m.left + m.skipped == 0)
        return EXIT_CANNOT_RUN;
    (void)fprintf(invocation_flag(inv, "json") ? stderr : stdout,
                  "%s: %lld. Left behind: %lld. Not pinned to another build: %lld.\n",
                  invocation_flag(inv, "dry-run") ? "Would move" : "Moved", (long long)m.moved,
                  (long long)m.left, (long long)m.skipped);
    return !finished ? EXIT_CANNOT_RUN : m.left > 0 ? EXIT_HOLDS_NOT : EXIT_HOLDS;
}
