// holdfast replay: checks new code against the open runs, the retries of failed ones, or exported
// histories.
#include "cli/commands/runs/replay.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/entities.h"
#include "admin/histories.h"
#include "admin/queries.h"
#include "admin/value.h"
#include "base/clock.h"
#include "cli/commands.h"
#include "cli/commands/runs/exported_histories.h"
#include "cli/commands/runs/replay_selection.h"
#include "cli/dev/app.h"
#include "cli/session.h"
#include "pool/handlers/flow_check.h"
#include "schemas/messages/intent.h"
#include "worker/check.h"
#include "worker/registry.h"

enum { MAX_GROUPS = 1000, MAX_UNGUARDED = 100 };

// Runs that diverge at the same step. The other fields describe the first of them.
struct group {
    const char *handler, *step, *detail, *tenant_id, *task_id, *run_id;
    int64_t runs;
};

struct verdicts {
    const struct json_value *const *contexts;
    const char **problems;
    size_t n;
    struct arena *arena;
};

struct replay {
    struct admin *admin;
    struct workers *workers;         // NULL if none is configured
    struct flow_checker **checkers;  // for each configured handler; NULL until it is needed
    const char *app;                 // the worker that APP stands for, or NULL
    const char *folder;              // of --export, or NULL
    const char *source;              // of --from, or NULL
    const struct json_value *filter; // NULL unless --failed
    struct replay_selection selection;
    const char *first_worker; // of those that are not skipped
    bool with_pinned;
    struct verdicts *verdicts; // NULL outside replay_check()
    const char **builds;       // for each configured handler; NULL until it is needed
    struct skipped_runs skipped;
    struct group *groups;
    size_t group_n;
    int64_t checked, diverged, states, bad_states, progress_us;
    bool *warned; // for each configured tool
};

static const char *keep(const struct replay *r, const struct json_value *object, const char *key)
{
    return arena_dup_text(r->admin->arena, span_of(field_text(object, key)));
}

static const char *run_of(const struct json_value *context)
{
    return field_text(context, json_get(context, "retry_of") != NULL ? "retry_of" : "run_id");
}

static void add_problem(struct verdicts *v, const struct json_value *context, const char *problem)
{
    for (size_t i = 0; v != NULL && i < v->n; i++)
        if (v->contexts[i] == context)
            v->problems[i] = arena_dup_text(v->arena, span_of(problem));
}

static void add_divergence(struct replay *r, const struct json_value *context,
                           const struct json_value *failure)
{
    add_problem(r->verdicts, context, field_text(failure, "detail"));
    ++*(json_get(context, "state_only") != NULL ? &r->bad_states : &r->diverged);
    for (struct group *g = r->groups; g < r->groups + r->group_n; g++)
        if (strcmp(g->step, field_text(failure, "step")) == 0 &&
            strcmp(g->handler, field_text(context, "handler")) == 0) {
            g->runs++;
            return;
        }
    if (r->group_n < MAX_GROUPS)
        r->groups[r->group_n++] = (struct group){
            .handler = keep(r, context, "handler"),
            .step = keep(r, failure, "step"),
            .detail = keep(r, failure, "detail"),
            .tenant_id = keep(r, context, "tenant_id"),
            .task_id = keep(r, context, "task_id"),
            .run_id = arena_dup_text(r->admin->arena, span_of(run_of(context))),
            .runs = 1,
        };
}

static bool export_history(const struct replay *r, const struct json_value *context,
                           struct arena *arena)
{
    const char *path = arena_printf(arena, "%s/%s.json", r->folder, run_of(context));
    struct span json = history_masked(r->admin->cfg, context, arena);
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, S_IRUSR | S_IWUSR);
    bool written = fd >= 0 && dprintf(fd, "%.*s\n", SPAN_ARG(json)) >= 0;
    if (fd >= 0 && close(fd) != 0)
        written = false;
    if (!written)
        say_error("check the directory given to --export", "%s: %s", path, strerror(errno));
    return written;
}

