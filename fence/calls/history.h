/* Binding of step_history(). Ownership, threads and errors are as in fence/fence.h. */
#ifndef HOLDFAST_FENCE_CALLS_HISTORY_H
#define HOLDFAST_FENCE_CALLS_HISTORY_H

#include "fence/fence.h"

struct fence_history {
    struct fence_acquired *row; /* receives operations, journal, earlier and sealed */
    struct db_int since;        /* the revision up to which the history is known; NULL: none */
    struct db_int seen;         /* the number of the last known result; NULL: `open` applies */
    struct db_texts open;       /* unsettled operations: at `since` on entry, now on return */
    enum outcome outcome;       /* returned: ok, busy or context_too_large */
    int64_t bytes;              /* returned: size of the loaded payloads */
};

/* Loads at least one item, and sends no further statement once `max_bytes` are loaded. The
 * remaining items are busy. */
MUST_CHECK enum outcome fence_history(struct fence *f, struct fence_history *items, size_t n,
                                      int64_t max_bytes, struct arena *arena);

#endif
