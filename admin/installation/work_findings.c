// The findings about runs and calls: those that fail, grouped by error, and those in a long step.
#include "admin/installation/findings_int.h"

enum { GROUPED = 1000, LISTED = 5 }; // the items read, and the findings shown, of each kind

// The states of failing_counts() that need attention.
static const struct failing_state {
    const char *name;         // there
    const char *list, *state; // in admin_failing_groups()
    const char *noun, *one, *many;
} states[] = {
    {"run_blocked", "runs", "blocked", "run", "cannot continue without a fix",
     "cannot continue without a fix"},
    {"run_retrying", "runs", "retrying", "run", "keeps failing and is being retried",
     "keep failing and are being retried"},
    {"call_needs_decision", "calls", "needs_decision", "call",
     "has an unknown outcome and needs a decision", "have an unknown outcome and need a decision"},
    {"call_resending", "calls", "resending", "call", "keeps failing and is being resent",
     "keep failing and are being resent"},
    {"undo_needs_decision", "calls", "needs_decision", "undo",
     "has an unknown outcome and needs a decision", "have an unknown outcome and need a decision"},
    {"undo_resending", "calls", "resending", "undo", "keeps failing and is being resent",
     "keep failing and are being resent"},
};

static bool is_of_runs(const struct failing_state *s)
{
    return strcmp(s->list, "runs") == 0;
}

static const char *cause_of(const struct findings *all, const struct json_value *group)
{
    const struct json_value *error = json_get(group, "error");
    struct span step = value_text(error, "step"), message = value_text(error, "message");
    if (message.n == 0)
        message = value_text(error, "reason");
    return step.n > 0 ? arena_printf(all->arena, "%.*s (step %s)", SPAN_ARG(message), step.p)
                      : message.p;
}

static const struct json_value *deploy_of(const struct findings *all, const char *handler)
{
    return json_get(json_get(all->facts, "deploys"), handler);
}

// A sentence if the tool is suspended because its calls fail, otherwise "".
static const char *suspension_of(const struct findings *all, const char *tool)
{
    for (struct json_iter it = json_iter(json_get(all->status, "tools")); json_next(&it);)
        if (span_eq_text(value_text(it.value, "name"), tool) &&
            span_eq_text(value_text(it.value, "hold_reason"), "failing"))
            return arena_printf(all->arena, " The tool is suspended, with %s queued.",
                                findings_count(all, value_integer(it.value, "prepared"), "call"));
    return "";
}

// `f` has the time, and what is known of the error.
static void add_failing(struct findings *all, const struct failing_state *s, const char *name,
                        int64_t count, struct finding f)
{
    bool of_runs = is_of_runs(s);
    f.severity = SEVERITY_ERROR;
    f.kind = of_runs ? "failing_runs" : "failing_calls";
    f.message = arena_printf(all->arena, "%s of %s %s %s.%s", findings_count(all, count, s->noun),
                             of_runs ? "handler" : "tool", name, count == 1 ? s->one : s->many,
                             of_runs ? "" : suspension_of(all, name));
    f.command = "holdfast failures";
    if (of_runs) {
        f.handler = name;
        f.deploy = deploy_of(all, name);
    } else {
        f.tool = name;
        f.handlers = json_get(json_get(all->facts, "callers"), name);
    }
    findings_add(all, f);
}

static const char *subject_of(const struct failing_state *s, const struct json_value *group)
{
    return value_text(group, is_of_runs(s) ? "handler" : "tool").p;
}

static void add_more(struct findings *all, enum severity severity, const char *kind, size_t n,
                     const char *what)
{
    if (n > LISTED)
        findings_add(
            all, (struct finding){
                     severity, kind,
                     arena_printf(all->arena, "And %s of %s.",
                                  findings_count(all, (int64_t)n - LISTED, "smaller group"), what),
                     .command = "holdfast failures"});
}

// One finding for each error, when all failing work could be read.
static void add_groups(struct findings *all, const struct json_value *failing)
{
    size_t n[2] = {0};
    for (const struct failing_state *s = states; s < states + COUNT_OF(states); s++)
        for (struct json_iter it = json_iter(json_get(failing, s->list)); json_next(&it);) {
            int64_t count = value_integer(it.value, "count");
            bool only_undos = value_integer(it.value, "undos") == count;
            if (span_eq_text(value_text(it.value, "state"), s->state) &&
                only_undos == (strcmp(s->noun, "undo") == 0) && n[is_of_runs(s)]++ < LISTED)
                add_failing(all, s, subject_of(s, it.value), count,
                            (struct finding){.cause = cause_of(all, it.value),
                                             .since = value_text(it.value, "first_at").p,
                                             .group = value_text(it.value, "group").p,
                                             .example = json_get(it.value, "example")});
        }
    add_more(all, SEVERITY_ERROR, "failing_runs", n[true], "failing runs");
    add_more(all, SEVERITY_ERROR, "failing_calls", n[false], "failing calls");
}

