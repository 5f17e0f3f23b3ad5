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
    int32_t limit;
};
struct retention_sweep_row {
    int32_t runs;
    int32_t spare;
    int64_t lag_seconds;
    bool more;
};
extern const struct db_call retention_sweep;

#endif
