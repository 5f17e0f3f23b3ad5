/* Bindings of admin_open_runs() and admin_histories(). Both take a struct document_in. */
#ifndef HOLDFAST_FENCE_CALLS_OPEN_RUNS_H
#define HOLDFAST_FENCE_CALLS_OPEN_RUNS_H

#include "fence/calls/documents.h"

struct open_run_row {
    struct uuid_opt first_run_id;
    struct json_span input, context, kafka_record;
};

extern const struct db_call read_open_runs;      /* returns a struct document_row */
extern const struct db_call read_open_histories; /* returns struct open_run_row */

#endif
