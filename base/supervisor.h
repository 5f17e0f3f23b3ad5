/* The event loop for child processes. It starts them, moves data through their pipes, frames their
 * output, enforces deadlines, and kills and reaps them. Owners supply the protocol as callbacks.
 *
 * Threads: a supervisor and its processes belong to one thread, unless a function says otherwise.
 * Processes die with that thread (child.h). Times are microseconds on the monotonic clock. */
#ifndef HOLDFAST_BASE_SUPERVISOR_H
#define HOLDFAST_BASE_SUPERVISOR_H

#include <stdatomic.h>
#include <sys/queue.h>

#include "base/child.h"
#include "base/line_stream.h"
#include "base/lock.h"
#include "base/process_groups.h"

struct supervised;

/* Only `output` is required. A span is valid until the callback returns or ends the process. */
struct supervised_ops {
    /* A line of standard output without its newline or, if max_line is 0, whatever was read. */
    void (*output)(struct supervised *c, struct span text);
    bool accepts_unterminated; /* a last line without a newline counts as a line */
    /* An unfinished line exceeds max_line. Required with max_line, and must end the process. */
    void (*too_long)(struct supervised *c);
    /* A line of standard error with its newline, which the last line and the pieces of a line
     * longer than max_error_line lack. Must not end the process. */
    void (*error_line)(struct supervised *c, struct span line);
    size_t max_error_line;
    /* `exited`, `output_closed` or `input_closed` became true. Earlier output has been passed on.
     */
    void (*closed)(struct supervised *c);
    /* deadline_us has passed and was reset. Without this callback, the process is killed. */
    void (*expired)(struct supervised *c);
    /* The process has survived SIGKILL for 4 s. Without this callback, it is abandoned as ended. */
    void (*stuck)(struct supervised *c);
    /* The process is gone and `status` is set. This callback may free or restart `c`. */
    void (*ended)(struct supervised *c);
};

enum supervised_state { SUPERVISED_IDLE, SUPERVISED_RUNNING, SUPERVISED_KILLED };
enum supervised_fd {
    SUPERVISED_IN,
    SUPERVISED_OUT,
    SUPERVISED_ERR,
    SUPERVISED_EXIT,
    SUPERVISED_FDS
};

/* One process at a time. It must not move while it has one, and holds no memory while it has none.
 * The owner sets the first three fields; a zeroed `supervised` is idle. */
struct supervised {
    struct supervisor *supervisor;
    const struct supervised_ops *ops;
    size_t max_line; /* bytes */

    /* The owner may change these while the process runs. */
    int64_t deadline_us;
    struct text input;     /* append to it, then call supervised_flush() */
    bool input_complete;   /* close standard input once `input` is written */
    bool waits_for_output; /* an exit ends the process group only once standard output is closed */
    /* When its unfinished work began, or 0. Ending the process then also ends the process groups
     * that it has started since, because they would go on beside the next attempt. */
    int64_t work_since_us;
    struct process_groups groups; /* those found so far */

    /* Read-only. */
    enum supervised_state state;
    pid_t pid;
    int status; /* from waitpid() */
    bool exited, output_closed, input_closed, stuck;
    struct child child;
    struct line_stream output;
    LIST_ENTRY(supervised) link;

    /* Private. */
    struct line_stream errors;
    int error_fd, exit_fd;
    struct supervised_events {
        uint32_t wanted, seen;
    } events[SUPERVISED_FDS];
    size_t written, unread;
    bool paused, changed;
    int64_t terminated_us, reap_us, reap_interval_us;
};

struct supervisor {
    /* The thread of supervisor_start() holds it except while it waits, and signals each turn. */
    struct lock lock;
    struct condition served;
    LIST_HEAD(, supervised) processes; /* all that are not idle */
    /* Read before the last wait, so that a pod that was paused sees replies before timeouts. */
    int64_t now_us;

