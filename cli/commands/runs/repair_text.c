#include "cli/commands/runs/repair_text.h"

#include "cli/session.h"

enum { VALUE_SHOWN = 160 };

static bool is(const struct json_value *object, const char *key, const char *text)
{
    return span_eq_text(json_text(json_get(object, key)), text);
}

static void add_name(struct text *t, const struct json_value *object, const char *key)
{
    text_add_json(t, span_of(field_text(object, key)));
}

static void add_value(struct text *t, const struct json_value *value, bool whole,
                      struct arena *arena)
{
    struct span json = json_write(value, arena);
    size_t n = whole || json.n <= VALUE_SHOWN ? json.n : VALUE_SHOWN;
    while (n < json.n && ((unsigned char)json.p[n] & 0xC0) == 0x80)
        n--;
    text_addf(t, "%.*s", (int)n, json.p);
    if (n < json.n)
        text_addf(t, "... (%zu bytes)", json.n);
}

static void add_error(struct text *t, const struct json_value *error, bool whole,
                      struct arena *arena)
{
    const struct json_value *detail = json_get(error, "detail");
    add_value(t, detail != NULL ? detail : error, whole, arena);
    const char *traceback = whole ? field_text(error, "traceback") : "";
    for (const char *c = traceback; *c != '\0'; c++) {
        if (c == traceback || c[-1] == '\n')
            text_add_str(t, "\n      | ");
        if (*c != '\n')
            text_add_char(t, *c);
    }
}

void steps_text(const struct json_value *steps, bool whole, struct arena *arena, struct text *t)
{
    for (struct json_iter it = json_iter(steps); json_next(&it);) {
        const struct json_value *step = it.value, *error = json_get(step, "error");
        bool succeeded = is(step, "status", "succeeded");
        const char *at = field_text(step, "at");
        text_addf(t, "    %.10s %.8s  ", at, *at != '\0' ? at + sizeof("2030-01-31") : at);
        add_name(t, step, "name");
        text_add_str(t, succeeded ? ": succeeded" : ": failed");
        if (json_is(json_get(step, "duration_ms"), JSON_NUMBER))
            text_addf(t, " in %lld ms", field_integer(step, "duration_ms"));
        if (field_integer(step, "attempt") > is(step, "status", "succeeded"))
            text_addf(t, ", attempt %lld", field_integer(step, "attempt"));
        if (json_get(step, "raw") != NULL) {
            text_addf(t, whole ? "  %s" : "  %.160s", field_text(step, "raw"));
        } else if (succeeded && json_get(step, "result") != NULL) {
            text_add_str(t, "  ");
            add_value(t, json_get(step, "result"), whole, arena);
        } else if (json_kind(error) != JSON_NULL) {
            text_add_str(t, "  ");
            add_error(t, error, whole, arena);
        }
        text_add_char(t, '\n');
    }
}

static const char *state_text(const struct json_value *call)
{
    if (is(call, "state", "kept") && json_get(call, "entity") != NULL)
        return "kept: the event has no undo";
    if (is(call, "state", "kept"))
        return is(call, "tool_name", "holdfast.task")         ? "kept: a detached child"
               : *field_text(call, "compensate_tool") == '\0' ? "kept: its tool has no compensation"
                                                              : "kept: recorded as standing";
    return is(call, "state", "pending")     ? "to be undone"
           : is(call, "state", "unsettled") ? "waiting for its outcome"
           : is(call, "state", "undoing")   ? "being undone"
           : is(call, "state", "failed")    ? "could not be undone"
                                            : field_text(call, "state");
}

static void add_call_name(struct text *t, const struct json_value *call)
{
    text_add_str(t, "    ");
    add_name(t, call, "step_id");
    if (json_get(call, "entity") != NULL)
        text_addf(t, " (entity %s)", field_text(call, "entity"));
    else if (is(call, "tool_name", "holdfast.undo"))
        text_addf(t, " (undo with tool %s)", field_text(call, "compensate_tool"));
    else
        text_addf(t, " (tool %s)", field_text(call, "tool_name"));
    text_add_str(t, " of task ");
    add_name(t, call, "task_id");
}