// Any worker can report that a task is no longer declared.
static const char *worker_of(const struct replay *r, const char *handler)
{
    const struct config *cfg = r->admin->cfg;
    const struct config_handler *h = config_handler(cfg, handler);
    if (h != NULL && h->kind == HANDLER_WORKER && !config_handler_undeclared(h))
        return h->worker;
    return r->app != NULL ? r->app : r->first_worker;
}

static bool has_tool(const struct config *cfg, const char *name)
{
    return config_tool(cfg, name) != NULL && !config_tool_undeclared(config_tool(cfg, name));
}

// The divergence, or JSON null. NULL after an error.
static const struct json_value *failure_of(const struct json_value *context,
                                           const struct worker_check *check, struct arena *arena)
{
    const struct json_value *reply = NULL;
    struct json_error error;
    if (check->problem == NULL && json_parse(check->reply, NULL, arena, &reply, &error) &&
        json_get(reply, "failure") != NULL)
        return json_get(reply, "failure");
    say_error("correct the application; its output is logged as worker.output",
              "worker %s could not check run %s: %s", check->worker, run_of(context),
              check->problem != NULL ? check->problem : "its reply is invalid");
    return NULL;
}

// A call keeps the declaration that it was planned with.
static void warn_of_new_compensation(struct replay *r, const char *name, const char *task)
{
    const struct config *cfg = r->admin->cfg;
    const struct config_tool *tool = config_tool(cfg, name);
    if (tool == NULL || tool->compensate_tool == NULL || tool->compensate_tool[0] == '\0')
        return;
    if (r->warned == NULL)
        r->warned = arena_array(r->admin->arena, cfg->n_tools, sizeof(*r->warned));
    if (!r->warned[tool - cfg->tools])
        say_error("give the call an undo, which also applies to open runs",
                  "warning: the compensation of tool \"%s\" does not apply to calls that were "
                  "planned without it, as in task %s",
                  name, task);
    r->warned[tool - cfg->tools] = true;
}

// An undo is stored with its tool's name, so a rollback would wait for a tool that was renamed.
static void check_undo_tools(struct replay *r, const struct json_value *context,
                             struct arena *arena)
{
    const struct config *cfg = r->admin->cfg;
    for (struct json_iter it = json_iter(json_get(context, "undo_tools")); json_next(&it);) {
        const char *tool = field_text(it.value, "tool"), *of = field_text(it.value, "of");
        if (json_get(it.value, "tool") == NULL) {
            warn_of_new_compensation(r, of, field_text(context, "task_id"));
            continue;
        }
        bool is_ours = strcmp(of, "holdfast.undo") == 0 || has_tool(cfg, of);
        if (!is_ours || has_tool(cfg, tool) || json_bool(json_get(it.value, "elsewhere")) ||
            span_starts_with(span_of(tool), SPAN_LIT(INTENT_EVENT_PREFIX)))
            continue;
        const char *detail = arena_printf(
            arena, "a rollback needs the tool \"%s\"; keep it declared until the run has ended",
            tool);
        add_divergence(r, context, value_with_text(arena, NULL, "detail", span_of(detail)));
        return;
    }
}

// As a pod does, lets a retry forget the actions of a patch that was rolled back.
static bool record_reply(struct replay *r, const struct json_value *context,
                         const struct worker_check *check, struct arena *arena)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct span actions[MAX_UNGUARDED];
    const struct json_value *failure = failure_of(context, check, arena);
    for (size_t n = 0; n < MAX_UNGUARDED && !span_is_null(value_text(failure, "step")); n++) {
        arena_reset(scratch);
        actions[n] = value_text(failure, "step");
        const struct json_value *next = history_unguarded(context, actions, n + 1, scratch);
        if (next == NULL)
            break;
        struct worker_check again = {
            .worker = check->worker,
            .request = json_write(value_with(scratch, NULL, "context", next), scratch),
        };
        workers_check(r->workers, &again, 1, arena);
        failure = failure_of(context, &again, arena);
    }
    if (failure == NULL)
        return false;
    if (json_get(context, "state_only") == NULL)
        r->checked++;
    else
        r->states++;
    if (!json_is(failure, JSON_NULL))
        add_divergence(r, context, failure);
    else
        check_undo_tools(r, context, arena);
    return true;
}

