/* Remembers how much of a long run's history its handler or the pod still has, so that the next
 * step loads only the changes. Losing an entry costs one full load. Threads: any. */
#ifndef HOLDFAST_POOL_RUN_HISTORY_INT_H
#define HOLDFAST_POOL_RUN_HISTORY_INT_H

#include "fence/fence.h"
#include "pool/handlers/plan.h"
#include "pool/run/sent_signals_int.h"

/* See wide_wait_int.h. */
struct results_seen {
    int64_t number; /* the worker has every result up to this one; -1: unknown */
    bool wide;      /* the run has had a wide wait, so `number` replaces its open operations */
};

/* Owned by a session during a step, and by the cache between steps. */
struct history {
    struct uuid run_id;
    enum outcome outcome;    /* of the last load: ok, busy, context_too_large or a database error */
    int64_t epoch, revision; /* of the last load */
    int64_t since_epoch;     /* the last load holds the changes since this epoch; 0: everything */
    int64_t bytes;           /* of all payloads loaded so far */
    bool large;              /* worth keeping even after few revisions */
    bool has_undos;          /* a later load leaves out their operations */
    struct db_texts open;    /* unsettled operations, in `arena` */
    struct results_seen seen;
    /* The handler keeps nothing, so the next load adds its changes to these texts in `arena`. */
    bool is_whole;
    struct span operations, journal, earlier;
    struct arena *arena;
    struct sent_signals sent;
    struct plan_memo plan;
};
MUST_CHECK struct history *history_new(struct uuid run_id);
void history_free(struct history *h); /* NULL is allowed */

struct history_cache;
MUST_CHECK struct history_cache *history_cache_new(void);
void history_cache_free(struct history_cache *cache);

/* Completes the rows with history_deferred. Returns an array in `arena`, parallel to `rows`, whose
 * non-NULL entries the caller owns. `max_bytes` is as for fence_history(). */
MUST_CHECK struct history **history_load(struct history_cache *cache, struct fence *f,
                                         struct fence_acquired *rows, size_t n, int64_t max_bytes,
                                         struct arena *arena);
/* Takes ownership of `h`, which may be NULL. */
void history_keep(struct history_cache *cache, struct history *h);
/* Keeps a copy of the history in `context`, which is complete up to its revision. */
void history_keep_whole(struct history_cache *cache, const struct fence_acquired *context);

#endif
