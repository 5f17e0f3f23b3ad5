#ifndef HOLDFAST_WORKER_WORKER_INT_H
#define HOLDFAST_WORKER_WORKER_INT_H

#include <stdatomic.h>

#include "base/supervisor.h"
#include "worker/worker.h"

enum { WORKER_PROTOCOL = 1, WORKER_PROTOCOL_MAX = 3, CALL_BUCKETS = 1024 };

/* Limits the extra processes that replacements need, per worker. */
enum { SPARE_PROCESSES = 4 };

struct call_list {
    struct worker_call *first, *last;
    size_t n;
};

struct worker {
    const struct config_worker *config;
    struct worker_process *processes; /* config->processes, the isolation process, spares */
    size_t process_n;
    _Atomic(struct worker_process *) *serving; /* config->processes that receive new calls */
    struct text hello;                         /* the first one; later processes must repeat it */
    int protocol;                              /* of `hello` */
    char build[WORKER_BUILD_SIZE];             /* of the process that started last */
    struct text failure;                       /* why a process ended before the first hello */
    struct text last_error; /* JSON; empty unless the last process failed to start */
};

struct worker_process {
    struct supervised os; /* first, so that callbacks can cast */
    struct worker *worker;
    bool on_demand;                  /* the isolation process */
    bool spare;                      /* not in use */
    bool draining;                   /* it receives no new calls */
    struct worker_process *replaces; /* while it starts as a successor */
    atomic_bool ready;
    bool was_ready;           /* in the previous turn */
    bool greeted;             /* it has been ready */
    struct text start_output; /* the end of what it printed before that */
    uint64_t input_total;     /* bytes ever appended to os.input */
    uint64_t last_id;
    /* Monotonic times. */
    int64_t restart_us, ping_us, used_us;
    const char *kill_reason; /* set by worker_kill() */
    struct call_list queued, active;
    struct worker_call *buckets[CALL_BUCKETS]; /* active calls by ID */
};

/* process.c */
void worker_process_init(struct worker_process *p, struct supervisor *supervisor,
                         struct worker *worker, bool on_demand);
void worker_process_tick(struct worker_process *p, int64_t now_us);
/* Ends the process without a failure. Its remaining calls are lost. */
void worker_process_close(struct worker_process *p);

/* replace.c */
void replace_tick(struct worker_process *p);

/* build.c. Adopts the build of a hello. Returns why the process must end, or NULL. */
const char *worker_accept_hello(struct worker *worker, struct span hello);

/* health.c */
void health_note_output(struct worker_process *p, struct span line);
void health_note_start(struct worker_process *p);
void health_note_end(struct worker_process *p, const char *detail);

/* calls.c */
void calls_write(struct worker_process *p, uint64_t id, const char *verb, struct span body);
void calls_queue(struct worker_process *p, struct worker_call *call);
void calls_begin(struct worker_process *p);
void calls_tick(struct worker_process *p, int64_t now_us);
struct worker_call *calls_find(const struct worker_process *p, uint64_t id);
/* `ops` NULL: every call. The process has read at most `bytes_read` of its input. */
void calls_lose(struct worker_process *p, const struct worker_call_ops *ops, uint64_t bytes_read,
                const char *detail);

/* protocol.c */
struct worker_message {
    uint64_t id;
    struct span verb, body;
};
MUST_CHECK bool worker_parse_message(struct span line, struct worker_message *ret);
/* Returns `cfg` extended by the hello of each of its workers, or NULL with lines in `errors`. */
MUST_CHECK struct config *worker_apply_hellos(const struct config *cfg,
                                              const struct worker *workers, struct text *errors);

/* The protocol that a hello asks for. worker_apply_hellos() refuses unsupported ones. */
int worker_hello_protocol(struct span hello);

/* Logs one line of standard output or error, with the fields of an SDK's record if it is one. */
void worker_log_output(const char *worker, struct span line);

#endif
