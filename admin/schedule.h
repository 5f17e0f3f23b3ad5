// Cron schedules. Ownership, threads and errors are as in admin/admin.h.
#ifndef HOLDFAST_ADMIN_SCHEDULE_H
#define HOLDFAST_ADMIN_SCHEDULE_H

#include "admin/admin.h"

// Creates or replaces a schedule. `spec` is an object with cron and handler, and optionally input,
// time_zone, missed, overlap, priority and max_attempts. A null tenant is the default tenant.
// Reply: {"outcome", "schedule"}.
struct admin_reply admin_schedule_set(struct admin *a, struct span tenant, struct span name,
                                      const struct json_value *spec, const char *by);
// `action` is "pause", "resume" or "delete". Tenant and reply are as above.
struct admin_reply admin_schedule_control(struct admin *a, struct span tenant, struct span name,
                                          const char *action, const char *by);
// Reply: {"schedules": [...]}. A null tenant lists all tenants.
struct admin_reply admin_schedule_list(struct admin *a, struct span tenant);
// The same with each schedule's input, which is masked, and null for viewers.
struct admin_reply admin_schedules(struct admin *a, struct span tenant);
// Creates a task now, even if the schedule is paused. Reply: {"outcome", "run_id", "task_id"}.
// A `request_id`, which may be null, creates one task at most.
struct admin_reply admin_schedule_run(struct admin *a, struct span tenant, struct span name,
                                      struct span request_id);

// Fires the past times of `query`, {tenant, name, since, until}, that have had no task. Replies
// with {created, skipped}. It can be repeated after a failure. With {dry_run: true} it changes
// nothing, and the reply also has dry_run and the `times` that would fire.
struct admin_reply admin_schedule_backfill(struct admin *a, const struct json_value *query);

enum missed_action { MISSED_TIMES_LIST, MISSED_TIMES_FIRE, MISSED_TIMES_DISMISS };
// Lists or fires the oldest 1,000 times that the schedule has missed and keeps, and replies as a
// backfill does, with the number of those `remaining`. Or dismisses all, and replies {dismissed}.
struct admin_reply admin_schedule_missed(struct admin *a, struct span tenant, struct span name,
                                         enum missed_action action);

#endif
