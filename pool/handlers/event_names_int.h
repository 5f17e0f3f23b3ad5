/* A run receives a keyed event as the signal NAME@KEY, in which the key's '%' and ' ' are written
 * as %25 and %20. Pure; any thread. */
#ifndef HOLDFAST_POOL_HANDLERS_EVENT_NAMES_INT_H
#define HOLDFAST_POOL_HANDLERS_EVENT_NAMES_INT_H

#include "base/arena.h"
#include "base/span.h"

/* In the arena. The null span unless the name is an identifier and the key an external ID. */
struct span event_signal_name(struct span name, struct span key, struct arena *arena);
/* Whether event_signal_name() can return this text. */
bool event_signal_name_valid(struct span text, struct arena *arena);

#endif
