/* Remembers where invocations have failed, so that a broken process neither keeps its runs nor
 * attracts others.
 *
 * A process is *suspect* for a handler once five runs in a row have had their first error there,
 * and until one succeeds there or ten seconds pass without such an error. It is offered one run a
 * second. The same holds for the calls of a tool, but a failed call may need an operator, so its
 * trials are 5 to 60 seconds apart. Processes and builds are only compared, never read. Times are
 * monotonic. Threads: any. */
#ifndef HOLDFAST_WORKER_PLACEMENT_H
#define HOLDFAST_WORKER_PLACEMENT_H

#include "worker/worker.h"

struct placement;

/* One invocation or tool call. `handler`, the name of the handler or tool, must outlive the
 * placement. */
struct place {
    const struct worker_process *process;
    const struct worker_build *build;
    const char *handler;
    struct uuid run_id;
    bool is_call;
};

struct placement *placement_new(void);
void placement_free(struct placement *p);

/* `first`: the run had not been failing, so the error says something about the process. */
void placement_note_error(struct placement *p, struct place at, bool first, int64_t now_us);
void placement_note_success(struct placement *p, struct place at, int64_t now_us);

struct candidate {
    const struct worker_process *process;
    int64_t free_slots; /* positive if it has no limit */
};

/* Returns the index of the best of n > 0 processes for `run`, whose handler is NULL if its
 * errors do not matter. In this order, it avoids suspects, full processes and that of the run's
 * last error. Equal values of `affinity` prefer the same process. */
size_t placement_choose(struct placement *p, struct place run, unsigned affinity,
                        const struct candidate *candidates, size_t n, int64_t now_us);

/* How many processes of the build are suspect for the handler or tool of `of`. *ret_trial: one of
 * them may get work now. */
size_t placement_suspects(struct placement *p, struct place of, int64_t now_us, bool *ret_trial);

/* Valid until workers_stop(). */
struct placement *workers_placement(const struct workers *all);
/* Whether every process that serves the handler is suspect. `build` may be NULL for a worker that
 * the pod starts. */
bool workers_all_suspect(const struct workers *all, const struct worker_build *build,
                         const struct config_handler *handler, bool *ret_trial);
bool workers_tool_suspect(const struct workers *all, const struct worker_build *build,
                          const struct config_tool *tool, bool *ret_trial);
/* For a callback of a call that has begun. Also copies the process's name, or else its pid. */
struct place worker_place(const struct worker_call *call, char ret_name[WORKER_BUILD_SIZE]);

#endif
