/* The ledger rows behind a decision's undos and rollback requests
 * (schemas/sql/functions/rollback/undos.sql). Results live in the arena. Threads: any. */
#ifndef HOLDFAST_POOL_HANDLERS_UNDOS_INT_H
#define HOLDFAST_POOL_HANDLERS_UNDOS_INT_H

#include "fence/fence.h"
#include "pool/run/session_int.h"
#include "schemas/codec/json.h"

/* An undo's position in a rollback. With two null spans, it is that of its registration. */
struct undo_position {
    struct span call;  /* the step of the call that it undoes */
    struct span after; /* the operation that preceded its work; empty if none did */
    int64_t nth;       /* the work's number since that operation, from 1 */
};

/* Turns an intent for the undo's tool and request into the undo's registration.
 * `references`: the request has some, which a rollback resolves. */
void undos_register(struct fence_intent *undo, struct undo_position position, bool references,
                    struct arena *arena);

/* Removes the compensation from a call's declaration, because a registered undo replaces it. */
void undos_drop_declared(struct fence_intent *call, struct arena *arena);

/* Whether the session is of an SDK task that has registered an undo, at the latest in `d`.
 * The session's holder calls it for every decision. */
bool undos_in_sdk_task(struct session *s, const struct decision *d);

#endif
