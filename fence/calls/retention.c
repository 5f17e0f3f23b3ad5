#include "fence/calls/retention.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};
const struct db_call retention_policy = DB_CALL("retention_policy", params, columns, DB_READ);
const struct db_call retention_set = DB_CALL("retention_set", params, columns, 0);
const struct db_call purge_plan = DB_CALL("purge_plan", params, columns, DB_READ | DB_LONG);
const struct db_call purge_apply = DB_CALL("purge_apply", params, columns, DB_LONG);
const struct db_call erase_task = DB_CALL("erase_task", params, columns, DB_LONG);

static const struct db_column export_columns[] = {DB_COLUMN(struct export_row, chain),
                                                  DB_COLUMN(struct export_row, lines),
                                                  DB_COLUMN(struct export_row, digest)};
const struct db_call purge_export =
    DB_CALL("purge_export", params, export_columns, DB_READ | DB_LONG);

static const struct db_param sweep_params[] = {DB_SCALAR(struct retention_sweep_in, limit)};
static const struct db_column sweep_columns[] = {DB_COLUMN(struct retention_sweep_row, runs),
                                                 DB_COLUMN(struct retention_sweep_row, spare),
                                                 DB_COLUMN(struct retention_sweep_row, lag_seconds),
                                                 DB_COLUMN(struct retention_sweep_row, more)};
const struct db_call retention_sweep = DB_CALL("retention_sweep", sweep_params, sweep_columns, 0);
