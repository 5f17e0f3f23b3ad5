// Reads the journals that retry() needs. Ownership, threads and errors are as in fence/fence.h.
#ifndef HOLDFAST_FENCE_CALLS_KEPT_SIGNALS_H
#define HOLDFAST_FENCE_CALLS_KEPT_SIGNALS_H

#include "fence/fence.h"

// Sets `kept` of each item whose task or children have consumed a signal. A journal that cannot be
// decrypted is left out, so that its signals need a decision.
MUST_CHECK enum outcome fence_read_kept_signals(struct fence *f, struct fence_retry_item *items,
                                                size_t n, struct arena *arena);

#endif
