/* session: a run whose lease this pod holds, from the acquisition to the commit that ends it, or to
 * its loss.
 *
 * Ownership  A session is in one place at a time: the worker queue, a worker, the exec thread, a
 * commit lane, or the shelf of the doubtful. Whoever has it may read and write it, except for what
 * is marked shared. Threads    The registry is used by any thread; heart reaches sessions only
 * through it, by identity, under its lock. */
#ifndef HOLDFAST_POOL_RUN_SESSION_INT_H
#define HOLDFAST_POOL_RUN_SESSION_INT_H

#include "pool/run/commit_int.h"

#include <stdatomic.h>

#include "base/queue.h"
#include "pool/run/history_int.h"
#include "pool/run/live_state_int.h"
#include "worker/placement.h"
#include "worker/resume.h"

enum session_phase {
    SESSION_START,    /* the next step may begin */
    SESSION_ANSWERED, /* its handler has answered: `answer` */
    SESSION_FAILED,   /* the attempt failed: `answer` says why */
    SESSION_REPEAT, /* the database does not hold what the context says (any more): give back, to be
                       acquired with a fresh one */
};

/* Why nothing further may be done for a run; ordered: it only grows, except that doubt ends when
 * PostgreSQL says so. */
enum session_stop {
    SESSION_GOES,
    SESSION_DOUBT,     /* a renewal is not confirmed, or local validity is over */
    SESSION_DRAIN,     /* the pod stops: give back */
    SESSION_DEADLINE,  /* the run's deadline has passed: give back, the next acquisition ends it */
    SESSION_CANCELLED, /* the run has ended */
    SESSION_LOST,      /* another epoch, or none */
};
const char *session_stop_word(enum session_stop stop); /* as the exec protocol says it */

struct session {
    /* fixed */
    struct uuid run_id, first_run_id;
    struct uuid_opt prev_run_id;
    int64_t epoch;
    struct span owner, tenant, task, handler, trace_id, traceparent, tracestate;
    int32_t priority;
    struct span entity_state;    /* JSON, as in struct fence_acquired */
    struct span kafka_record;    /* JSON; the null span unless a source started the run */
    struct span labels;          /* JSON, or the null span */
    struct span run_traceparent; /* as submitted; `traceparent` is that of the step */
    /* JSON but for the last; NULL: none. Of the acquisition, for one step: a decision that is
     * committed makes them old */
    struct span input, operations, signals, earlier, journal, woke_reason;
    int64_t as_of_us; /* database time up to which the results and signals are complete */
    struct db_time deadline;
    int32_t attempt, failures, max_attempts;
    bool takeover, prefiltered;
    bool prefetched;        /* leased without a free slot; the attempt is not counted */
    int64_t first_asked_us; /* monotonic, before this token was first sent */
    const struct config_handler *config;
    const struct worker_build *build; /* of its lease group, or NULL */

    /* the holder's */
    enum session_phase phase;
    int64_t revision;
    struct span checkpoint;
    struct session_text { /* the fields that session_replace() has changed, and their memory */
        struct span *field;
        char *own;
    } replaced[6];
    struct arena *step;   /* of the step under way; NULL: none */
    struct span answer;   /* in `step` */
    int64_t step_started_us;
    int64_t handler_us; /* how long it occupied a slot; 0 until it has left one */
    bool reserved;      /* counted against the capacity of its handler */
    bool lacks_slot;    /* see capacity_set_lacks_slot() */
    bool traced;        /* the span of its step has ended */
    struct commit_request commit;
    bool undos_checked, has_undos, forgotten_noted; /* see pool/handlers/undos_int.h */
    bool knows_of_shutdown; /* the worker was sent "leaving" in this invocation */
    struct worker_receipt receipt; /* of the decision that is being committed */
    int64_t lingered_us;           /* see lingering_run_executes() */
    bool outlived;                 /* its code may continue on a worker that has disconnected */
    struct place place; /* of its last invocation by a worker */
    char place_name[WORKER_BUILD_SIZE];
    bool had_error; /* in this invocation */
    bool has_saved; /* this invocation has changed the checkpoint with a save message */
    bool no_build; /* no other live build can take the run */
    struct history *history; /* NULL unless the history was loaded separately */
    void *pool;             /* for callbacks */
    void *child;            /* the exec handler's process, while it has this session */
    bool saving;            /* its intermediate checkpoint is at the commit lane */
    struct session *queued; /* in lists of whoever holds it */

