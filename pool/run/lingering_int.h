/* Tells PostgreSQL about code that a worker executes without a valid lease, so that the run's next
 * attempt, its undos and its key wait (leases/lingering_runs.sql). */
#ifndef HOLDFAST_POOL_RUN_LINGERING_INT_H
#define HOLDFAST_POOL_RUN_LINGERING_INT_H

#include "fence/fence.h"
#include "worker/worker.h"

/* Call it on every tick of such an invocation. `*noted_us` starts at 0, and is the monotonic time
 * of the last report. A report lasts for one lease. Thread: the worker module's. */
void lingering_run_executes(const struct worker_call *call, struct uuid run_id, int64_t epoch,
                            int64_t *noted_us);
/* No code of that epoch is executing. Thread: any. */
void lingering_run_stopped(struct uuid run_id, int64_t epoch);
/* Sends the pending reports. Thread: the one that uses `f`. */
void lingering_runs_report(struct fence *f, int64_t ttl_ms);

#endif
