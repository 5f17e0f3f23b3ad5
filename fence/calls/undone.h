/* Reads the call that an undo reverses (SQL function undone_values). */
#ifndef HOLDFAST_FENCE_CALLS_UNDONE_H
#define HOLDFAST_FENCE_CALLS_UNDONE_H

#include "fence/calls/ledger.h"

struct undone_query {
    struct span operation_id; /* of a registered undo, or of the call that sends one */
};

struct undone_call {
    struct span operation_id, tool_name;
    struct uuid run_id;
    struct span tenant_id, task_id, step_id;
    struct json_span request_body;
    struct span remote_id;
    struct json_span result;
    struct span result_of, external_key;
    struct json_span declaration;
};

extern const struct db_call undone_values;

/* Sets *ret to the decrypted call, or to NULL if the operation undoes none. Returns why it cannot
 * be read now, or the null span. */
MUST_CHECK struct span undone_read(struct fence *lane, struct span operation_id,
                                   struct arena *arena, struct undone_call **ret);

#endif
