// The binding of admin_endings(). Its one group is an array of run IDs.
#ifndef HOLDFAST_FENCE_CALLS_ENDINGS_H
#define HOLDFAST_FENCE_CALLS_ENDINGS_H

#include "db/db.h"

struct ending_row {
    int32_t item;
    struct span tenant_id, task_id, handler, type;
    int64_t epoch, revision, timeline;
    struct db_time at;
    struct json_span body, details; // null if the run is open or purged
};
extern const struct db_call read_endings;

#endif
