/* Slows down a handler without an SDK that keeps planning operations which have settled. Thread:
 * the holder of the session. */
#ifndef HOLDFAST_POOL_HANDLERS_REPLAN_INT_H
#define HOLDFAST_POOL_HANDLERS_REPLAN_INT_H

#include "pool/pool_int.h"

/* Whether the JSON text, which may be the null span, differs from the session's checkpoint. */
bool replan_changes_checkpoint(const struct session *s, struct span checkpoint,
                               struct arena *arena);

/* If `d` would wake the run at once with the context that it has just had, replaces its wait for
 * operations with a back-off, and sets d->replanned. The rest of the decision is kept. */
void replan_back_off(const struct session *s, struct decision *d, struct arena *arena);

#endif
