/* exec_child: one child process of an exec handler and the line protocol with it. Thread: exec, all
 * of it. */
#ifndef HOLDFAST_POOL_HANDLERS_EXEC_CHILD_INT_H
#define HOLDFAST_POOL_HANDLERS_EXEC_CHILD_INT_H

#include "pool/handlers/exec_int.h"

#include "base/supervisor.h"
#include "pool/handlers/command_int.h"
#include "pool/handlers/failure_int.h"

struct exec_child {
    struct supervised process; /* first, so that callbacks can cast */
    struct pool *pool;
    const struct config_handler *handler;
    struct text stderr_tail;
    struct command_output stray; /* standard output of this step that is not protocol */
    struct session *session;     /* NULL: idle */
    bool told;                   /* to stop */
    int64_t steps;    /* answered by this process */
    int64_t began_us; /* when the session was assigned */
    size_t input_limit;   /* of buffered input: the context, and room for replies */
    size_t unread_bytes;  /* size of the context; 0 once the process is known to have read any */
    bool spoke;           /* this process has written a protocol line */
    bool retiring;        /* it reached max_steps or closed its output, and should exit */
    bool failed_to_start; /* it exited before reading its first step; the owner resets this */
    struct arena *line;   /* scratch */
};

void child_init(struct exec_child *c, struct pool *p, const struct config_handler *handler,
                struct supervisor *supervisor);
/* After supervisor_close(); no session may be in it. */
void child_fini(struct exec_child *c);

static inline bool child_is_running(const struct exec_child *c)
{
    return supervised_running(&c->process);
}
/* It can be given a session. */
static inline bool child_is_free(const struct exec_child *c)
{
    return c->session == NULL && c->process.state != SUPERVISED_KILLED && !c->retiring;
}

/* Starts the process if it does not run. False: *ret_why (in `arena`). */
MUST_CHECK bool child_ready(struct exec_child *c, struct arena *arena, struct span *ret_why);
/* Releases the run uncounted and leaves it to other pods for a while. */
void child_cannot_start(struct session *s, struct span why);
/* Takes the session and sends its context. */
void child_begin(struct exec_child *c, struct session *s);
/* Its intermediate checkpoint has been answered. */
void child_saved(struct exec_child *c);
/* Looks whether its session has a reason to stop. Returns when to look again. */
int64_t child_look(struct exec_child *c);

#endif
