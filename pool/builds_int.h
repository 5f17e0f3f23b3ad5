/* Reports the builds of this pod's workers to the database. */
#ifndef HOLDFAST_POOL_BUILDS_INT_H
#define HOLDFAST_POOL_BUILDS_INT_H

#include "pool/pool_int.h"

/* Marks them live for a few report intervals, or stopped if the pod is shutting down. Logs
 * failures, and returns the outcome for the workers and handlers that the pod has started.
 * Thread: the one that uses `f`. */
enum outcome builds_announce(struct pool *p, struct fence *f);
/* The build of a handler without an SDK, or "". It lives at least as long as the arena. */
const char *builds_of_program(const struct pool *p, const struct config_handler *h,
                              struct arena *arena);
/* Registers the names of the live connected builds again. */
MUST_CHECK enum outcome builds_register(struct pool *p, struct fence *f);

#endif
