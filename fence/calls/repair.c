#include "fence/calls/repair.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};

const struct db_call query_journal = DB_CALL("admin_journal", params, columns, DB_READ);
const struct db_call query_retry_facts = DB_CALL("admin_retry_facts", params, columns, DB_READ);
const struct db_call request_rollback = DB_CALL("admin_rollback", params, columns, 0);
const struct db_call request_correction = DB_CALL("admin_correct", params, columns, 0);
const struct db_call request_split = DB_CALL("admin_split", params, columns, 0);
const struct db_call query_cancel_undos = DB_CALL("admin_cancel_undos", params, columns, DB_READ);
const struct db_call request_cancel_without_undos =
    DB_CALL("admin_cancel_without_undos", params, columns, 0);
