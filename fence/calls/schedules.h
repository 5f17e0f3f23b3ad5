// Bindings of the schedule functions; see schedules/schedules.sql.
#ifndef HOLDFAST_FENCE_CALLS_SCHEDULES_H
#define HOLDFAST_FENCE_CALLS_SCHEDULES_H

#include "db/db.h"

struct schedule_in {
    struct span tenant, name, by, action;
    struct span cron, handler, time_zone, missed, overlap;
    struct json_span input;
    struct db_int32 priority, max_attempts, expire_ms, jitter_ms;
};

struct schedule_row {
    enum outcome outcome; // not set by call_schedule_list
    struct span detail;
    struct json_span schedule;
};

extern const struct db_call call_schedule_set, call_schedule_control, call_schedule_list;

#endif
