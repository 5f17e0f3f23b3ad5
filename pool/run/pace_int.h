/* Decides how long a waiting run stays live, from the rate at which waits end.
 *
 * Times are monotonic, in microseconds. Thread: any, but the caller serializes all calls. */
#ifndef HOLDFAST_POOL_RUN_PACE_INT_H
#define HOLDFAST_POOL_RUN_PACE_INT_H

#include <stdbool.h>
#include <stdint.h>

/* Set the first two fields from the configuration, and the others to zero. */
struct pace {
    int64_t live_us, max_running;
    int64_t window_us; /* start of the period in which `resumed` is counted */
    int64_t resumed;
    bool busy;               /* many live waits ended in the previous period */
    int64_t moving_until_us; /* each wait that ends moves this forward */
};

struct wait_limits {
    int64_t queued_us; /* for a run whose call is queued for its tool */
    int64_t other_us;
};

/* The wait of a live or a parked run has ended. */
void pace_note_end(struct pace *pace, bool live, int64_t now_us);

/* `full`: the pod can lease no more runs. */
struct wait_limits pace_limits(struct pace *pace, bool full, int64_t now_us);

#endif
