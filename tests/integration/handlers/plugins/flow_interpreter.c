/* Executes the program in its input; see flow_programs.py. It is built for both versions of flow.h.
 * FLOW_RELEASE stands for the deployed code: "patched" has guarded calls, and "bad" changes the
 * past of every run. "undos" gives every call an undo, and "repriced" also changes its request.
 * "crashes" aborts. Steps append to the file FLOW_STEPS. With FLOW_SERVICE, the tools are
 * functions, whose names end with that of the handler. */
#include <holdfast/flow.h>

#include <fcntl.h>

struct run {
    struct hf *f;
    const char *task;       /* the test's task, followed by the names of the children above */
    yyjson_mut_val *values; /* of the actions that are done, by name */
};

struct step {
    const char *key;
    const char *outcome;
};

static bool execute(struct run *run, yyjson_val *node, const char *path);

static bool is_release(const char *name)
{
    const char *release = getenv("FLOW_RELEASE");
    return release != NULL && strcmp(release, name) == 0;
}

static const char *steps_file(void)
{
    const char *path = getenv("FLOW_STEPS");
    return path != NULL ? path : "/dev/null";
}

static void log_step(struct hf *f, const char *key, const char *what)
{
    const char *line = hf_format(f, "%s %s\n", key, what);
    int file = open(steps_file(), O_WRONLY | O_APPEND | O_CREAT, 0644);
    if (file < 0 || write(file, line, strlen(line)) < 0)
        abort();
    close(file);
}

/* True only the first time for a step, in any process. */
static bool is_first_try(struct hf *f, const char *key)
{
    int file = open(hf_format(f, "%s.%s", steps_file(), key), O_CREAT | O_EXCL | O_WRONLY, 0644);
    return file >= 0 && close(file) == 0;
}

static yyjson_val *work(struct hf *f, void *argument)
{
    const struct step *step = argument;
    if (strcmp(step->outcome, "flaky") == 0 && is_first_try(f, step->key)) {
        hf_retry(f, "flaky", 10);
        return NULL;
    }
    if (strcmp(step->outcome, "fails") == 0 && is_first_try(f, step->key)) {
        hf_fail(f, "broken", "\xff");
        return NULL;
    }
    int64_t part = hf_get_int_or(f, hf_yielded(f), "/part", 0);
    log_step(f, step->key, hf_format(f, "%" PRId64, part));
    if (strcmp(step->outcome, "yields") == 0 && part < 2)
        return hf_yield(f, hf_json(f, "{'part': %" PRId64 "}", part + 1));
    return hf_json(f, "%" PRId64, part);
}

static void note(struct run *run, const char *name, yyjson_val *value)
{
    yyjson_mut_doc *doc = run->f->doc;
    yyjson_mut_obj_add_val(doc, run->values, name, yyjson_val_mut_copy(doc, value));
}

static bool need(struct run *run, struct hf_action *action)
{
    if (!hf_need(run->f, action))
        return false;
    note(run, action->name, action->value);
    return true;
}

static bool has_operation(struct hf *f, const char *name)
{
    yyjson_arr_iter operations = yyjson_arr_iter_with(hf_get(f->context, "/operations"));
    for (yyjson_val *operation; (operation = yyjson_arr_iter_next(&operations)) != NULL;)
        if (yyjson_equals_str(hf_get(operation, "/step_id"), name))
            return true;
    return false;
}

static const char *tool_named(struct hf *f, const char *name)
{
    const char *handler = hf_get_string(f, f->context, "/handler");
    return getenv("FLOW_SERVICE") != NULL ? hf_format(f, "%s_%s", name, handler) : name;
}

static struct hf_action *call(struct run *run, const char *name, const char *outcome, bool undo)
{
    struct hf *f = run->f;
    if (is_release("bad") && has_operation(f, name))
        name = hf_format(f, "bad-%s", name);
    if (is_release("repriced"))
        outcome = "repriced";
    undo |= is_release("undos") || is_release("repriced");
    yyjson_val *request =
        hf_json(f, "{'task': %s, 'name': %s, 'outcome': %s}", run->task, name, outcome);
    return hf_call(f, name, tool_named(f, "act"), request, undo ? tool_named(f, "undo") : NULL);
}

static struct hf_action *call_of(struct run *run, yyjson_val *node, const char *name)
{
    return call(run, name, hf_get_string_or(run->f, node, "/outcome", "ok"),
                hf_get_bool_or(run->f, node, "/undo", false));
}

static yyjson_val *child_input(struct run *run, yyjson_val *node, const char *name)
{
    return hf_json(run->f, "{'task': %s, 'program': %p}",
                   hf_format(run->f, "%s+%s", run->task, name), (void *)hf_get(node, "/body"));
}

static bool execute_children(struct run *run, yyjson_val *node, const char *name)
{
    struct hf *f = run->f;
    yyjson_val *inputs =
        hf_json(f, "[%p, %p]", (void *)child_input(run, node, hf_format(f, "%s:0", name)),
                (void *)child_input(run, node, hf_format(f, "%s:1", name)));
    return need(run, hf_children(f, name, hf_get_string(f, f->context, "/handler"), inputs));
}

