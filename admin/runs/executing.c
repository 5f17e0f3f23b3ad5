// Says what is known about the steps that a run is executing.
//
// A worker names its long steps when it answers a ping. An SDK before 0.8.0 does not, nor does a
// worker whose event loop is blocked. A step is then known only if it has saved progress.
#include "admin/repair_int.h"

enum { MAX_STEPS = 20 };

static const struct json_value *own_progress(const struct json_value *run)
{
    const struct json_value *checkpoint = json_get(run, "checkpoint");
    bool own = span_eq(value_text(checkpoint, "$progress_of"), value_text(run, "run_id"));
    return own ? json_get(checkpoint, "$progress") : NULL;
}

static const struct json_value *last_record(const struct json_value *run, struct span name)
{
    const struct json_value *last = NULL;
    for (struct json_iter it = json_iter(json_get(run, "steps")); json_next(&it);)
        if (span_eq(value_text(it.value, "name"), name))
            last = it.value;
    return last;
}

// The report is a few seconds old, so the journal may have the end of an attempt that it lists.
static bool has_ended(const struct json_value *run, const struct json_value *step)
{
    const struct json_value *record = last_record(run, value_text(step, "name"));
    return record != NULL && !span_eq_text(value_text(record, "status"), "attempt_failed");
}

static const char *last_result(const struct json_value *run)
{
    const char *name = NULL;
    for (struct json_iter it = json_iter(json_get(run, "steps")); json_next(&it);)
        if (!span_eq_text(value_text(it.value, "status"), "attempt_failed"))
            name = value_text(it.value, "name").p;
    return name;
}

// A null name stands for a step that is not known, and "$task" for the task function.
static struct json_node *step_node(struct json_builder *b, const struct json_value *run,
                                   struct span name, const struct json_value *reported)
{
    bool is_step = !span_is_null(name) && !span_eq_text(name, "$task");
    struct text description CLEANUP(text_free) = TEXT_EMPTY;
    if (is_step)
        text_addf(&description, "step %.*s", SPAN_ARG(name));
    else if (!span_is_null(name))
        text_add_str(&description, "the task function");
    else if (last_result(run) != NULL)
        text_addf(&description, "the code after step %s", last_result(run));
    else
        text_add_str(&description, "the task's code");
    const struct json_value *failures =
        is_step ? json_get(last_record(run, name), "attempt") : json_get(run, "failures");
    const struct json_value *attempt = json_get(reported, "attempt");
    const struct json_value *progress =
        span_is_null(name) ? NULL : json_get_span(own_progress(run), name);
    struct json_node *step = json_new_object(b);
    json_put_text(b, step, "name", is_step ? name : SPAN_NULL);
    json_put_text(b, step, "description", text_span(&description));
    json_put_copy(b, step, "since", json_get(reported, "since"));
    json_put_integer(b, step, "attempt",
                     (int64_t)(attempt != NULL ? json_number(attempt) : json_number(failures) + 1));
    if (progress != NULL)
        json_put_copy(b, step, "progress", progress);
    return step;
}

struct json_node *executing_report(struct json_builder *b, const struct json_value *run,
                                   const struct json_value *reported)
{
    struct json_node *report = json_new_copy(b, reported), *steps = json_new_array(b);
    const struct json_value *named = json_get(reported, "steps");
    size_t n = 0;
    for (struct json_iter it = json_iter(named); json_next(&it);)
        if (!has_ended(run, it.value)) {
            json_push(b, steps, step_node(b, run, value_text(it.value, "name"), it.value));
            n++;
        }
    if (named == NULL) {
        for (struct json_iter it = json_iter(own_progress(run)); n < MAX_STEPS && json_next(&it);
             n++)
            json_push(b, steps, step_node(b, run, it.key, reported));
        if (n == 0)
            json_push(b, steps, step_node(b, run, SPAN_NULL, reported));
    } else if (n == 0) {
        return NULL;
    }
    json_set(b, report, SPAN_LIT("steps"), steps);
    return report;
}
