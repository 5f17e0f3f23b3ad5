/* Worker processes: applications that execute many steps and tool calls over pipes or a socket
 * (sdk/worker-protocol.md). This module supervises the processes and routes their
 * messages. The pool and the outbox interpret them.
 *
 * Threads: one of its own. Callbacks never run concurrently and must not block. */
#ifndef HOLDFAST_WORKER_WORKER_H
#define HOLDFAST_WORKER_WORKER_H

#include "base/text.h"
#include "base/uuid.h"
#include "config/config.h"

enum { WORKER_BUILD_SIZE = 101 };

struct workers;
struct worker_build;
struct worker_process;
struct worker_call;

/* Whether a process was given up, or has exited, because it had stopped responding. */
enum worker_silence {
    SILENCE_NONE,
    SILENCE_UNREACHABLE, /* its machine may be gone */
    SILENCE_REACHABLE,   /* it was still there, so some code blocked it */
    SILENCE_THIS_CALL,   /* it has named the call of that code: this one, unless `calls` is 0 */
};

/* Why a call cannot continue. */
struct worker_loss {
    const char *detail;
    bool delivered; /* the process may have read the call */
    bool alive;     /* the process may continue to execute it */
    bool stopping;  /* a connected process was shutting down */
    size_t calls;   /* that may have ended the process, this one included */
    enum worker_silence silence;
};

/* Any callback may call worker_finish() on its own call; lost() must. */
struct worker_call_ops {
    /* The call has a process: send its first message. */
    void (*begin)(struct worker_call *call);
    /* The spans are valid until the callback returns. `body` has not been validated. */
    void (*message)(struct worker_call *call, struct span verb, struct span body);
    /* About every 100 ms, also before begin(). `now_us` is monotonic. */
    void (*tick)(struct worker_call *call, int64_t now_us);
    void (*lost)(struct worker_call *call, const struct worker_loss *loss);
};

/* Whether only the end of the process can stop the code of a call. */
enum worker_stuck {
    STUCK_NO,
    STUCK_REPLACE, /* start a successor, let the other calls finish, then end the process */
    STUCK_END,     /* the same without a successor, because the pod is shutting down */
    STUCK_END_NOW, /* end a process that the pod has started, with its other calls */
};

/* One step or tool call. The caller allocates it zeroed and keeps it until worker_finish(). */
struct worker_call {
    const struct worker_call_ops *ops;
    const char *worker;                /* NAME of [worker.NAME] */
    const struct worker_build *build;  /* NULL: any of that worker */
    bool is_run;                       /* an invocation, which occupies a slot */
    const char *handler;               /* its name, or that of the tool; NULL: not placed */
    struct uuid run_id;                /* for a tool call, any ID of the operation */
    int64_t task_limit;                /* invocations of that handler in one process; 0: any */
    const struct worker_process *home; /* the process that has kept its function, or NULL */
    unsigned affinity;                 /* equal values prefer the same process */
    /* If not 0, the call runs among at most this many such calls, in the worker's isolation process
     * if it can have one. */
    size_t isolation;
    /* A callback may raise it. The call is lost when its process ends. */
    enum worker_stuck stuck;
    struct span stuck_task; /* for operators; set with `stuck` */
    int64_t executing_us;   /* Unix time of an invocation's start or last result; 0: it has ended */
    int64_t progress_us;    /* Unix time at which it last saved progress, or 0 */
    int64_t due_us; /* monotonic timeout of a tool call, for which a drain waits; otherwise 0 */

    /* Private. */
    struct worker_process *process;
    struct worker_call *previous, *next, *same_bucket;
    uint64_t id;     /* 0 before begin() */
    uint64_t offset; /* of its first message in the process's input */
    int64_t began_us;
    bool needs_ack;
};

enum workers_purpose {
    WORKERS_SERVE,      /* a pod: applications may connect later */
    WORKERS_REPLAY,     /* one process of each worker; also waits for those that connect */
    WORKERS_REPLAY_APP, /* the same, but goes on without one that does not connect soon */
    WORKERS_DECLARE,    /* the same, but leaves out those that connect */
};

/* Starts the configured workers and waits for their declarations. `cfg` must outlive the result.
 * Returns NULL and appends lines to `errors` if a worker fails. It then also appends the text of
 * workers_errors() to `ret_report`, if not NULL. For WORKERS_SERVE, a pending SIGTERM or SIGINT
 * ends the wait with NULL and no error. */
MUST_CHECK struct workers *workers_start(const struct config *cfg, enum workers_purpose purpose,
                                         struct text *errors, struct text *ret_report);
