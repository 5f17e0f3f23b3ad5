/* Reports how far this pod has read the topics that carry signals and events, so that PostgreSQL
 * can hold back timeouts (intake_report). Thread: sweep, unless stated otherwise. */
#ifndef HOLDFAST_POOL_INGEST_PROGRESS_INT_H
#define HOLDFAST_POOL_INGEST_PROGRESS_INT_H

#include "pool/pool_int.h"

struct progress;

MUST_CHECK struct progress *progress_new(struct pool *pool);
/* After the consumer has closed. */
void progress_free(struct progress *progress);

/* For the consumer's options. Thread: any. */
struct broker_sampler *progress_sampler(const struct progress *progress);

/* Reports if there is news, and logs the timeouts that fired without waiting. */
void progress_report(struct progress *progress, struct fence *fence);
/* As pool_sleep_until(), but keeps reporting, so that a long sweep interval delays no timeout. */
void progress_sleep_until(struct progress *progress, struct fence *fence, uint64_t wakes,
                          int64_t deadline_us);

#endif
