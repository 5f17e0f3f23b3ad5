/* Loads and releases the upload that a reference record names. Thread: submit. */
#ifndef HOLDFAST_POOL_INGEST_UPLOAD_INT_H
#define HOLDFAST_POOL_INGEST_UPLOAD_INT_H

#include "pool/ingest/record_int.h"

/* OUTCOME_OK: the record is complete, or was rejected. OUTCOME_DUPLICATE: it was applied before.
 * Anything else is a database error. */
MUST_CHECK enum outcome upload_load(struct fence *f, struct task_record *r);
/* After the record was answered. `keep`: a replay of its dead letter may need the values. */
MUST_CHECK enum outcome upload_finish(struct fence *f, const struct task_record *r, bool keep);

#endif
