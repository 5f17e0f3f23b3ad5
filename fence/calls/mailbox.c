/* Bindings of the functions that show and change mailboxes. */
#include "fence/calls/mailbox.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};

const struct db_call query_signals = DB_CALL("admin_signals", params, columns, DB_READ);
const struct db_call request_move_signals = DB_CALL("admin_move_signals", params, columns, 0);

static const struct db_column stats_columns[] = {DB_COLUMN(struct mailbox_stats_row, reason),
                                                 DB_COLUMN(struct mailbox_stats_row, count)};
const struct db_call call_mailbox_stats = DB_CALL_BARE("mailbox_stats", stats_columns, DB_READ);
