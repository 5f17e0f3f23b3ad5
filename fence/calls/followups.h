/* Bindings of followups_due() and followups_apply(). Ownership, threads and errors are as in
 * fence/fence.h. */
#ifndef HOLDFAST_FENCE_CALLS_FOLLOWUPS_H
#define HOLDFAST_FENCE_CALLS_FOLLOWUPS_H

#include "fence/fence.h"

struct fence_followups {
    size_t found;
    bool flow; /* fence_flow() has work now or soon */
    int32_t applied;
    struct db_uuids due;    /* runs that may have become ready */
    struct span unreadable; /* why a payload could not be decrypted; null if all could */
};

/* Applies up to `limit` follow-ups. Safe to repeat after any error. */
MUST_CHECK enum outcome fence_followups(struct fence *f, int32_t limit, struct arena *arena,
                                        struct fence_followups *ret);

#endif
