/* Polls for the notices that other transactions leave for the runs that this pod holds. */
#ifndef HOLDFAST_POOL_WAKE_NOTICES_INT_H
#define HOLDFAST_POOL_WAKE_NOTICES_INT_H

#include "pool/pool_int.h"

/* Starts zeroed. Thread: acquire. */
struct notices {
    int64_t next_us; /* monotonic; 0 while the pod holds nothing */
    /* Notices for runs without a session. A run that is leased as it is submitted gets its session
     * a moment after the commit, so these are tried once more. */
    struct fence_notice early[64];
    size_t early_n;
    bool lost;           /* a response was lost, so every run must be read again */
    uint64_t generation; /* of the connection; a crash of the server empties the table */
};

/* The pod holds a new run. Thread: any. */
void notices_expect(struct pool *p);
/* This pod may have left a notice for itself: poll now. Thread: any. */
void notices_announce(struct pool *p);
/* Polls if it is time. Returns the monotonic time, in microseconds, of the next call. */
int64_t notices_poll(struct notices *state, struct pool *p, struct arena *arena);

#endif
