/* Work that outlives a connection (sdk/worker-protocol.md, "Resuming"). The pod gives the worker a
 * ticket for each invocation and call, with which any pod can continue it. The worker keeps its
 * messages until they are acknowledged, which worker_finish() does unless a receipt was taken. */
#ifndef HOLDFAST_WORKER_RESUME_H
#define HOLDFAST_WORKER_RESUME_H

#include "worker/registry.h"

/* Identifies an ID of one connection. Zeroed: none. */
struct worker_receipt {
    struct worker_process *process;
    uint64_t serial, id;
};

struct worker_resumption {
    struct worker_receipt receipt;
    const struct worker_build *build;
    const struct json_value *ticket; /* not validated, and valid during the callback */
    int64_t connection;              /* rises with each connection of the process */
    bool saving;                     /* a save has no reply yet */
};

enum resume_kind { RESUME_RUN, RESUME_CALL, RESUME_KINDS };
/* A callback that calls worker_attach(), or returns false to have the work stopped. */
typedef bool worker_resumer(void *argument, const struct worker_resumption *r);

/* NULL removes the callback. These two wait for running callbacks. */
void workers_on_resume(struct workers *all, enum resume_kind kind, worker_resumer *fn,
                       void *argument);
/* Closes the network addresses, and has their workers connect to another pod. */
void workers_send_away(struct workers *all);
/* The pod can commit. Without this for some seconds, it sends those workers away. Thread: any. */
void workers_note_healthy(struct workers *all);
/* No lease can move now, so a disconnected worker gets more time to return. Thread: any. */
void workers_note_outage(struct workers *all);
/* Lets the worker forget the ID, and zeroes the receipt. Thread: any. */
void worker_acknowledge(struct worker_receipt *receipt);

/* Only callbacks may use the rest, on unfinished calls. */

/* Whether its connection has ended, and the worker may be continuing it on another. */
bool worker_detached(const struct worker_call *call);
/* Whether its process is known to be connected. A network can hide the end of a connection. */
bool worker_reachable(const struct worker_call *call);
/* Whether workers_send_away() has been called. */
bool worker_pod_leaves(const struct worker_call *call);
/* The caller must pass the result to worker_acknowledge() or worker_attach(). */
struct worker_receipt worker_take_receipt(struct worker_call *call);
/* Makes a new call active under an ID that has none, without begin(). */
void worker_attach(struct worker_call *call, struct worker_receipt receipt);

#endif
