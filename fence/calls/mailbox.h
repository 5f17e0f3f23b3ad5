/* Bindings of the functions that show and change mailboxes. */
#ifndef HOLDFAST_FENCE_CALLS_MAILBOX_H
#define HOLDFAST_FENCE_CALLS_MAILBOX_H

#include "fence/calls/documents.h"

/* From struct document_in to struct document_row. */
extern const struct db_call query_signals, request_move_signals;

struct mailbox_stats_row {
    struct span reason; /* of signals that are set aside; null: `count` is of stalled tasks */
    int64_t count;
};
extern const struct db_call call_mailbox_stats;

#endif
