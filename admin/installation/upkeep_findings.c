// The findings about background work that is stuck: follow-ups, schedules, signals and the purge.
#include "admin/installation/findings_int.h"

enum { LISTED_SCHEDULES = 5 };
// The thresholds are those of doctor.
static constexpr double PURGE_LAG_SECONDS = 3600;
static constexpr double TOAST_SHARE = 0.25;

static bool is_overdue_with(const struct findings *all, const struct json_value *schedule)
{
    for (struct json_iter it = json_iter(json_get(all->facts, "schedules")); json_next(&it);)
        if (span_eq(value_text(it.value, "tenant_id"), value_text(schedule, "tenant_id")) &&
            span_eq(value_text(it.value, "name"), value_text(schedule, "name")) &&
            span_eq_text(value_text(it.value, "error"), text_of(schedule, "error")))
            return true;
    return false;
}

// `row` is a row of workflow_problems(), here and below.
static void add_invalid_schedule(struct findings *all, const struct json_value *row)
{
    const char *name = findings_schedule_name(all, row);
    findings_add(all, (struct finding){
                          SEVERITY_ERROR, "schedule_invalid",
                          arena_printf(all->arena, "Schedule %s cannot fire as declared.", name),
                          .cause = text_of(row, "error"),
                          .advice = "Correct its declaration, or use holdfast schedule set.",
                          .command = "holdfast doctor"});
}

static void add_followups(struct findings *all, const struct json_value *row)
{
    const char *message = arena_printf(
        all->arena, "An error holds up %s of the kind %s, so child tasks or keys wait.",
        findings_count(all, value_integer(row, "count"), "follow-up"), text_of(row, "kind"));
    findings_add(all, (struct finding){SEVERITY_ERROR, "followups_failing", message,
                                       .cause = text_of(row, "error"),
                                       .advice = "Remove the cause, or cancel the run.",
                                       .command = "holdfast doctor"});
}

static void check_errors(struct findings *all)
{
    int64_t schedules = 0;
    for (struct json_iter it = json_iter(json_get(all->facts, "errors")); json_next(&it);)
        if (!span_eq_text(value_text(it.value, "kind"), "schedule"))
            add_followups(all, it.value);
        else if (!is_overdue_with(all, it.value) && schedules++ < LISTED_SCHEDULES)
            add_invalid_schedule(all, it.value);
    if (schedules <= LISTED_SCHEDULES)
        return;
    const char *more = findings_count(all, schedules - LISTED_SCHEDULES, "more schedule");
    findings_add(all, (struct finding){SEVERITY_ERROR, "schedule_invalid",
                                       arena_printf(all->arena, "At least %s cannot fire.", more),
                                       .command = "holdfast doctor"});
}

static void check_mailboxes(struct findings *all)
{
    const struct json_value *stalled = json_get(all->facts, "stalled_tasks");
    int64_t count = value_integer(stalled, "count");
    if (count > 0)
        findings_add(all, (struct finding){SEVERITY_WARNING, "signals_waiting",
                                           arena_printf(all->arena, "Signals wait for %s.",
                                                        findings_count(all, count, "failed task")),
                                           .since = text_of(stalled, "since"),
                                           .advice = "Retry each task, or start its next run.",
                                           .command = "holdfast mailbox list"});
}

static void check_storage(struct findings *all)
{
    double lag = json_number(json_get(all->facts, "purge_lag_seconds"));
    if (lag > PURGE_LAG_SECONDS)
        findings_add(all,
                     (struct finding){SEVERITY_WARNING, "purge_behind",
                                      arena_printf(all->arena,
                                                   "The purge is %s behind, so the database grows.",
                                                   findings_duration(all, lag)),
                                      .command = "holdfast doctor", .effect_of = ROLE_STOPS_ALL});
    const struct json_value *toast = json_get(all->facts, "toast");
    double share = json_number(json_get(toast, "values")) / UINT32_MAX;
    if (share >= TOAST_SHARE)
        findings_add(all, (struct finding){
                              SEVERITY_WARNING, "large_values",
                              arena_printf(all->arena,
                                           "Table %s may have used %.0f%% of PostgreSQL's "
                                           "identifiers for large values, which slows writes.",
                                           text_of(toast, "table"), 100 * share),
                              .advice = "Shorten retention, or store large payloads elsewhere."});
}

void findings_of_upkeep(struct findings *all)
{
    check_errors(all);
    check_mailboxes(all);
    check_storage(all);
}
