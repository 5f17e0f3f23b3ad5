/* The interface between the pool and the kinds of handler that execute steps. */
#ifndef HOLDFAST_POOL_HANDLERS_HANDLER_INT_H
#define HOLDFAST_POOL_HANDLERS_HANDLER_INT_H

#include "pool/pool_int.h"

struct handler_kind {
    /* start() computes the step, so it must run on a worker. Otherwise it must not block. */
    bool runs_on_worker;
    /* Optional. Prepares all configured handlers of this kind. Thread: main. */
    enum outcome (*open)(struct pool *p);
    /* Steps that the handler can execute at once, busy slots included; 0 while it is unavailable.
     * Thread: any. */
    size_t (*slots)(const struct pool *p, const struct config_handler *config);
    /* Takes ownership of the session and returns it through step_push(), step_decide() or
     * step_release(). Thread: worker or acquire. */
    void (*start)(struct pool *p, struct session *s);
    /* Optional. A session's stop reason changed, or the pod is shutting down. Thread: any. */
    void (*nudge)(struct pool *p);
    /* Optional. Called when no session is left, also after a failed open. Thread: main. */
    void (*close)(struct pool *p);
};

extern const struct handler_kind plan_handler_kind, exec_handler_kind, worker_handler_kind;
extern const struct handler_kind command_handler_kind, http_handler_kind, plugin_handler_kind;

const struct handler_kind *handler_kind_of(const struct config_handler *config);

/* Each calls the member of the same name on every kind. */
MUST_CHECK enum outcome handlers_open(struct pool *p);
void handlers_nudge(struct pool *p);
void handlers_close(struct pool *p);

/* False while an exec handler has no process and cannot start one. Adds a line to `why`, which may
 * be NULL, for each such handler. Thread: any. */
bool exec_ready(const struct pool *p, struct text *why);

#endif
