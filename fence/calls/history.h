/* Binding of step_history(). Ownership, threads and errors are as in fence/fence.h. */
#ifndef HOLDFAST_FENCE_CALLS_HISTORY_H
#define HOLDFAST_FENCE_CALLS_HISTORY_H

#include "fence/fence.h"

struct fence_history {
    struct fence_acquired *row; /* receives operations, journal, earlier and sealed */
    struct db_int since;        /* the revision up to which the history is known; NULL: none */
    struct db_texts open;       /* unsettled operations: at `since` on entry, now on return */
    enum outcome outcome;       /* returned: ok or context_too_large */
    int64_t bytes;              /* returned: size of the loaded payloads */
};

MUST_CHECK enum outcome fence_history(struct fence *f, struct fence_history *items, size_t n,
                                      struct arena *arena);

#endif
