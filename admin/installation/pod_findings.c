// The findings that come from the log events in base/problems.tbl.h.
#include "admin/installation/findings_int.h"

#include "base/problems.h"

static enum severity severity_named(const char *name)
{
    return strcmp(name, "error") == 0     ? SEVERITY_ERROR
           : strcmp(name, "warning") == 0 ? SEVERITY_WARNING
                                          : SEVERITY_NOTE;
}

// `place` says which processes have the problem.
static void add_problem(struct findings *all, const struct problem *problem, const char *since,
                        const char *place)
{
    const char *message =
        *problem->subject == '\0'
            ? arena_printf(all->arena, "%s.", problem->message)
            : arena_printf(all->arena, "%s (%s).", problem->message, problem->subject);
    const char *detail = *problem->detail == '\0' ? problem->event : problem->detail;
    findings_add(all, (struct finding){severity_named(problem->severity), "pod_problem", message,
                                       .cause = arena_printf(all->arena, "%s (%s)", detail, place),
                                       .since = since, .advice = problem->advice,
                                       .event = problem->event});
}

static bool has_item(const struct json_value *list, const char *key, const char *value)
{
    for (struct json_iter it = json_iter(list); json_next(&it);)
        if (span_eq_text(value_text(it.value, key), value))
            return true;
    return false;
}

// `reported` is an entry of reported_problems().
static void add_reported(struct findings *all, const struct json_value *reported)
{
    const struct problem problem = {.event = text_of(reported, "event"),
                                    .severity = text_of(reported, "severity"),
                                    .message = text_of(reported, "message"),
                                    .advice = text_of(reported, "advice"),
                                    .subject = findings_joined(all, json_get(reported, "subjects")),
                                    .detail = text_of(reported, "detail")};
    // An application that starts on no pod is the finding application_down.
    if (strcmp(problem.event, "worker.ended") == 0 &&
        has_item(json_get(all->status, "workers_down"), "name", problem.subject))
        return;
    const char *pods = findings_joined(all, json_get(reported, "pods"));
    add_problem(all, &problem, text_of(reported, "since"),
                arena_printf(all->arena, "pods: %s", pods));
}

void findings_of_pod_problems(struct findings *all)
{
    const struct json_value *reported = json_get(all->facts, "pod_problems");
    for (struct json_iter it = json_iter(reported); json_next(&it);)
        add_reported(all, it.value);
    // The process of holdfast serve is no pod, and sends no report.
    struct problem *own;
    size_t n = problems_list(clock_mono_us(), all->arena, &own);
    for (const struct problem *problem = own; problem < own + n; problem++)
        if (!has_item(reported, "event", problem->event))
            add_problem(all, problem,
                        clock_format(clock_wall_us() - problem->age_ms * CLOCK_MS,
                                     arena_alloc(all->arena, CLOCK_TEXT_SIZE)),
                        "on this server");
}
