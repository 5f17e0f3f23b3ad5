// The findings about the times that schedules have missed and keep.
#include "admin/installation/findings_int.h"

enum { LISTED_SCHEDULES = 5 };

// `schedule` is an entry of schedules_with_missed_times().
static void add_schedule(struct findings *all, const struct json_value *schedule)
{
    const char *name = text_of(schedule, "name"), *tenant = text_of(schedule, "tenant_id");
    const char *command =
        span_eq_text(span_of(tenant), "default")
            ? arena_printf(all->arena, "holdfast schedule missed %s", name)
            : arena_printf(all->arena, "holdfast schedule missed %s --tenant %s", name, tenant);
    const char *message = arena_printf(
        all->arena, "Schedule %s has not fired for %s.", findings_schedule_name(all, schedule),
        findings_count(all, value_integer(schedule, "count"), "missed time"));
    const struct json_value *action = findings_action(all, "decide_missed", "schedule", name);
    findings_add(
        all,
        (struct finding){
            SEVERITY_WARNING, "schedule_missed", message, .since = text_of(schedule, "first_at"),
            .advice = "Fire them with --fire, or drop them with --dismiss. If the job needs "
                      "only its latest time, also set schedule_missed = latest.",
            .command = command, .handler = text_of(schedule, "handler"),
            .action = value_with_text(all->arena, action, "tenant", span_of(tenant))});
}

void findings_of_missed_times(struct findings *all)
{
    const struct json_value *schedules = json_get(all->facts, "missed_times");
    for (struct json_iter it = json_iter(schedules); json_next(&it) && it.index < LISTED_SCHEDULES;)
        add_schedule(all, it.value);
    if (json_count(schedules) <= LISTED_SCHEDULES)
        return;
    const char *more =
        findings_count(all, (int64_t)json_count(schedules) - LISTED_SCHEDULES, "more schedule");
    findings_add(all, (struct finding){SEVERITY_WARNING, "schedule_missed",
                                       arena_printf(all->arena, "At least %s missed times.", more),
                                       .command = "holdfast schedule list"});
}
