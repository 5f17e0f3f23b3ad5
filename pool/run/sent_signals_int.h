/* Tracks which large signal payloads a worker has, so that later lists can leave them out.
 * A zeroed value is empty. Threads: one at a time. */
#ifndef HOLDFAST_POOL_RUN_SENT_SIGNALS_INT_H
#define HOLDFAST_POOL_RUN_SENT_SIGNALS_INT_H

#include "base/arena.h"
#include "base/text.h"

/* A worker ignores a delivery that crosses its decision, so a context relies only on `certain`. */
struct sent_signals {
    struct text latest;  /* in the last list */
    struct text certain; /* in the last context, and in every list since */
};

/* Each returns the JSON array to send in place of `signals`: that span itself, or one in `arena`.
 */
struct span sent_signals_for_context(struct sent_signals *sent, struct span signals,
                                     struct arena *arena);
struct span sent_signals_for_delivery(struct sent_signals *sent, struct span signals,
                                      struct arena *arena);

void sent_signals_move(struct sent_signals *to, struct sent_signals *from);
void sent_signals_free(struct sent_signals *sent); /* leaves it empty */

#endif
