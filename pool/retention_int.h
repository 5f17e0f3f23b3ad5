// Applies the retention policy in batches between sweeps. Thread: sweep.
#ifndef HOLDFAST_POOL_RETENTION_INT_H
#define HOLDFAST_POOL_RETENTION_INT_H

#include "fence/fence.h"

// Starts zeroed.
struct retention_pass {
    char cursor[64];   // empty at the start of a pass
    int64_t next_us;   // monotonic time of the next batch
    int64_t wasted_us; // spent in this pass on full batches that deleted nothing
};

// Purges one batch if it is due. Returns the monotonic time of the next one. Errors are logged.
int64_t retention_step(struct retention_pass *pass, struct fence *fence, struct arena *arena);

#endif