static void rollback_calls_text(const struct json_value *rollback, struct text *t)
{
    const struct json_value *calls = json_get(rollback, "calls");
    for (struct json_iter it = json_iter(calls); json_next(&it);) {
        add_call_name(t, it.value);
        text_addf(t, ": %s%s\n", state_text(it.value),
                  json_bool(json_get(it.value, "unconfirmed")) ? ", unconfirmed" : "");
    }
    long long more = field_integer(rollback, "total") - (long long)json_count(calls);
    if (more > 0)
        text_addf(t, "    and %lld older calls\n", more);
    if (field_integer(rollback, "unconfirmed") > 0)
        text_addf(t,
                  "    unconfirmed: %lld; a request of an interrupted step can take effect after "
                  "its undo, so check that service\n",
                  field_integer(rollback, "unconfirmed"));
    if (*field_text(rollback, "lost_calls") != '\0')
        text_addf(t,
                  "    not undone, because the database lost them with any undos: %s\n"
                  "    check their effects yourself\n",
                  field_text(rollback, "lost_calls"));
    if (field_integer(rollback, "earlier_links") > 0)
        text_addf(t, "    not undone: the calls of %lld runs that continued as new\n",
                  field_integer(rollback, "earlier_links"));
}

static void add_rollback(struct text *t, const struct json_value *rollback)
{
    const struct json_value *waiting = json_get(rollback, "waiting");
    if (json_bool(json_get(rollback, "uncounted")))
        text_addf(t, "  %-10s in progress: its calls are being counted", "rollback");
    else
        text_addf(t, "  %-10s %s: %lld of %lld calls undone, %lld kept", "rollback",
                  *field_text(rollback, "ended_at") != '\0' ? "ended" : "in progress",
                  field_integer(rollback, "undone"), field_integer(rollback, "total"),
                  field_integer(rollback, "kept"));
    text_add_str(t, *field_text(rollback, "by") != '\0' ? "; by " : "");
    add_name(t, rollback, "by");
    text_add_str(t, *field_text(rollback, "reason") != '\0' ? "; " : "");
    add_name(t, rollback, "reason");
    text_add_char(t, '\n');
    static const char *const lines[] = {"message", "advice"};
    for (size_t i = 0; i < COUNT_OF(lines); i++)
        if (*field_text(waiting, lines[i]) != '\0')
            text_addf(t, "  %-10s %s\n", "", field_text(waiting, lines[i]));
    rollback_calls_text(rollback, t);
}

static void add_standing(struct text *t, const struct json_value *run)
{
    const struct json_value *standing = json_get(run, "standing");
    const char *id = field_text(run, "run_id");
    if (standing == NULL)
        return;
    if (json_get(standing, "uncounted") != NULL) {
        text_addf(t, "  %-10s not rolled back; to list them, use holdfast rollback %s --dry-run\n",
                  "effects", id);
        return;
    }
    text_addf(t, "  %-10s these stand; the run was not rolled back\n", "effects");
    for (struct json_iter it = json_iter(json_get(standing, "calls")); json_next(&it);) {
        add_call_name(t, it.value);
        if (is(it.value, "state", "pending"))
            text_addf(t, ": a rollback would send %s\n", field_text(it.value, "compensate_tool"));
        else
            text_addf(t, ": %s\n", state_text(it.value));
    }
    if (json_bool(json_get(standing, "can_roll_back")))
        text_addf(t, "  %-10s Undo them with holdfast rollback %s --reason TEXT\n", "", id);
}

static void add_left_over(struct text *t, const struct json_value *run)
{
    for (struct json_iter it = json_iter(json_get(run, "left_over")); json_next(&it);) {
        if (it.index == 0)
            text_addf(t, "  %-10s %s\n", "left over",
                      "effects of earlier runs that this run has not adopted");
        const char *child = field_text(it.value, "child_task_id");
        text_add_str(t, "    ");
        add_name(t, it.value, "operation_id");
        text_addf(t, " (%s %s)\n", *child != '\0' ? "task" : "tool",
                  *child != '\0' ? child : field_text(it.value, "tool_name"));
    }
    if (json_bool(json_get(run, "left_over_truncated")))
        text_add_str(t, "    and more\n");
}