// Otherwise one for each handler or tool, with its commonest error among those that were read.
static void add_totals(struct findings *all, const struct json_value *failing)
{
    for (const struct failing_state *s = states; s < states + COUNT_OF(states); s++)
        for (struct json_iter it = json_iter(json_get(all->facts, "failing")); json_next(&it);) {
            if (!span_eq_text(value_text(it.value, "state"), s->name))
                continue;
            struct span name = value_text(it.value, "name");
            struct finding f = {.since =
                                    findings_time_ago(all, json_get(it.value, "oldest_seconds"))};
            for (struct json_iter g = json_iter(json_get(failing, s->list));
                 f.example == NULL && json_next(&g);)
                if (span_eq_text(name, subject_of(s, g.value)) &&
                    span_eq_text(value_text(g.value, "state"), s->state)) {
                    f.cause = cause_of(all, g.value);
                    f.example = json_get(g.value, "example");
                }
            add_failing(all, s, name.p, value_integer(it.value, "count"), f);
        }
}

// A suspension outlasts the calls that caused it if those have ended.
static void add_suspensions(struct findings *all)
{
    for (struct json_iter it = json_iter(json_get(all->facts, "failing")); json_next(&it);) {
        const char *tool = value_text(it.value, "name").p;
        if (span_eq_text(value_text(it.value, "state"), "tool_held") &&
            json_count(json_get(json_get(all->facts, "callers"), tool)) == 0)
            findings_add(all,
                         (struct finding){
                             SEVERITY_ERROR, "tool_held",
                             arena_printf(all->arena, "Calls of tool %s have failed.%s", tool,
                                          suspension_of(all, tool)),
                             .since = findings_time_ago(all, json_get(it.value, "oldest_seconds")),
                             .tool = tool});
    }
}

static void add_failed(struct findings *all, const struct json_value *failures)
{
    bool complete = json_bool(json_get(failures, "complete"));
    for (struct json_iter it = json_iter(json_get(failures, "items"));
         json_next(&it) && it.index < LISTED;) {
        const char *handler = value_text(it.value, "handler").p;
        const char *runs = findings_count(all, value_integer(it.value, "count"), "run");
        findings_add(
            all, (struct finding){
                     SEVERITY_WARNING, "failed_runs",
                     arena_printf(all->arena, "%s%s of handler %s failed in the last hour.",
                                  complete ? "" : "At least ", runs, handler),
                     .cause = cause_of(all, it.value),
                     .since = complete ? value_text(it.value, "first_at").p : NULL,
                     .command = "holdfast failures --ended-since 1h", .handler = handler,
                     .group = value_text(it.value, "group").p,
                     .example = json_get(it.value, "example"), .deploy = deploy_of(all, handler)});
    }
    add_more(all, SEVERITY_WARNING, "failed_runs", (size_t)value_integer(failures, "groups"),
             "failed runs");
}

static void add_long_step(struct findings *all, const struct json_value *row, bool with_example)
{
    const char *handler = value_text(row, "handler").p;
    int64_t count = value_integer(row, "count");
    struct finding f = {
        SEVERITY_WARNING,
        "long_step",
        arena_printf(all->arena, "%s of handler %s %s been in one step for over a minute.",
                     findings_count(all, count, "run"), handler, count == 1 ? "has" : "have"),
        .since = value_text(row, "since").p,
        .command = arena_printf(all->arena, "holdfast list --executing --handler %s", handler),
        .handler = handler};
    const struct json_value *task =
        with_example
            ? admin_describe(all->admin, SPAN_NULL, value_text(row, "run_id").p, false, 1).value
            : NULL;
    const struct json_value *executing = json_get(json_at(json_get(task, "runs"), 0), "executing");
    if (executing != NULL) {
        f.cause =
            arena_printf(all->arena, "Still executing %s, on worker %s.",
                         value_text(json_at(json_get(executing, "steps"), 0), "description").p,
                         value_text(executing, "worker").p);
        f.example = value_with(all->arena, NULL, "tenant_id", json_get(task, "tenant_id"));
        f.example = value_with(all->arena, f.example, "task_id", json_get(task, "task_id"));
        f.example = value_with(all->arena, f.example, "run_id", json_get(row, "run_id"));
    }
    findings_add(all, f);
}

void findings_of_work(struct findings *all)
{
    const struct json_value *query = value_with_true(all->arena, NULL, "latest");
    query = value_with_text(all->arena, query, "ended_since", SPAN_LIT("1h"));
    const struct json_value *failures =
        admin_failure_groups(all->admin, value_with_integer(all->arena, query, "limit", GROUPED))
            .value;
    const struct json_value *failing = json_get(failures, "failing");
    if (json_bool(json_get(failing, "complete")))
        add_groups(all, failing);
    else
        add_totals(all, failing);
    add_suspensions(all);
    add_failed(all, failures);
    for (struct json_iter it = json_iter(json_get(all->facts, "long_steps")); json_next(&it);)
        add_long_step(all, it.value, it.index < LISTED);
}
