/* Decides how many runs the pod leases for each handler.
 *
 * A handler gets one run per free slot. If its steps are short it also gets prefetch_ms of further
 * work, which hides the database round trip. All other runs stay in PostgreSQL, where any pod can
 * take them in priority order. All functions are thread-safe. */
#ifndef HOLDFAST_POOL_RUN_CAPACITY_INT_H
#define HOLDFAST_POOL_RUN_CAPACITY_INT_H

#include "fence/poll_filter.h"
#include "pool/run/session_int.h"
#include "worker/registry.h"

struct pool;
struct capacity;

/* Handlers whose runs are leased together: those of a build that has connected or has slots, or the
 * rest of the configuration. Valid as long as the pool. */
struct lease_group {
    const struct config *cfg;
    const struct worker_build *build; /* NULL for the rest */
    struct names *names;              /* NULL unless the build has connected */
    struct lease_group *next;         /* older */
    struct poll poll;                 /* thread: acquire */
    atomic_bool announced;            /* PostgreSQL has the build as live */

    /* Private. */
    struct handler_load *loads; /* parallel to cfg->handlers */
    int64_t reserved;
};

static inline bool group_takes_runs(const struct lease_group *g)
{
    return g->build == NULL || (g->build->available && g->cfg->n_handlers > 0);
}

/* Borrows the pool. */
MUST_CHECK struct capacity *capacity_new(struct pool *p);
void capacity_free(struct capacity *c);

/* Takes `names`, which may be NULL. Thread: main. */
struct lease_group *capacity_add_group(struct capacity *c, const struct worker_build *build,
                                       struct names *names);
/* The newest group. The last one has no build. */
struct lease_group *capacity_groups(const struct capacity *c);
struct lease_group *capacity_group_of(const struct capacity *c,
                                      const struct config_handler *handler);
/* NULL if the build has none. */
struct lease_group *capacity_find_group(const struct capacity *c, const struct worker_build *build);
/* The handler of that name in the live group with the most free slots, or NULL. */
const struct config_handler *capacity_handler(struct capacity *c, struct span name);
/* The owner of a new lease of the group. */
struct span capacity_owner(const struct lease_group *g, struct uuid token, struct arena *arena);
/* `wanted`, limited to the slots that the group's handlers share. */
size_t capacity_room(struct capacity *c, const struct lease_group *g, size_t wanted);
/* Whether a connected build of this pod has a process on which the handler does not keep failing.
 */
bool capacity_has_healthy_build(const struct capacity *c, const char *name);
/* `handlers` (may be NULL) maps names to whether they work on another pod. If so, this pod takes
 * only trial runs while they fail here. */
void capacity_leave_to_others(struct capacity *c, const struct json_value *handlers);
/* Those slots have run out, so any of its handlers may have a backlog. */
void capacity_note_full(struct capacity *c, const struct lease_group *g);
/* Adds the handler's slots and reserved runs. False: another group serves it, or none. */
bool capacity_count(struct capacity *c, const struct config_handler *handler, int64_t *slots,
                    int64_t *runs);

/* The acquire thread brackets each offer and the start of its runs with these, so that the same
 * slots are not granted meanwhile. Returns pool_free_leases(). */
size_t capacity_begin_offer(struct capacity *c);
void capacity_end_offer(struct capacity *c);

/* A run that is about to be created. */
struct capacity_request {
    const struct config_handler *handler; /* NULL: not served here */
    struct span tenant;
    int32_t priority;
    bool may_wait;
    bool granted, prefetched; /* results */
};

/* Reserves capacity for as many requests as fit, in order. All must be of one group. May wait some
 * milliseconds for an offer to end. Call capacity_revoke() once the runs have sessions of their
 * own, or will get none. */
void capacity_grant(struct capacity *c, struct capacity_request *requests, size_t n,
                    struct arena *arena);
void capacity_revoke(struct capacity *c, const struct capacity_request *requests, size_t n);

/* The number of leased runs that are in user code or waiting for it. */
size_t capacity_executing(struct capacity *c);

/* Writes the handlers and their free capacity to `request`, with arrays in `arena`. A request by
 * name gets no capacity for a handler with a backlog, because it would overtake the queue. */
void capacity_offer(struct capacity *c, const struct lease_group *g, bool by_name,
                    struct arena *arena, struct fence_session *request);

/* Infers each handler's backlog from the response to that request. `exhaustive`: the request was a
 * claim that stayed below its overall limit, so an unused slot means an empty queue. */
void capacity_observe(struct capacity *c, const struct lease_group *g,
                      const struct fence_session *request, const struct fence_acquired *rows,
                      size_t n, bool exhaustive);

/* Reports a newly ready run. True: the handler has a backlog, and a later claim will reach it. */
bool capacity_defer(struct capacity *c, const struct config_handler *handler);

/* True if a handler with a backlog has enough free capacity to justify a claim. */
bool capacity_wants_claim(struct capacity *c);
bool capacity_group_wants_claim(struct capacity *c, const struct lease_group *g);

/* Runs with max_attempts = 1 are not prefetched, so each free slot would cost a claim and a commit.
 * If such a handler has a backlog and very short steps, this returns the number still executing. */
size_t capacity_about_to_end(struct capacity *c, const struct config_handler *handler);

/* Waits up to 2 ms for those steps, so that one claim fills all their slots. Thread: acquire. */
void capacity_gather(struct capacity *c);

/* Counts a leased run against its handler. The caller owns the session. */
void capacity_reserve(struct capacity *c, struct session *s);

/* Reserves capacity for a live run whose wait is over. False: none is free, or an offer that is
 * under way may take it. */
MUST_CHECK bool capacity_resume(struct capacity *c, struct session *s);

/* Records whether the run's latest call has found its tool full. No further run of a handler is
 * leased while pool.batch of them have. The caller owns the session, and clears this at its end. */
void capacity_set_lacks_slot(struct capacity *c, struct session *s, bool lacks);

/* Frees the session's reservation, if it still has one, and wakes the acquire thread if needed. */
void capacity_release(struct capacity *c, struct session *s);

/* Monotonic time, in microseconds, at which a prefetched run that has not started is released.
 * CLOCK_FOREVER for any other run. */
int64_t capacity_prefetch_deadline_us(const struct session *s);

/* True if the handler has a limit across pods. Its runs are neither prefetched nor leased by name.
 */
bool capacity_is_limited(const struct config_handler *config);
/* `idle_us`, shortened so that a pod notices capacity that a limit has freed. */
int64_t capacity_poll_us(const struct capacity *c, int64_t idle_us);

#endif
