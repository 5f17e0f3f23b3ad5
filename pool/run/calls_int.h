/* Claims tool calls in the commit that registers them, and passes them to this pod's dispatcher.
 * Thread: the one that holds the request's session. */
#ifndef HOLDFAST_POOL_RUN_CALLS_INT_H
#define HOLDFAST_POOL_RUN_CALLS_INT_H

#include "pool/pool_int.h"

/* Reserves dispatcher capacity for the request's intents, and marks those to be claimed.
 * Returns true if the tool of one of them has no free slot. */
bool calls_reserve(struct pool *p, struct commit_request *r);
/* For an answered commit that is in doubt: gives back what a lost response had claimed and the
 * answer no longer grants. Safe to repeat, but the commit must not be offered again afterwards. */
enum outcome calls_release_ungranted(struct fence *lane, const struct commit_request *r);
/* Sends what the commit claimed and frees the reservations. Required whatever its outcome. */
void calls_send(struct pool *p, const struct session *s, const struct commit_request *r);

#endif