    struct live_state live;
    struct run_stream *stream; /* NULL until a step writes a chunk */

    /* shared */
    atomic_int stop;                /* enum session_stop */
    atomic_bool leaving;            /* the write under way gives the lease back */
    _Atomic int64_t valid_until_us; /* monotonic; it may only stop work */

    /* the registry's */
    struct sessions *registry; /* NULL until it is added */
    size_t bytes;              /* of the acquired context and `replaced` */
    bool shelved;
    struct session *slot_next, *before, *after;
};

/* One allocation for the session and all its texts. */
MUST_CHECK struct session *session_new(const struct fence_acquired *row, struct span owner,
                                       int64_t first_asked_us, int64_t ttl_us);
void session_free(struct session *s);
/* The state after an applied write. */
void session_advance(struct session *s, int64_t revision, struct span checkpoint);
/* Copies `value` into a text field of the session, such as &s->signals. */
void session_replace(struct session *s, struct span *field, struct span value);
/* Remembers a JSON array of operations that the handler has seen, for failure_redact(). */
void session_note_operations(struct session *s, struct span operations);
/* The epoch whose context the current one continues; 0 if it is complete. */
int64_t session_since_epoch(const struct session *s);
/* A fresh arena for a step; the last one's is gone. */
struct arena *session_step(struct session *s);

static inline enum session_stop session_stopped(const struct session *s)
{
    return (enum session_stop)atomic_load(&s->stop);
}
bool session_is_valid(const struct session *s); /* by the local clock */

/* ---- the registry ---- */

struct sessions;
MUST_CHECK struct sessions *sessions_new(size_t capacity);
void sessions_free(struct sessions *all);
/* True: an older session of the same run was here; it is lost from now on (from the shelf to
 * `wake`). */
bool sessions_add(struct sessions *all, struct session *s, struct queue *wake);
/* Takes it out and frees it. */
void sessions_end(struct sessions *all, struct session *s);
size_t sessions_count(struct sessions *all);
/* Combined size of the step contexts, in bytes. */
size_t sessions_bytes(struct sessions *all);
/* Is this term of the run, or a later one, held here already? */
bool sessions_holds(struct sessions *all, struct uuid run_id, int64_t epoch);
/* Calls `fn` under the registry's lock for the sessions of a run, or of all runs if `run_id` is
 * NULL. Returns their number. */
size_t sessions_visit(struct sessions *all, const struct uuid *run_id,
                      void (*fn)(struct session *, void *), void *argument);
/* Stops the run's sessions as cancelled. Returns the epoch of one that was not yet, or 0. */
int64_t sessions_cancel(struct sessions *all, struct uuid run_id, struct queue *wake);
size_t sessions_in_doubt(struct sessions *all);
/* False: no longer in doubt, go on with it. True: it lies on the shelf until heart knows more; no
 * longer yours. */
MUST_CHECK bool sessions_shelve(struct sessions *all, struct session *s);
/* Raises the reason to stop of all; those on the shelf go to `wake`. */
void sessions_stop_all(struct sessions *all, enum session_stop stop, struct queue *wake);
/* Waits until none is left; false: not in time. */
MUST_CHECK bool sessions_wait_empty(struct sessions *all, int64_t timeout_us);

/* What heart renews: every lease that is not lost, with less than `left_us` of local validity left,
 * or `leaving_left_us` where a write that gives the lease back is under way: a renewal that crossed
 * it would ask for what is gone. ret_prefiltered[i]: a key of the pre-filter names (*ret)[i].
 * Copies in the arena. */
size_t sessions_leases(struct sessions *all, int64_t left_us, int64_t leaving_left_us,
                       struct arena *arena, struct fence_lease **ret, bool **ret_prefiltered);
/* What the database said about a lease. Renewed: valid until then; a doubt is over, and one on the
 * shelf goes to `wake`. Otherwise: stop for that reason. True: something changed that a handler
 * should hear. */
bool sessions_renewed(struct sessions *all, const struct fence_lease *lease, int64_t valid_until_us,
                      struct queue *wake);
/* Busy: nothing, but in doubt once its local validity is over. Released: lost, but where the write
 * under way gives the lease back. True as above. */
bool sessions_expire(struct sessions *all, const struct fence_lease *lease, struct queue *wake);
bool sessions_released(struct sessions *all, const struct fence_lease *lease, struct queue *wake);
bool sessions_stop(struct sessions *all, const struct fence_lease *lease, enum session_stop stop,
                   struct queue *wake);

#endif