static bool is_program(const struct config_handler *h)
{
    return h != NULL && (h->kind == HANDLER_PLUGIN || h->kind == HANDLER_EXEC);
}

static const struct config_handler *handler_of(const struct replay *r,
                                               const struct json_value *context)
{
    return config_handler(r->admin->cfg, field_text(context, "handler"));
}

static struct flow_checker *checker_of(struct replay *r, const struct config_handler *h)
{
    struct flow_checker **checker = &r->checkers[h - r->admin->cfg->handlers];
    if (*checker == NULL)
        *checker = flow_checker_new(h, r->admin->arena);
    return *checker;
}

// Checks those of the contexts that belong to one plugin or program.
static bool check_program(struct replay *r, const struct config_handler *h,
                          const struct json_value *const *contexts, size_t n, struct arena *arena)
{
    struct flow_check checks[HISTORY_BATCH];
    size_t count = 0;
    for (size_t i = 0; i < n; i++)
        if (strcmp(field_text(contexts[i], "handler"), h->name) == 0)
            checks[count++] = (struct flow_check){.context = contexts[i]};
    if (count == 0)
        return true;
    const char *problem = flow_check(checker_of(r, h), checks, count, arena);
    if (problem != NULL) {
        say_error("correct the handler, and run this command where its files are",
                  "handler %s could not check its runs: %s", h->name, problem);
        return false;
    }
    r->checked += (int64_t)count;
    for (size_t i = 0; i < count; i++)
        if (checks[i].failure != NULL)
            add_divergence(r, checks[i].context, checks[i].failure);
        else
            check_undo_tools(r, checks[i].context, arena);
    return true;
}

static bool check_tasks(struct replay *r, const struct json_value *const *contexts, size_t n,
                        struct arena *arena)
{
    struct worker_check checks[HISTORY_BATCH];
    for (size_t i = 0; i < n; i++)
        checks[i] = (struct worker_check){
            .worker = worker_of(r, field_text(contexts[i], "handler")),
            .request = json_write(value_with(arena, NULL, "context", contexts[i]), arena),
        };
    workers_check(r->workers, checks, n, arena);
    for (size_t i = 0; i < n; i++)
        if (!record_reply(r, contexts[i], &checks[i], arena))
            return false;
    return true;
}

static bool checks_programs(const struct replay *r)
{
    return r->selection.handler != NULL || (r->app == NULL && r->selection.service == NULL);
}

static bool check_batch(void *opaque, const struct json_value *const *contexts, size_t n,
                        struct arena *arena)
{
    struct replay *r = opaque;
    const struct config *cfg = r->admin->cfg;
    const struct json_value *of_tasks[HISTORY_BATCH];
    const struct json_value *of_programs[HISTORY_BATCH];
    size_t task_n = 0, program_n = 0;
    for (size_t i = 0; i < n; i++) {
        bool of_program = is_program(handler_of(r, contexts[i]));
        if (!selection_includes(&r->selection, cfg, field_text(contexts[i], "handler")) ||
            (of_program ? !checks_programs(r) || !flow_check_applies(contexts[i], arena)
                        : r->workers == NULL)) {
            r->skipped.others++;
            if (field_integer(contexts[i], "revision") > 1) // before that, it has no history
                add_problem(r->verdicts, contexts[i], "it does not use flow.h; add --no-replay");
            continue;
        }
        if (r->folder != NULL && json_get(contexts[i], "state_only") == NULL &&
            !export_history(r, contexts[i], arena))
            return false;
        *(of_program ? &of_programs[program_n++] : &of_tasks[task_n++]) = contexts[i];
    }
    if (task_n > 0 && !check_tasks(r, of_tasks, task_n, arena))
        return false;
    for (size_t i = 0; program_n > 0 && i < cfg->n_handlers; i++)
        if (!check_program(r, &cfg->handlers[i], of_programs, program_n, arena))
            return false;
    if (r->verdicts == NULL && clock_mono_us() >= r->progress_us) {
        r->progress_us = clock_deadline_us(CLOCK_SECOND);
        (void)fprintf(stderr, "checked %lld, divergent %lld\n", (long long)r->checked + r->states,
                      (long long)r->diverged + r->bad_states);
    }
    return true;
}

