// The pod's part of continue_as_new, and the warning that recommends it.
// Threads: the owner of the session.
#ifndef HOLDFAST_POOL_RUN_CONTINUATION_INT_H
#define HOLDFAST_POOL_RUN_CONTINUATION_INT_H

#include "pool/pool_int.h"

// Makes `d`, which has its checkpoint, end the run and start the next one with `input`. The live
// state is carried over. Allocates in `arena`.
void continuation_decide(const struct session *s, struct decision *d, struct span input,
                         struct arena *arena);

// Sets d->large if the run's history has passed half of its limit and this lease has not said so.
void continuation_note_size(const struct session *s, struct decision *d);

// Called with the answer to every write. Starts the next run, or logs the warning.
void continuation_committed(struct session *s, const struct commit_request *r);

#endif
