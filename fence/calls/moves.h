/* Keeps leases and claims for work that a worker continues on another connection. */
#ifndef HOLDFAST_FENCE_CALLS_MOVES_H
#define HOLDFAST_FENCE_CALLS_MOVES_H

#include "fence/fence.h"

/* The arguments of move_lease(). */
struct fence_move {
    struct uuid run_id;
    struct span from;
    int64_t epoch, revision, connection;
    bool saving;

    /* Set by fence_move_lease(). */
    struct span owner;
    struct uuid token;
    int64_t ttl_ms;
    struct db_texts handlers;
};

/* On OK, the row is in the arena, and its outcome is acquired, lost or gate_closed. */
MUST_CHECK enum outcome fence_move_lease(struct fence *f, const struct fence_session *to,
                                         struct fence_move move, struct arena *arena,
                                         struct fence_acquired **ret_row);

struct fence_kept_claim {
    struct span operation_id, owner;
    int64_t ttl_ms;
};

MUST_CHECK enum outcome fence_keep_claims(struct fence *f, const struct fence_kept_claim *claims,
                                          size_t n, struct arena *arena);

struct fence_lingering_run {
    struct uuid run_id;
    int64_t epoch;
    bool executing;
};

/* Calls report_lingering_runs(). BUSY: a lease was locked, so repeat the call. */
MUST_CHECK enum outcome fence_report_lingering_runs(struct fence *f,
                                                    const struct fence_lingering_run *runs,
                                                    size_t n, int64_t ttl_ms);

#endif
