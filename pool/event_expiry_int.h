/* Removes keyed events whose time is over, and counts those that no run claimed. Thread: sweep. */
#ifndef HOLDFAST_POOL_EVENT_EXPIRY_INT_H
#define HOLDFAST_POOL_EVENT_EXPIRY_INT_H

#include "fence/fence.h"

/* Handles at most `limit` events, and returns true if more may be due. Errors are logged. */
bool event_expiry_step(struct fence *fence, int32_t limit, struct arena *arena);

#endif