bool replay_check(struct replay *r, const struct json_value *const *contexts, size_t n,
                  const char **ret_problems, struct arena *arena)
{
    struct verdicts verdicts = {contexts, ret_problems, n, arena};
    for (size_t i = 0; i < n; i++)
        ret_problems[i] = NULL;
    r->verdicts = &verdicts;
    bool checked = check_batch(r, contexts, n, arena);
    r->verdicts = NULL;
    return checked;
}

static const char *find_build(struct replay *r, const struct config_handler *h)
{
    if (h->kind != HANDLER_WORKER && (!checks_programs(r) || !is_program(h)))
        return NULL;
    if (h->worker[0] == '\0')
        return h->kind == HANDLER_PLUGIN && h->build[0] == '\0'
                   ? flow_checker_digest(checker_of(r, h))
                   : h->build;
    const struct worker_build *build = workers_build_of(r->workers, h->worker);
    if (build == NULL)
        return NULL;
    char *id = arena_alloc(r->admin->arena, WORKER_BUILD_SIZE);
    worker_build_id(build, id);
    return id;
}

const char *replay_build_of(struct replay *r, const char *handler)
{
    const struct config_handler *h = config_handler(r->admin->cfg, handler);
    if (h == NULL || config_handler_undeclared(h))
        return NULL;
    const char **build = &r->builds[h - r->admin->cfg->handlers];
    if (*build == NULL)
        *build = find_build(r, h);
    return *build;
}

static void print_json(const struct replay *r)
{
    struct json_builder *b = json_builder_new(r->admin->arena);
    struct json_node *report = json_new_object(b);
    struct json_node *groups = json_new_array(b);
    for (const struct group *g = r->groups; g < r->groups + r->group_n; g++) {
        struct json_node *row = json_new_object(b);
        json_put_text(b, row, "handler", span_of(g->handler));
        json_put_text(b, row, "step", g->step[0] != '\0' ? span_of(g->step) : SPAN_NULL);
        json_put_integer(b, row, "runs", g->runs);
        json_put_text(b, row, "detail", span_of(g->detail));
        json_put_text(b, row, "tenant_id", span_of(g->tenant_id));
        json_put_text(b, row, "task_id", span_of(g->task_id));
        json_put_text(b, row, "run_id", span_of(g->run_id));
        json_push(b, groups, row);
    }
    json_put_integer(b, report, "checked", r->checked);
    json_put_integer(b, report, "diverged", r->diverged);
    json_put_integer(b, report, "other_runs", r->skipped.others);
    json_put_integer(b, report, "pinned_runs", r->skipped.pinned);
    json_put_integer(b, report, "states", r->states);
    json_put_integer(b, report, "incompatible_states", r->bad_states);
    json_put_node(b, report, "groups", groups);
    session_print_json(b, report);
}

static void print_text(const struct replay *r)
{
    int64_t unlisted = r->diverged + r->bad_states;
    for (const struct group *g = r->groups; g < r->groups + r->group_n; g++) {
        print_safely(stdout,
                     arena_printf(r->admin->arena,
                                  "%s%s%s: %lld run%s, such as %s (task %s)\n  %s\n", g->handler,
                                  g->step[0] != '\0' ? ", step " : "", g->step, (long long)g->runs,
                                  g->runs == 1 ? "" : "s", g->run_id, g->task_id, g->detail));
        unlisted -= g->runs;
    }
    if (unlisted > 0)
        printf("At other steps: %lld\n", (long long)unlisted);
    const char *kind = r->source != NULL ? "Exported" : r->filter != NULL ? "Failed" : "Open";
    printf("%s runs checked: %lld. Divergent: %lld.\n", kind, (long long)r->checked,
           (long long)r->diverged);
    if (r->states > 0)
        printf("Entity states checked: %lld. Incompatible: %lld.\n", (long long)r->states,
               (long long)r->bad_states);
    if (r->skipped.others > 0)
        printf("%s runs of other handlers, not checked: %lld.\n", kind,
               (long long)r->skipped.others);
    if (r->skipped.pinned > 0)
        printf("Pinned runs, not checked without --pinned: %lld.\n", (long long)r->skipped.pinned);
}

