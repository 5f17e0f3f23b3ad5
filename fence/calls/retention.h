// Bindings of the functions in schemas/sql/functions/retention.
#ifndef HOLDFAST_FENCE_CALLS_RETENTION_H
#define HOLDFAST_FENCE_CALLS_RETENTION_H

#include "fence/calls/documents.h"

// From struct document_in to struct document_row.
extern const struct db_call retention_policy, retention_set, purge_plan, purge_apply, erase_task;

struct export_row {
    struct span chain, lines, digest;
};
extern const struct db_call purge_export; // takes struct document_in

struct retention_sweep_in {
    struct span cursor;
};
struct retention_sweep_row {
    int32_t runs;
    struct span next_cursor;
    bool more;
};
extern const struct db_call retention_sweep;

#endif
