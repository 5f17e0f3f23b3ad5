/* exec_child: one child process of an exec handler and the line protocol with it. Thread: exec, all
 * of it. */
#ifndef HOLDFAST_POOL_HANDLERS_EXEC_CHILD_INT_H
#define HOLDFAST_POOL_HANDLERS_EXEC_CHILD_INT_H

#include "pool/handlers/exec_int.h"

#include "base/child.h"
#include "base/line_stream.h"
#include "pool/handlers/command_int.h"
#include "pool/handlers/failure_int.h"

/* What epoll speaks of: a pipe, or the end of the process. */
enum child_end_of { CHILD_OUT, CHILD_IN, CHILD_ERR, CHILD_GONE, CHILD_ENDS };

struct exec_child {
    struct pool *pool;
    const struct config_handler *handler;
    int epoll;
    uint64_t tag;                  /* epoll data of its pipes: tag + enum child_end_of */
    struct child child;            /* pid 0: not running */
    int gone;                      /* can be read once it has ended; -1: none */
    struct stderr_pipe err;
    struct line_stream in;
    struct command_output stray; /* standard output of this step that is not protocol */
    struct text out; /* to be written */
    size_t out_at;
    struct session *session; /* NULL: idle */
    bool told;               /* to stop */
    int64_t deadline_us;     /* then it is killed; CLOCK_FOREVER: never */
    int64_t dying_us; /* killed; after so long its end is looked for again, at deadline_us. 0: no */
    int64_t steps;    /* answered by this process */
    int64_t began_us; /* when the session was assigned */
    size_t unread_bytes;  /* size of the context; 0 once the process is known to have read any */
    bool spoke;           /* this process has written a protocol line */
    bool retiring;        /* it reached max_steps or closed its output, and should exit */
    bool failed_to_start; /* it exited before reading its first step; the owner resets this */
    struct arena *line;   /* scratch */
};

void child_init(struct exec_child *c, struct pool *p, const struct config_handler *handler,
                int epoll, uint64_t tag);
/* Kills it, gives nothing back; no session may be in it. */
void child_fini(struct exec_child *c, int64_t grace_us);

static inline bool child_is_running(const struct exec_child *c)
{
    return c->child.pid > 0 && c->dying_us == 0;
}
/* It can be given a session. */
static inline bool child_is_free(const struct exec_child *c)
{
    return c->session == NULL && c->dying_us == 0 && !c->retiring;
}
/* It should have ended long ago: it sleeps where no signal reaches it. */
bool child_is_lost(const struct exec_child *c);
/* When child_look() has something to do. */
int64_t child_due_us(const struct exec_child *c);

/* Starts the process if it does not run. False: *ret_why (in `arena`). */
MUST_CHECK bool child_ready(struct exec_child *c, struct arena *arena, struct span *ret_why);
/* Releases the run uncounted and leaves it to other pods for a while. */
void child_cannot_start(struct session *s, struct span why);
/* Takes the session and sends its context. */
void child_begin(struct exec_child *c, struct session *s);
/* Something can be read or written; events as epoll told them. */
void child_serve(struct exec_child *c, enum child_end_of end, uint32_t events);
/* Its intermediate checkpoint has been answered. */
void child_saved(struct exec_child *c);
/* Looks whether its session has a reason to stop, or its time is over, or a killed one has ended.
 */
void child_look(struct exec_child *c, int64_t now_us);

#endif
