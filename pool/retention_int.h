// Applies the retention policy, on spare database connections if there are any. Thread: sweep.
#ifndef HOLDFAST_POOL_RETENTION_INT_H
#define HOLDFAST_POOL_RETENTION_INT_H

#include "fence/fence.h"

struct retention;

// Borrows cfg. Starts no thread and opens no connection yet.
MUST_CHECK struct retention *retention_new(const struct config *cfg);
// Waits for the batches in progress.
void retention_free(struct retention *r);

// Starts the sessions that the purge needs, or without a spare connection purges a few runs on
// `fence`. The sessions end if this is no longer called. Returns the monotonic time at which to
// call it again, if that is before the next sweep. Errors are logged.
int64_t retention_step(struct retention *r, struct fence *fence, struct arena *arena);

#endif
