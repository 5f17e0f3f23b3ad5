#include "fence/calls/schedules.h"

#define IN(member) DB_SCALAR(struct schedule_in, member)
#define OUT(member) DB_COLUMN(struct schedule_row, member)

static const struct db_param set_params[] = {
    IN(tenant),    IN(name),      IN(cron),      IN(handler),  IN(input),
    IN(time_zone), IN(missed),    IN(overlap),   IN(priority), IN(max_attempts),
    IN(by),        IN(expire_ms), IN(jitter_ms),
};
static const struct db_param control_params[] = {IN(tenant), IN(name), IN(action), IN(by)};
static const struct db_param list_params[] = {IN(tenant)};
static const struct db_column columns[] = {OUT(outcome), OUT(detail), OUT(schedule)};
static const struct db_column list_columns[] = {OUT(schedule)};

const struct db_call call_schedule_set = DB_CALL("schedule_set", set_params, columns, 0);
const struct db_call call_schedule_control =
    DB_CALL("schedule_control", control_params, columns, 0);
const struct db_call call_schedule_list =
    DB_CALL("schedule_list", list_params, list_columns, DB_READ);