// A shortened list: counts, and the failed attempts first.
static void add_latest_steps(struct text *t, const struct json_value *run, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *failed = json_new_array(b), *succeeded = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(run, "steps")); json_next(&it);)
        json_push(b, is(it.value, "status", "succeeded") ? succeeded : failed,
                  json_new_copy(b, it.value));
    const struct json_value *first = json_seal(b, failed), *second = json_seal(b, succeeded);
    text_addf(t, "  %-10s only the latest: %zu failed, %zu succeeded; see holdfast steps %s\n",
              "steps", json_count(first), json_count(second), field_text(run, "run_id"));
    steps_text(first, false, arena, t);
    steps_text(second, false, arena, t);
}

void repairs_text(const struct json_value *run, struct arena *arena, struct text *t)
{
    const struct json_value *steps = json_get(run, "steps");
    bool shortened = json_bool(json_get(run, "steps_truncated"));
    if (*field_text(run, "steps_error") != '\0')
        text_addf(t, "  %-10s incomplete: %s\n", "steps", field_text(run, "steps_error"));
    else if (json_count(steps) > 0 && !shortened)
        text_add_str(t, "  steps\n");
    if (shortened)
        add_latest_steps(t, run, arena);
    else
        steps_text(steps, false, arena, t);
    if (json_is(json_get(run, "rollback"), JSON_OBJECT))
        add_rollback(t, json_get(run, "rollback"));
    add_standing(t, run);
    add_left_over(t, run);
}

static void add_decision(struct text *t, const struct json_value *item)
{
    if (is(item, "decision", "reuse")) {
        text_add_str(t, ": is reused for the call ");
        add_name(t, item, "call");
        text_add_str(t, ", whatever its request\n");
    } else if (*field_text(item, "decision") != '\0') {
        text_addf(t, ": %s\n",
                  is(item, "decision", "undo")
                      ? "is undone first"
                      : "is left; it holds only a call with its name or request");
    } else {
        const char *name = field_text(item, "name");
        text_addf(t, ": %s\n          to decide now: --reuse CALL=%s", field_text(item, "note"),
                  name);
        if (json_bool(json_get(item, "undoable")))
            text_addf(t, ", --undo %s", name);
        text_addf(t, " or --leave %s\n", name);
    }
}

static void add_actions(struct text *t, const char *title, const struct json_value *actions,
                        bool after_cut)
{
    size_t n = 0;
    for (struct json_iter it = json_iter(actions); json_next(&it);) {
        if ((json_get(it.value, "operation_id") != NULL) != after_cut)
            continue;
        if (n++ == 0)
            text_addf(t, "%s\n", title);
        const char *tool = field_text(it.value, "tool_name");
        text_addf(t, "  %-7s ", field_text(it.value, "kind"));
        add_name(t, it.value, "name");
        if (*tool != '\0')
            text_addf(t, " (tool %s)", tool);
        if (after_cut)
            add_decision(t, it.value);
        else
            text_addf(t, ": %s\n", field_text(it.value, "note"));
    }
    if (n == 0 && !after_cut)
        text_addf(t, "%s nothing%s\n", title, json_count(actions) > 0 ? " before the cut" : "");
}

static void add_signals(struct text *t, const struct json_value *signals)
{
    for (struct json_iter it = json_iter(signals); json_next(&it);) {
        const char *name = field_text(it.value, "signal");
        text_addf(t, "%s  signal  %s of task ", it.index == 0 ? "consumed after the cut:\n" : "",
                  name);
        add_name(t, it.value, "task_id");
        if (is(it.value, "decision", "reuse"))
            text_add_str(t, ": is received again\n");
        else if (is(it.value, "decision", "leave"))
            text_add_str(t, ": is left; the retry waits for a new one\n");
        else
            text_addf(t, "\n          to decide now: --reuse signal:%s or --leave signal:%s\n",
                      name, name);
    }
}

