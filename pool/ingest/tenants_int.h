/* Checks a record against the option `tenants` of its handler and tools. Thread: submit. */
#ifndef HOLDFAST_POOL_INGEST_TENANTS_INT_H
#define HOLDFAST_POOL_INGEST_TENANTS_INT_H

#include "pool/ingest/record_int.h"
#include "schemas/messages/tenant_access.h"

struct pool;

/* Sets *ret_foreign if the answer depends on a name that only other pods declare, and so on the
 * last names_refresh(). The refusal lives in the record's arena. */
struct tenant_refusal tenants_check(const struct pool *p, const struct task_record *r,
                                    bool *ret_foreign);

#endif
