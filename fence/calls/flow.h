/* Bindings of flow_due() and flow_apply(). Ownership, threads and errors are as in
 * fence/fence.h. */
#ifndef HOLDFAST_FENCE_CALLS_FLOW_H
#define HOLDFAST_FENCE_CALLS_FLOW_H

#include "fence/fence.h"

struct fence_flow {
    int32_t applied;         /* 0: nothing changed */
    struct db_uuids due;     /* runs that became ready */
    struct db_int32 wait_ms; /* until the next round has work; null if none is expected */
    struct span unreadable;  /* why a payload could not be decrypted; null if all could */
};

/* One round of flow control over about `limit` runs. Safe to repeat after any error. */
MUST_CHECK enum outcome fence_flow(struct fence *f, const struct config *cfg, int32_t limit,
                                   struct arena *arena, struct fence_flow *ret);

#endif