static const char *app_worker(const struct invocation *inv, const char *path)
{
    const char *worker = invocation_value(inv, "worker");
    return path == NULL ? NULL : worker != NULL ? worker : "app";
}

// Starts the application in place of a worker that connects. The configuration is still validated
// as that of a pod which listens, and may have sections for other services.
static bool stand_in(struct config *cfg, const char *name, const struct app *app,
                     struct arena *arena)
{
    struct config_worker *workers = arena_array(arena, cfg->n_workers + 1, sizeof(*workers));
    bool found = false;
    for (size_t i = 0; i < cfg->n_workers; i++) {
        struct config_worker *w = memcpy(&workers[i], &cfg->workers[i], sizeof(*w));
        if (strcmp(w->name, name) != 0 || w->listen[0] == '\0')
            continue;
        w->command = app->command;
        w->env = app_environment(cfg, arena);
        w->listen = "";
        w->host = NULL;
        w->stands_in = found = true;
    }
    cfg->workers = workers;
    return found;
}

// With APP, the worker's command and environment are those that `holdfast up` would use.
static struct config *load_config(const struct invocation *inv, const char *path,
                                  struct arena *arena)
{
    const char *worker = app_worker(inv, path);
    unsigned needs =
        invocation_value(inv, "from") != NULL ? SESSION_WANTS_SERVERS : CONFIG_NEEDS_POSTGRES;
    if (path == NULL)
        return session_config(inv, needs);
    const struct app *app = app_open(path, arena);
    if (app == NULL || !app_build(app))
        return NULL;
    struct config *cfg = session_config_if_valid(inv, needs);
    if (cfg != NULL && stand_in(cfg, worker, app, arena))
        return cfg;
    config_free(cfg);
    const char *sets[3] = {arena_printf(arena, "worker.%s.command=%s", worker, app->command),
                           arena_printf(arena, "worker.%s.listen=", worker)};
    cfg = session_config_with(inv, needs, sets, 2);
    if (cfg == NULL)
        return NULL;
    sets[2] = arena_printf(arena, "worker.%s.env=%s", worker, app_environment(cfg, arena));
    config_free(cfg);
    return session_config_with(inv, needs, sets, 3);
}

static bool check_states(struct replay *r)
{
    const struct config *cfg = r->admin->cfg;
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (cfg->handlers[i].kind == HANDLER_WORKER && cfg->handlers[i].entity &&
            !config_handler_undeclared(&cfg->handlers[i]) &&
            selection_includes(&r->selection, cfg, cfg->handlers[i].name) &&
            !admin_entity_states(r->admin, cfg->handlers[i].name, check_batch, r))
            return false;
    return true;
}

static bool check_database(struct replay *r)
{
    const struct json_value *filter = r->filter;
    if (r->selection.handler != NULL)
        filter = value_with_text(r->admin->arena, filter, "handler", span_of(r->selection.handler));
    if (r->with_pinned)
        filter = value_with_true(r->admin->arena, filter, "pinned");
    return admin_histories(r->admin, filter, checks_programs(r), check_batch, r, &r->skipped) &&
           (r->filter != NULL || check_states(r));
}

static bool has_programs(const struct config *cfg)
{
    for (size_t i = 0; i < cfg->n_handlers; i++)
        if (is_program(&cfg->handlers[i]))
            return true;
    return false;
}