/* The configuration with the declared handlers and tools. For WORKERS_SERVE, those of connected
 * workers are in their builds instead (worker/registry.h). Valid until workers_stop(). */
const struct config *workers_config(const struct workers *all);
/* For a replay: whether a worker that it uses has this service or section name. */
bool workers_have_service(struct workers *all, const char *service);
/* Ends the processes, which get `grace_us` but at least a second to exit, and closes the
 * connections. No call may be left. Accepts NULL. */
void workers_stop(struct workers *all, int64_t grace_us);

/* Whether a process of this worker accepts calls. Thread: any. */
bool workers_available(const struct workers *all, const char *worker);
/* Whether every worker without a network address is available; otherwise appends a line per worker.
 * Thread: any. */
bool workers_ready(const struct workers *all, struct text *why);
/* Runs fn(argument) as a callback, in order of posting. Thread: any. */
void workers_post(struct workers *all, void (*fn)(void *), void *argument);

/* Passes on each log record of a task or tool, as the JSON of a `log` event, which is valid during
 * the call. `fn` must not block. Call it before any worker starts. */
void workers_forward_logs(void (*fn)(struct uuid run_id, struct span event));

/* These wait for running callbacks, so a callback must not use them. */

/* Appends {worker: {"detail", "output"}} for the workers that cannot start; nothing if none. */
void workers_errors(struct workers *all, struct text *ret);
/* Sets the callback for a process becoming available; NULL removes it. */
void workers_watch(struct workers *all, void (*fn)(void *), void *argument);
/* Runs what was posted, then reports every call with these `ops` as lost. */
void workers_abort(struct workers *all, const struct worker_call_ops *ops);

/* Only callbacks may use the rest. */

/* Queues the call. It is lost, possibly at once, if the worker is unavailable. */
void worker_submit(struct workers *all, struct worker_call *call);
/* `body` is JSON without a newline. Does nothing before begin() or after worker_finish(). */
void worker_send(struct worker_call *call, const char *verb, struct span body);
/* The same, but may take over the buffer of a large body instead of copying it. Frees `body`. */
void worker_send_and_free(struct worker_call *call, const char *verb, struct text *body);
/* The call's process now keeps this many bytes of the run in memory, or none. Beyond
 * pool.max_context_bytes, it is told to forget its oldest runs. */
void worker_note_kept(struct worker_call *call, struct uuid run_id, size_t bytes);
/* Whether every slot of the call's process is in use. */
bool worker_is_full(const struct worker_call *call);
/* worker.NAME.stop_timeout_ms of a call that has begun. */
int64_t worker_stop_timeout_us(const struct worker_call *call);
/* Whether the call's process is being replaced, and waits for its calls to finish. */
bool worker_draining(const struct worker_call *call);
/* Its process is about to end. One that only drains may be reconnecting, or a standby. */
bool worker_leaving(const struct worker_call *call);
/* Whether the call's process is paused or computing. Its messages are late, and not overdue. */
bool worker_silent(const struct worker_call *call);
/* Whether a ping is overdue, even if no step allows that. The process then responds or is killed.
 */
bool worker_unresponsive(const struct worker_call *call, int64_t now_us);
/* Whether the call's process has connected by itself, so that the pod cannot kill it. Its calls
 * outlive the connection; see worker/resume.h. */
bool worker_is_connected(const struct worker_call *call);
/* Whether the call's process is one that the pod has started. */
bool worker_can_be_killed(const struct worker_call *call);
/* The pod's Unix time `wall_us` by the clock of the call's process, in ms and never too late. */
int64_t worker_clock_ms(const struct worker_call *call, int64_t wall_us);
/* Whether a run may continue beside code of it that has not stopped (worker.NAME.on_stuck). */
bool worker_abandons(const struct worker_call *call);
/* Whether such a process is stopping and has used its time for finishing calls. */
bool worker_overdue(const struct worker_call *call, int64_t now_us);
/* What worker_loss.calls would be now. */
size_t worker_count_suspects(const struct worker_call *call);
/* Has such a process log a warning. */
void worker_warn(struct worker_call *call, const char *detail);
/* Kills the process, which the pod has started, of a call that has begun. Its calls are lost after
 * this round of ticks. `why` is static and continues "worker NAME ". */
void worker_kill(struct worker_call *call, const char *why);
/* For a call whose code was interrupted. Such code often kills a shell but not the shell's
 * commands, so this kills the orphans that have started since the call began, now and for a short
 * time. */
void worker_kill_orphans(const struct worker_call *call);
/* Stops callbacks for this call. May be repeated. */
void worker_finish(struct worker_call *call);

#endif
