/* Gives back a run that this pod's build cannot replay. */
#ifndef HOLDFAST_POOL_RUN_GIVE_BACK_INT_H
#define HOLDFAST_POOL_RUN_GIVE_BACK_INT_H

#include "pool/pool_int.h"

/* Returns false unless `d` is a divergence, or a worker's rejection of the input. Otherwise
 * takes the session. If no live build can take the run and it may not wait, the session returns
 * with `no_build` set and offers its answer again. Thread: the one that holds the session. */
bool give_back_diverged(struct pool *p, struct session *s, const struct decision *d);

/* The failure, as JSON, of code that adds an undo to a call whose request it has changed. `call` is
 * an identifier. */
struct span give_back_unfit_undo(struct span call, struct arena *arena);

#endif