    /* Private. */
    int epoll, wake_fd;
    struct supervised_events wake_events, other_events;
    size_t process_n;
    struct supervised *cursor;
    struct queue *posted;
    atomic_bool woken, closing;
    bool threaded;
    pthread_t thread;
    int64_t (*turn)(void *argument);
    void *argument;
    int64_t eof_grace_us, term_grace_us;
};

void supervisor_init(struct supervisor *s);
/* Starts a thread that alternates between `turn`, if not NULL, and supervisor_poll(). `turn`
 * returns the latest time for its next call. False: no thread. */
MUST_CHECK bool supervisor_start(struct supervisor *s, const char *thread_name,
                                 int64_t (*turn)(void *argument), void *argument);
/* Ends all processes and the thread, and frees the supervisor's resources. Processes get
 * `eof_grace_us` to exit after their input is closed, then SIGTERM and `term_grace_us` unless that
 * is 0, then SIGKILL. Only error_line() is still called, and no posted callback may be pending.
 * Thread: any, if the supervisor has its own. */
void supervisor_close(struct supervisor *s, int64_t eof_grace_us, int64_t term_grace_us);
/* Waits for an event or until that time, then serves the processes and runs what was posted. */
void supervisor_poll(struct supervisor *s, int64_t until_us);
/* Makes supervisor_poll() return while `fd` is readable. */
void supervisor_watch(struct supervisor *s, int fd);
/* Ends the current or next wait. Thread: any. */
void supervisor_wake(struct supervisor *s);
/* Runs fn(argument) on the supervisor's thread, in order of posting. Thread: any. */
void supervisor_post(struct supervisor *s, void (*fn)(void *), void *argument);
/* Runs what was posted. Thread: any that holds the lock. */
void supervisor_run_posted(struct supervisor *s);

/* Starts a process without a deadline, as child_spawn_with() does. Its standard error goes to
 * error_line() or, without that callback, to `error_fd`. False with errno. */
MUST_CHECK bool supervised_start(struct supervised *c, const char *const argv[],
                                 const char *const environment[], int error_fd);

/* Serves a connected, non-blocking socket as if it were the standard input and output of a process.
 * `pid` is 0, and supervised_end() only closes it. Takes `fd`, also on failure. */
MUST_CHECK bool supervised_attach(struct supervised *c, int fd);

static inline bool supervised_running(const struct supervised *c)
{
    return c->state == SUPERVISED_RUNNING;
}

/* These need a running process. */

/* True if the process has exited with an error or a signal, while its group still runs. */
bool supervised_failed(const struct supervised *c);
/* The same for an end by SIGTERM. */
bool supervised_terminated(const struct supervised *c);
/* Writes what the pipe takes of `input`, and the rest later. SIGPIPE must be blocked. */
void supervised_flush(struct supervised *c);
/* For an owner that writes to child.in itself: the next wait ends once the pipe has room. */
void supervised_await_writable(struct supervised *c);
void supervised_close_input(struct supervised *c);
/* Suspends output() and the deadline. Resuming passes on buffered lines at once. */
void supervised_pause(struct supervised *c, bool paused);
/* Updates `groups`. Call it before anything that may make the process exit and orphan them. */
void supervised_find_groups(struct supervised *c);
/* Sends SIGTERM, and SIGKILL after the grace. Later calls can only shorten the grace. */
void supervised_terminate(struct supervised *c, int64_t grace_us);
/* Sends SIGKILL to the group and does not wait. Only stuck() and ended() follow, in a later call.
 */
void supervised_kill(struct supervised *c);
/* Passes on what standard error has, including an unfinished line. */
void supervised_read_errors(struct supervised *c);

/* Bytes of input that the process has not read, or had not when its input was closed. */
size_t supervised_unread(const struct supervised *c);
/* Blocks: gives the process `grace_us` to exit, kills it, and waits up to `kill_wait_us` for its
 * input to close and again for its end. Sets `status`, but does not call ended(). Returns the bytes
 * of input that no process can ever read. Accepts an idle `c`. */
size_t supervised_end(struct supervised *c, int64_t grace_us, int64_t kill_wait_us);

#endif