static void retry_preview_text(const struct json_value *preview, struct text *t)
{
    text_addf(t, "preview of a retry of run %s; nothing was changed\n",
              field_text(preview, "run_id"));
    if (*field_text(preview, "resumes") != '\0')
        text_addf(t, "continues from the checkpoint of run %s\n", field_text(preview, "resumes"));
    add_actions(t, "reuses:", json_get(preview, "reused"), false);
    if (json_count(json_get(preview, "repeated")) > 0)
        add_actions(t, "executes or sends again:", json_get(preview, "repeated"), false);
    else
        text_addf(t, "executes or sends again: %s\n",
                  json_count(json_get(preview, "reused")) > 0 ||
                          *field_text(preview, "resumes") != '\0'
                      ? "the handler's code, except what is reused"
                      : "all of the handler's code");
    add_actions(t, "stands after the cut:", json_get(preview, "reused"), true);
    add_signals(t, json_get(preview, "signals"));
    if (*field_text(preview, "warning") != '\0')
        text_addf(t, "warning: %s\n", field_text(preview, "warning"));
    if (*field_text(preview, "refusal") != '\0')
        text_addf(t, "it would be refused now: %s\n", field_text(preview, "refusal"));
}

void print_retry_preview(const struct admin_reply *r)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    retry_preview_text(r->value, &t);
    print_safely(stdout, text_span(&t).p);
}

static void add_undos(struct text *t, const struct json_value *undos, const char *verb)
{
    for (struct json_iter it = json_iter(undos); json_next(&it);) {
        const char *tool = field_text(it.value, "compensate_tool");
        text_addf(t, "  %s undo: ", verb);
        add_name(t, it.value, "step_id");
        text_addf(t, " (tool %s) of task ",
                  *tool != '\0' ? tool : field_text(it.value, "tool_name"));
        add_name(t, it.value, "task_id");
        text_add_str(t, is(it.value, "state", "unsettled")
                            ? ", if the call succeeds and has an undo\n"
                            : "\n");
    }
}

// What the cancellation of a child does to its parent.
static void add_parent(struct text *t, const struct json_value *parent)
{
    if (parent == NULL)
        return;
    text_add_str(t, "  its parent ");
    add_name(t, parent, "task_id");
    text_add_str(t, " would fail, unless its code handles the cancellation\n");
    if (!json_is(json_get(parent, "undos"), JSON_ARRAY))
        text_add_str(t, "  that failure may start undos; the parent has too many calls to list\n");
    add_undos(t, json_get(parent, "undos"), "that failure would start");
}

static void print_calls(const struct admin_reply *r, const char *accepted)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    const struct json_value *rollback = json_get(r->value, "rollback");
    const char *detail = field_text(r->value, "detail");
    if (r->outcome == OUTCOME_OK || r->outcome == OUTCOME_CANCELLED)
        text_addf(&t, "run %s %s\n", field_text(r->value, "run_id"), accepted);
    else
        text_addf(&t, "%s: %s\n", outcome_word(r->outcome),
                  *detail != '\0' ? detail : outcome_sentence(r->outcome));
    if (json_is(rollback, JSON_OBJECT) && field_integer(rollback, "total") == 0 &&
        json_get(rollback, "lost_calls") == NULL && json_get(rollback, "uncounted") == NULL)
        text_add_str(&t, "    no call has had an effect\n");
    rollback_calls_text(rollback, &t);
    add_parent(&t, json_get(r->value, "parent"));
    print_safely(stdout, text_span(&t).p);
}

// The calls would be listed as they are before the pods have applied the decision.
static bool print_kept(const struct admin_reply *r, const char *accepted)
{
    if (r->outcome != OUTCOME_OK || !json_bool(json_get(r->value, "keep")))
        return false;
    printf("run %s %s\n", field_text(r->value, "run_id"), accepted);
    return true;
}

void print_rollback(const struct admin_reply *r)
{
    if (print_kept(r, "keeps its remaining effects; no further undo is sent"))
        return;
    print_calls(r, r->outcome == OUTCOME_CANCELLED
                       ? "is cancelled and being rolled back; holdfast show reports the progress"
                       : "is being rolled back; holdfast show reports the progress");
}

void print_rollback_preview(const struct admin_reply *r)
{
    if (print_kept(r, "would keep its remaining effects; nothing was changed"))
        return;
    print_calls(r, "would be rolled back in this order; nothing was changed");
}

void print_undos(const struct json_value *cancellation, const char *verb)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    add_undos(&t, json_get(cancellation, "undos"), verb);
    add_parent(&t, json_get(cancellation, "parent"));
    print_safely(stdout, text_span(&t).p);
}
