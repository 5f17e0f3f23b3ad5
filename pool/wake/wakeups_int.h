/* Tells this pod or another that a run is ready. Any wake-up may be lost, because pods also poll
 * the queue. */
#ifndef HOLDFAST_POOL_WAKE_WAKEUPS_INT_H
#define HOLDFAST_POOL_WAKE_WAKEUPS_INT_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/span.h"
#include "base/uuid.h"

struct pool;

/* Limits the rate of hint_forward(). Starts zeroed. */
struct forwarding {
    _Atomic int64_t until_us; /* monotonic */
    atomic_size_t sent;       /* in the window that ends then */
};

/* A run is due: here first, while there is room; else another pod may hear it. `handler` is
 * SPAN_NULL if not known. Thread: any. */
void hint_run(struct pool *p, struct uuid run_id, int64_t epoch, struct span handler);
/* To other pods, by Kafka. epoch 0: unknown, who hears it looks at what is ready. */
void hint_others(struct pool *p, struct uuid run_id, int64_t epoch);

/* Tells other pods about a run for which this pod has no capacity. The wake-up has no epoch, so its
 * receiver claims from the queue and does not forward it again. Thread: any. */
void hint_forward(struct pool *p, struct uuid run_id);

/* Sends a copy of `value` without waiting for Kafka. A failure is only counted. Thread: any. */
void hint_publish(struct pool *p, const char *topic, struct uuid run_id, struct span value);

#endif
