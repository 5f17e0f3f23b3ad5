/* The pool's inside, shared by its files. Members are set before the threads start and then fixed,
 * but for atomics and for what is a queue or has a lock of its own. */
#ifndef HOLDFAST_POOL_POOL_INT_H
#define HOLDFAST_POOL_POOL_INT_H

#include "pool/run/session_int.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/lock.h"
#include "base/queue.h"
#include "broker/broker.h"
#include "pool/directory_int.h"
#include "pool/handlers/plan.h"
#include "pool/names_int.h"
#include "pool/pool.h"
#include "pool/run/capacity_int.h"
#include "pool/wake/hints_int.h"
#include "pool/wake/wakeups_int.h"
#include "pool/run/isolation_int.h"
#include "pool/run/left_int.h"
#include "pool/run/call_line_int.h"
#include "pool/run/live_int.h"

enum { COMMIT_LANES = 2 };

struct exec;
struct dead_letters;

struct pool {
    const struct config *cfg;
    struct broker *broker;
    struct broker_producer *producer;
    struct pool_told told;
    char *intents_topic, *wakeups_topic, *dead_topic, *wakeups_group;
    struct names *names;
    struct plan_tool *tools;
    size_t tool_n;
    struct directory *directory; /* NULL without [worker.NAME] */

    struct queue *records; /* ingest to submit: struct task_record */
    struct queue *steps;   /* to workers: struct session */
    struct queue *moves;   /* to acquire; see moves_int.h */
    struct hints *hints;   /* to acquire */
    struct left_runs *left;
    struct history_cache *histories;
    struct sessions *sessions;
    struct live *live;
    struct call_lines *call_lines;
    struct commit_lane *commits[COMMIT_LANES];
    struct capacity *capacity;
    struct isolation *isolation;
    struct exec *exec;
    struct workers *sdk_workers; /* borrowed; NULL without [worker.NAME] */
    struct commands *commands;
    struct http_handler *http_handlers; /* these two are parallel to the configured handlers */
    struct plugin *plugins;
    struct dead_letters *dead;
    struct peers *peers;
    struct progress *progress;
    struct throttle *throttle;
    _Atomic size_t record_bytes; /* memory of records between Kafka and their durable end */

    struct replay *replay;

    /* Why partitions are paused. */
    atomic_bool submit_away;  /* the submit lane has no database */
    atomic_bool ingest_ready; /* assigned and reading */
    atomic_bool heart_away;
    atomic_bool registering; /* the database may lack this pod's limits and failure options */
    _Atomic size_t granted_leases; /* by capacity_grant(), and not yet revoked */
    struct forwarding forwarding;
    atomic_bool report_soon;
    atomic_bool followups_announced;
    atomic_bool notices_expected, notices_announced;
    atomic_bool heart_soon; /* somebody noticed that a lease has run out by the local clock */
    _Atomic int64_t clock_offset_us; /* the database's clock minus ours, as last looked at */
    _Atomic int64_t clock_base_us;   /* the same for the monotonic clock, which never jumps; or 0 */

    /* pool/run/errors.c */
    _Atomic int64_t errors_until_us;
    bool reported_failing;

    /* The end, in this order. */
    atomic_bool stopping; /* take nothing new */
    atomic_bool hurry;    /* do not wait for services that are away */
    atomic_bool submit_over;

    pthread_t ingest, wakeups, submit, acquire, heart, sweep;
    bool ingest_runs, wakeups_run, submit_runs, acquire_runs, heart_runs, sweep_runs;
    pthread_t *workers;
    size_t worker_n;
    struct fence *submit_fence, *acquire_fence, *heart_fence, *sweep_fence;
    struct lock sleep_lock; /* of those who sleep by the clock: heart, sweep */
    struct condition wake_sleepers;
    uint64_t wakes;         /* under sleep_lock */
    atomic_bool heart_over; /* no session is left: heart may go */
};

/* For one more record, whatever its size. */
static inline bool pool_has_memory(const struct pool *p)
{
    return atomic_load(&p->record_bytes) < (size_t)p->cfg->ingest.max_bytes;
}

/* Bytes left under pool.max_context_bytes; negative if it is exceeded. Thread: any. */
int64_t pool_free_bytes(const struct pool *p);

/* At pool.max_running or pool.max_context_bytes. Thread: any. */
bool pool_is_full(const struct pool *p);

/* An estimate of the database's clock, in Unix microseconds. Thread: any. */
int64_t pool_database_now_us(const struct pool *p);

/* False while a run leased now could not be renewed or committed. Thread: any. */
static inline bool pool_can_record(const struct pool *p)
{
    return !atomic_load(&p->heart_away) && !atomic_load(&p->registering) &&
           commit_connected(p->commits[0]) && commit_connected(p->commits[1]);
}

/* Updates the clock offsets, or keeps them if the query fails. Thread: the one that uses `fence`. */
void pool_read_clock(struct pool *p, struct fence *fence, struct arena *arena);

/* The number of further runs that the pod may lease. Thread: any. */
size_t pool_free_leases(const struct pool *p);

/* Makes the session of a run that another call leased at monotonic time `first_asked_us`. Copies
 * the row, and takes `history`, which may be NULL. Thread: any. */
struct session *acquire_adopt(struct pool *p, const struct lease_group *g,
                              const struct fence_session *session, int64_t first_asked_us,
                              const struct fence_acquired *row, struct history *history);

/* Thread bodies. */
void *ingest_run(void *pool);
void *wakeups_run(void *pool);
void *submit_run(void *pool);
void *acquire_run(void *pool);
void *worker_run(void *pool);
void *heart_run(void *pool);
void *sweep_run(void *pool);

/* Sleeps until that monotonic time, or until the pool's state is another than when pool_wakes()
 * gave `wakes`: taken before the caller looks at that state, or a change in between is slept
 * through. Thread: any of the pool's. */
uint64_t pool_wakes(struct pool *p);
void pool_sleep_until(struct pool *p, uint64_t wakes, int64_t deadline_us);
void pool_wake_sleepers(struct pool *p);

/* To the pod: rows to publish, or to send, were committed. Thread: any. */
void pool_tell_events(const struct pool *p);
void pool_tell_starts(const struct pool *p);
void pool_tell_intents(const struct pool *p);

/* ---- steps (step.c) ---- */

/* Gives a session to the workers. */
void step_push(struct pool *p, struct session *s);
/* Starts the step of a newly leased run. Thread: acquire. */
void step_start(struct pool *p, struct session *s);
/* Commits the decision that ends the step, and then ends the session. */
void step_decide(struct pool *p, struct session *s, const struct decision *d);
/* Releases the lease without counting the attempt, and then ends the session. */
void step_release(struct pool *p, struct session *s);
/* Sends what the step has decided to the run's commit lane. */
void step_commit(struct pool *p, struct session *s, const struct decision *d,
                 void (*done)(struct commit_request *));
/* The second half of step_commit(), once the commit has left its call line. */
void step_write(struct pool *p, struct session *s);
/* The session is over for this pod. */
void step_end(struct pool *p, struct session *s);
/* Counts, logs and classifies what the database refused. */
void step_refused(const struct session *s, const struct commit_request *r);
/* An applied write: hints for its intents, and for the run where it is due. */
void step_hints(struct pool *p, const struct session *s, const struct commit_request *r);

#endif
