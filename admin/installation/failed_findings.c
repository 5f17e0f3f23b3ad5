// The findings about runs that have failed in the last hour, and the builds under which they did.
#include "admin/installation/findings_int.h"

// A pod reports the build of a handler without an SDK only after it has begun to run tasks.
static constexpr double REPORT_DELAY_SECONDS = 5;

// The item of admin_runs() if the run matches the query, or NULL.
static const struct json_value *find_run(const struct findings *all, struct span run_id,
                                         const struct json_value *query)
{
    if (span_is_null(run_id))
        return nullptr;
    struct json_builder *b = json_builder_new(all->arena);
    struct json_node *ids = json_new_array(b);
    json_push(b, ids, json_new_text(b, run_id));
    query = value_with(all->arena, query, "run", json_seal(b, ids));
    return json_at(json_get(admin_runs(all->admin, query).value, "items"), 0);
}

// `deploy` is an entry of recent_deploys().
static const struct json_value *shown_deploy(const struct findings *all,
                                             const struct json_value *deploy)
{
    const struct json_value *shown =
        value_with(all->arena, nullptr, "build", json_get(deploy, "build"));
    return value_with(all->arena, shown, "at", json_get(deploy, "at"));
}

const struct json_value *findings_failing_build(const struct findings *all,
                                                const struct finding *failure)
{
    const struct json_value *deploys =
        json_get(json_get(all->facts, "recent_deploys"), failure->handler);
    for (struct json_iter it = json_iter(deploys); failure->since != nullptr && json_next(&it);) {
        double later_by =
            findings_age(all, failure->since) - findings_age(all, text_of(it.value, "at"));
        if (json_bool(json_get(it.value, "of_worker"))) {
            // Several builds can serve at once, so the time alone does not tell.
            const struct json_value *query =
                value_with(all->arena, nullptr, "last_build", json_get(it.value, "build"));
            if (later_by <= 0 &&
                find_run(all, value_text(failure->example, "run_id"), query) != nullptr)
                return shown_deploy(all, it.value);
        } else if (later_by <= REPORT_DELAY_SECONDS) {
            return later_by <= 0 ? shown_deploy(all, it.value) : nullptr;
        }
    }
    return nullptr;
}

// `f` has the handler, the time, and what is known of the error.
static void add_failed(struct findings *all, int64_t count, bool complete, struct finding f)
{
    f.severity = SEVERITY_WARNING;
    f.kind = "failed_runs";
    f.message =
        arena_printf(all->arena, "%s%s of handler %s failed in the last hour.",
                     complete ? "" : "At least ", findings_count(all, count, "run"), f.handler);
    f.command = "holdfast failures --ended-since 1h";
    f.deploy = findings_failing_build(all, &f);
    findings_add(all, f);
}

// One finding for each error.
static void add_groups(struct findings *all, const struct json_value *failures)
{
    bool complete = json_bool(json_get(failures, "complete"));
    size_t listed = 0;
    for (struct json_iter it = json_iter(json_get(failures, "items")); json_next(&it);) {
        const char *handler = text_of(it.value, "handler");
        if (!findings_has_room(all, "failed_runs", handler, listed))
            continue;
        listed++;
        add_failed(all, value_integer(it.value, "count"), complete,
                   (struct finding){.cause = findings_error_text(all, it.value),
                                    .since = complete ? text_of(it.value, "first_at") : nullptr,
                                    .handler = handler,
                                    .group = text_of(it.value, "group"),
                                    .example = json_get(it.value, "example")});
    }
    findings_add_more(all, SEVERITY_WARNING, "failed_runs",
                      (size_t)value_integer(failures, "groups") - listed, "failed runs");
}

// The commonest error among the runs that were read, or else that of the handler's newest failure.
static struct finding sample_of(const struct findings *all, const struct json_value *failures,
                                const struct json_value *total)
{
    for (struct json_iter it = json_iter(json_get(failures, "items")); json_next(&it);)
        if (span_eq(value_text(it.value, "handler"), value_text(total, "handler")))
            return (struct finding){.cause = findings_error_text(all, it.value),
                                    .example = json_get(it.value, "example")};
    const struct json_value *run = find_run(all, value_text(total, "run_id"), nullptr);
    if (run == nullptr)
        return (struct finding){0};
    const struct json_value *example =
        value_with(all->arena, nullptr, "tenant_id", json_get(run, "tenant_id"));
    example = value_with(all->arena, example, "task_id", json_get(run, "task_id"));
    example = value_with(all->arena, example, "run_id", json_get(run, "run_id"));
    return (struct finding){.cause = findings_error_text(all, run), .example = example};
}

// One finding for each entry of failed_handlers(), so that one handler does not hide the others.
static void add_totals(struct findings *all, const struct json_value *failures,
                       const struct json_value *totals)
{
    size_t listed = 0;
    for (struct json_iter it = json_iter(totals); json_next(&it);) {
        const char *handler = text_of(it.value, "handler");
        if (!findings_has_room(all, "failed_runs", handler, listed))
            continue;
        listed++;
        struct finding f = sample_of(all, failures, it.value);
        f.handler = handler;
        f.since = text_of(it.value, "since");
        add_failed(all, value_integer(it.value, "count"), json_bool(json_get(it.value, "complete")),
                   f);
    }
    findings_add_more(all, SEVERITY_WARNING, "failed_runs", json_count(totals) - listed,
                      "failed runs");
}

void findings_of_failed_runs(struct findings *all, const struct json_value *failures)
{
    const struct json_value *totals = json_get(all->facts, "failed_handlers");
    if (json_bool(json_get(failures, "complete")) || json_count(totals) == 0)
        add_groups(all, failures);
    else
        add_totals(all, failures, totals);
}
