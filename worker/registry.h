/* The builds that a pod serves. Processes with the same service, build ID and declarations share
 * one. To PostgreSQL, each connected build is like a pod of its own. */
#ifndef HOLDFAST_WORKER_REGISTRY_H
#define HOLDFAST_WORKER_REGISTRY_H

#include <stdatomic.h>

#include "schemas/codec/json.h"
#include "worker/worker.h"

enum { WORKER_SERVICE_SIZE = 41 };

enum build_state {
    BUILD_ABSENT,     /* its processes have left */
    BUILD_SUPERSEDED, /* by a build that started later */
    BUILD_PENDING,    /* until workers_admit() */
    BUILD_LIVE,
};

/* Valid until workers_stop(). Any thread may read the public fields. */
struct worker_build {
    struct config cfg; /* with only its own handlers and tools */
    const struct config_worker *section;
    char service[WORKER_SERVICE_SIZE]; /* "" if the application names none */
    char
        token[UUID_TEXT_SIZE]; /* part of its leases' and claims' owners; "" if the pod starts it */
    bool has_slots;

    _Atomic enum build_state state;
    atomic_bool present;      /* it has, or very recently had, a process */
    atomic_bool available;    /* a process accepts calls */
    atomic_size_t accepting;  /* how many do */
    _Atomic int64_t slots;    /* of those processes */
    _Atomic int64_t leasable; /* runs that it is executing or can start soon */

    /* Private. */
    struct worker *worker;
    struct worker_build *next;
    char id[WORKER_BUILD_SIZE];
    struct span declarations;
    int64_t seen_us;
    int64_t brief; /* a decaying count of the invocations that left their slot quickly */
};

/* The build of the nth [worker.NAME] if the pod starts it, or NULL. Thread: any. */
const struct worker_build *workers_started_build(const struct workers *all, size_t n);

/* Some pod has a connected worker. Thread: any. */
void workers_note_elsewhere(struct workers *all);

/* These wait for running callbacks, so a callback must not use them. */

/* A build that has connected and gets no work before workers_admit(), or NULL. */
struct worker_build *workers_pending(struct workers *all);
/* `refusal` continues "worker NAME ", and disconnects its processes. NULL accepts the build. */
void workers_admit(struct workers *all, struct worker_build *build, const char *refusal);
/* The ID changes if later code with the same declarations reuses the entry. */
void worker_build_id(const struct worker_build *build, char ret[WORKER_BUILD_SIZE]);
/* The build that [worker.NAME] has started, or admitted last; NULL if there is none. */
const struct worker_build *workers_build_of(struct workers *all, const char *worker);
/* Whether a starting pod still expects a first application, which may declare further names. */
bool workers_awaited(struct workers *all);
struct seal;
/* An array with the service, build, slots and work of each process. `seal` encrypts step names. */
struct json_node *workers_describe(struct workers *all, const struct seal *seal,
                                   struct json_builder *b);

#endif
