/* Detection of dead pods by their closed connection
 * (schemas/sql/functions/background/presence.sql).
 *
 * Threads, errors and ownership are those of the verbs in fence.h. Every call can be repeated. */
#ifndef HOLDFAST_FENCE_CALLS_PRESENCE_H
#define HOLDFAST_FENCE_CALLS_PRESENCE_H

#include "fence/fence.h"

/* A random UUID whose first half identifies this process. A lease is eligible for early takeover
 * only if its owner ends in such a token. Thread: any. */
struct uuid presence_token(void);

/* Ties this process's leases to the lane's current connection; call it after every reconnect.
 * On OK, *ret_registered is false if the connection goes through a pooler. */
MUST_CHECK enum outcome presence_join(struct fence *f, struct span pod, int64_t grace_ms,
                                      struct arena *arena, bool *ret_registered);

/* Undoes presence_join() before an orderly disconnect. */
MUST_CHECK enum outcome presence_leave(struct fence *f, struct arena *arena);

struct presence_report {
    struct db_texts dead;  /* names of the pods whose leases were expired */
    struct db_int wait_ms; /* until the next grace period ends; null if no pod is missing */
};

/* Expires the leases of other pods that have been disconnected for their whole grace period. */
MUST_CHECK enum outcome presence_check(struct fence *f, struct arena *arena,
                                       struct presence_report *ret);

/* As fence_check(), for the calls above. */
MUST_CHECK enum outcome presence_check_schema(struct fence *f);

#endif
