/* Drives the follow-up queue: starts, settles and cancels child tasks, admits runs that wait for a
 * concurrency key, and fires schedules. Every pod polls it; the pod that adds to it looks at once.
 */
#ifndef HOLDFAST_POOL_RUN_FOLLOWUPS_INT_H
#define HOLDFAST_POOL_RUN_FOLLOWUPS_INT_H

#include "fence/poll_filter.h"
#include "pool/pool_int.h"

/* Starts zeroed. Times are monotonic. */
struct followups {
    int64_t next_us; /* the next poll */
    int64_t pause_us;
    int64_t quiet_until_us; /* no warning is logged before this */
    bool idle;              /* the last poll found nothing */
    struct poll poll;
};

/* Applies one batch if a poll is due. True if runs may have become ready. Thread: acquire. */
bool followups_poll(struct followups *state, struct pool *p, struct arena *arena);
/* Makes a poll due now. Thread: any. */
void followups_announce(struct pool *p);

#endif
