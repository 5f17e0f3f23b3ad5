/* Bindings of run_updates() and take_notices(). Ownership, threads and errors are as in
 * fence/fence.h. */
#ifndef HOLDFAST_FENCE_CALLS_LIVE_H
#define HOLDFAST_FENCE_CALLS_LIVE_H

#include "fence/fence.h"

/* What was recorded for a held run. */
struct fence_update {
    /* Only outcome, run_id, epoch, revision, tenant_id, woke_reason, history_deferred, operations,
     * signals, as_of and sealed are set. */
    struct fence_acquired row;
    bool may_stay;     /* false: a woken run must be released instead of continued */
    int64_t next_from; /* `from` for the next request */
};

struct fence_update_request {
    struct fence_lease lease;
    struct db_time since; /* NULL for a waiting run */
    int64_t from;
};

/* (*ret)[i] answers requests[i]. */
MUST_CHECK enum outcome fence_run_updates(struct fence *f,
                                          const struct fence_update_request *requests, size_t n,
                                          struct arena *arena, struct fence_update **ret);
/* Decrypts an update that another call returned, and sets row.sealed. */
void fence_open_update(const struct fence *f, struct fence_update *update, struct arena *arena);

struct fence_notice {
    struct uuid run_id;
    bool cancelled;
};
/* Removes and returns this process's notices. After an error, some may be lost. */
MUST_CHECK enum outcome fence_take_notices(struct fence *f, struct arena *arena,
                                           struct fence_notice **ret, size_t *ret_n);

#endif
