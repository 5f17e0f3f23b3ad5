#include "fence/calls/open_runs.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column page_columns[] = {DB_COLUMN(struct document_row, document)};
static const struct db_column history_columns[] = {
    DB_COLUMN(struct open_run_row, first_run_id),
    DB_COLUMN(struct open_run_row, input),
    DB_COLUMN(struct open_run_row, context),
    DB_COLUMN(struct open_run_row, kafka_record),
};
const struct db_call read_open_runs = DB_CALL("admin_open_runs", params, page_columns, DB_READ);
const struct db_call read_open_histories =
    DB_CALL("admin_histories", params, history_columns, DB_READ);