/* A signal that loses is then awaited by its own action or by another, so exactly one is needed. */
static bool execute_race(struct run *run, yyjson_val *node, const char *name)
{
    struct hf *f = run->f;
    struct hf_action *called = call_of(run, node, hf_format(f, "%s-call", name));
    struct hf_action *timer =
        hf_sleep(f, hf_format(f, "%s-timer", name), hf_get_int(f, node, "/ms"));
    struct hf_action *signal = NULL;
    if (hf_get_bool(f, node, "/signal"))
        signal = hf_signal(f, hf_format(f, "%s-signal", name), name, HF_FOREVER);
    struct hf_action *race = hf_first(f, name, called, timer, signal, NULL);
    if (!hf_need(f, race))
        return false;
    note(run, hf_format(f, "%s-winner", name), hf_json(f, "%s", race->winner->name));
    if (race->winner == called)
        note(run, called->name, called->value);
    if (signal != NULL && race->winner != signal && !hf_get_bool(f, node, "/again"))
        signal = hf_signal(f, hf_format(f, "%s-later", name), name, HF_FOREVER);
    if (signal != NULL && !hf_need(f, signal))
        return false;
    note(run, name, signal != NULL ? signal->value : NULL);
    return true;
}

static bool execute_patched(struct run *run, yyjson_val *node, const char *name)
{
    struct hf *f = run->f;
    if (is_release("patched") && hf_patched(f, name) &&
        !need(run, call_of(run, node, hf_format(f, "%s-fee", name))))
        return false;
    return need(run, call_of(run, node, name));
}

static bool execute_fallback(struct run *run, yyjson_val *node, const char *name)
{
    struct hf_action *first = call(run, hf_format(run->f, "%s-first", name), "refused", false);
    return hf_failed(run->f, first) != NULL && need(run, call_of(run, node, name));
}

/* The items of "seq" and the rounds of "loop" follow each other; those of "all" do not. */
static bool execute_items(struct run *run, yyjson_val *node, const char *path, bool parallel)
{
    bool done = true;
    yyjson_arr_iter items = yyjson_arr_iter_with(hf_get(node, "/items"));
    for (yyjson_val *item; (done || parallel) && (item = yyjson_arr_iter_next(&items)) != NULL;)
        done &= execute(run, item, path);
    return done;
}

static bool execute_loop(struct run *run, yyjson_val *node, const char *path)
{
    for (int64_t round = 0; round < hf_get_int(run->f, node, "/times"); round++)
        if (!execute(run, hf_get(node, "/body"), hf_format(run->f, "%s_%" PRId64, path, round)))
            return false;
    return true;
}

/* Returns whether the node is done. */
static bool execute(struct run *run, yyjson_val *node, const char *path)
{
    struct hf *f = run->f;
    const char *op = hf_get_string(f, node, "/op");
    const char *name = hf_format(f, "%s%s", hf_get_string_or(f, node, "/id", ""), path);
    const char *key = hf_format(f, "%s+%s", run->task, name);
    if (strcmp(op, "step") == 0)
        return need(
            run, hf_step(f, name, work, &(struct step){key, hf_get_string(f, node, "/outcome")}));
    if (strcmp(op, "call") == 0)
        return need(run, call_of(run, node, name));
    if (strcmp(op, "child") == 0)
        return need(run, hf_child(f, name, hf_get_string(f, f->context, "/handler"),
                                  child_input(run, node, name)));
    if (strcmp(op, "signal") == 0)
        return need(run, hf_signal(f, name, name, HF_FOREVER));
    if (strcmp(op, "sleep") == 0)
        return need(run, hf_sleep_until(f, name,
                                        hf_now(f, hf_format(f, "%s-now", name)) +
                                            hf_get_int(f, node, "/ms")));
    if (strcmp(op, "message") == 0)
        return need(run, hf_publish(f, name, getenv("FLOW_TOPIC"), key, hf_json(f, "{}")));
    if (strcmp(op, "children") == 0)
        return execute_children(run, node, name);
    if (strcmp(op, "fail") == 0) {
        hf_fail(f, "expired", NULL);
        return false;
    }
    if (strcmp(op, "race") == 0)
        return execute_race(run, node, name);
    if (strcmp(op, "patched") == 0)
        return execute_patched(run, node, name);
    if (strcmp(op, "fallback") == 0)
        return execute_fallback(run, node, name);
    if (strcmp(op, "loop") == 0)
        return execute_loop(run, node, path);
    return execute_items(run, node, path, strcmp(op, "all") == 0);
}

/* Whether this run, rather than one that it retries, has written to the journal. */
static bool has_own_journal(struct hf *f)
{
    yyjson_val *last_row = yyjson_arr_get_last(hf_get(f->context, "/journal"));
    return yyjson_equals(hf_get(last_row, "/run_id"), hf_get(f->context, "/run_id"));
}

/* The input is {task, program}, and may have the input of the `next` link. */
static void interpret(struct hf *f)
{
    struct run run = {f, hf_get_string(f, f->input, "/task"), yyjson_mut_obj(f->doc)};
    if (is_release("crashes"))
        abort();
    if (is_release("bad") && has_own_journal(f))
        hf_publish(f, "bad", getenv("FLOW_TOPIC"), "bad", f->input);
    if (!execute(&run, hf_get(f->input, "/program"), ""))
        return;
    if (hf_get(f->input, "/next") != NULL)
        hf_continue_as_new(f, hf_get(f->input, "/next"));
    else
        hf_succeed(f, hf_value(f, run.values));
}

HF_HANDLER(interpret);
