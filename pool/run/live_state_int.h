/* The part of a session that belongs to pool/run/live.c. */
#ifndef HOLDFAST_POOL_RUN_LIVE_STATE_INT_H
#define HOLDFAST_POOL_RUN_LIVE_STATE_INT_H

#include "base/text.h"
#include "fence/calls/live.h"
#include "pool/run/history_int.h"
#include "pool/run/sent_signals_int.h"

struct session;

enum live_mode {
    LIVE_BUSY,      /* owned elsewhere, and not interested in updates at the moment */
    LIVE_WAITING,   /* owned by the live module until its wait is over or it parks */
    LIVE_LISTENING, /* owned by a handler that receives updates while its step executes */
};

/* Receives an update for an executing step. It must copy what it needs and must not block.
 * The outcome is ok or context_too_large. */
typedef void live_listener(void *opaque, const struct fence_acquired *update);

struct live_state {
    /* Guarded by the live module's lock. */
    enum live_mode mode;
    bool stale;        /* something may have been recorded that the pod has not read */
    bool watched;      /* in the module's list */
    uint64_t serial;   /* changes with the mode, so that a late response is recognized */
    bool for_calls;    /* the wait includes a call or child */
    bool queued;       /* the wait includes a call that is queued for its tool */
    int64_t since_us;  /* monotonic start of the wait */
    int64_t due_at_us; /* database time at which to read the run again; INT64_MAX: none */
    int64_t due_us;    /* the same time on the monotonic clock */
    int64_t seen_at_us, seen_from; /* position of a listener, as in fence_update_request */
    live_listener *listener;
    void *opaque;
    struct session *previous, *next;

    /* The session owner's. */
    bool keep;           /* the last decision said that the handler keeps the run in memory */
    bool cached;         /* the history has moved to the cache */
    bool warned;         /* the database knows that the run's history is large */
    bool resumed;        /* a context other than the acquisition's was given out */
    bool changes_only;   /* the current context continues the previous one */
    struct text earlier; /* arrays of operations from earlier contexts, comma-separated */
    size_t bytes;        /* written and received under this lease */
    size_t transit;      /* see transit_set() */
    bool has_input;      /* the worker has kept the input of an earlier lease */
    struct sent_signals sent;
    struct results_seen seen;

    /* Also the owner's, for a handler that replays the whole history in each invocation. */
    bool replays;             /* the last decision said so, and the run goes on after it */
    int64_t context_revision; /* up to which the session has that history */
    struct text new_row;      /* of the journal, committed after that revision */
    size_t new_intents;       /* likewise */
};

#endif