static int check_runs(const struct invocation *inv, struct replay *r)
{
    if (r->folder != NULL && mkdir(r->folder, S_IRWXU) != 0 && errno != EEXIST) {
        say_error("check the directory given to --export", "%s: %s", r->folder, strerror(errno));
        return EXIT_CANNOT_RUN;
    }
    if (!(r->source != NULL ? exported_histories_visit(r->source, check_batch, r)
                            : check_database(r))) {
        if (r->admin->failure.error != NULL)
            say_error(r->admin->failure.fix, "%s", r->admin->failure.error);
        return EXIT_CANNOT_RUN;
    }
    (invocation_flag(inv, "json") ? print_json : print_text)(r);
    return r->diverged + r->bad_states > 0 ? EXIT_HOLDS_NOT : EXIT_HOLDS;
}

static void free_config(void *cfg)
{
    config_free(cfg);
}

static void stop_workers(void *workers)
{
    workers_stop(workers, 0);
}

struct replay *replay_open(const struct invocation *inv, struct admin *a, const char *path)
{
    if (path == NULL && invocation_value(inv, "worker") != NULL) {
        (void)say_usage(inv, "--worker needs APP");
        return NULL;
    }
    struct config *cfg = load_config(inv, path, a->arena);
    if (cfg == NULL)
        return NULL;
    arena_defer(a->arena, free_config, cfg);
    if (cfg->n_workers == 0 && !has_programs(cfg)) {
        (void)say_usage(inv, "name an application, or configure a worker, a plugin or an exec "
                             "handler");
        return NULL;
    }
    struct replay *r = arena_alloc(a->arena, sizeof(*r));
    *r = (struct replay){
        .admin = a,
        .app = app_worker(inv, path),
        .selection = {invocation_value(inv, "handler"), invocation_value(inv, "service"),
                      app_worker(inv, path)},
        .groups = arena_array(a->arena, MAX_GROUPS, sizeof(*r->groups)),
    };
    (void)signal(SIGPIPE, SIG_IGN); // of a program that has ended
    a->cfg = cfg;
    if (selection_skip_workers(&r->selection, cfg, a->arena) > 0) {
        for (size_t i = cfg->n_workers; i-- > 0;)
            if (!cfg->workers[i].skipped)
                r->first_worker = cfg->workers[i].name;
        r->workers = session_workers(cfg, r->app == NULL);
        if (r->workers == NULL)
            return NULL;
        arena_defer(a->arena, stop_workers, r->workers);
        a->cfg = workers_config(r->workers);
    }
    const char *problem = selection_problem(&r->selection, a->cfg, r->workers, a->arena);
    if (problem != NULL) {
        (void)say_usage(inv, "%s", problem);
        return NULL;
    }
    r->checkers = arena_array(a->arena, a->cfg->n_handlers + 1, sizeof(struct flow_checker *));
    r->builds = arena_array(a->arena, a->cfg->n_handlers + 1, sizeof(const char *));
    return r;
}

int command_replay(struct invocation *inv)
{
    const char *since = invocation_value(inv, "ended-since");
    if (since != NULL && !invocation_flag(inv, "failed"))
        return say_usage(inv, "--ended-since needs --failed");
    const char *source = invocation_value(inv, "from");
    if (source != NULL &&
        (invocation_flag(inv, "failed") || invocation_value(inv, "export") != NULL))
        return say_usage(inv, "--from cannot be combined with --failed or --export");
    struct admin a CLEANUP(admin_close) = {.arena = arena_new(), .any_server = true};
    const struct json_value *filter = value_with_text(
        a.arena, value_with_true(a.arena, NULL, "failed"), "ended_since", span_of(since));
    if (!admin_resolve_times(&a, &filter))
        return session_finish(inv, a.failure, NULL);
    struct replay *r = replay_open(inv, &a, invocation_argument(inv, 0));
    if (r == NULL)
        return EXIT_CANNOT_RUN;
    r->folder = invocation_value(inv, "export");
    r->source = source;
    r->filter = invocation_flag(inv, "failed") ? filter : NULL;
    r->with_pinned = invocation_flag(inv, "pinned");
    return check_runs(inv, r);
}
