#include "base/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/queue.h"

#define CLOSE_KILL_WAIT_US (5 * CLOCK_SECOND)
#define EXIT_POLL_US (5 * CLOCK_MS) /* where the kernel has no pidfd */
/* A killed process is looked for after 1, 2, 4 ... ms, and is stuck at the last interval. */
enum { REAP_FIRST_US = 1000, REAP_LAST_US = REAP_FIRST_US << 12 };
enum { UNFRAMED_BYTES = 1 << 20 }; /* the largest pipe, so one read drains an exited process */

struct callback {
    void (*fn)(void *);
    void *argument;
};

/* ---- descriptors ---- */

static void set_events(int epoll, int fd, struct supervised_events *e, uint32_t wanted)
{
    if (fd < 0 || e->wanted == wanted)
        return;
    int operation = wanted == 0 ? EPOLL_CTL_DEL : e->wanted == 0 ? EPOLL_CTL_ADD : EPOLL_CTL_MOD;
    struct epoll_event event = {.events = wanted, .data.ptr = e};
    CHECK(epoll_ctl(epoll, operation, fd, &event) == 0);
    e->wanted = wanted;
}

static int *fd_of(struct supervised *c, enum supervised_fd which)
{
    int *const fds[SUPERVISED_FDS] = {&c->child.in, &c->child.out, &c->error_fd, &c->exit_fd};
    return fds[which];
}

static void watch(struct supervised *c, enum supervised_fd which, uint32_t wanted)
{
    set_events(c->supervisor->epoll, *fd_of(c, which), &c->events[which], wanted);
}

static void close_fd(struct supervised *c, enum supervised_fd which)
{
    int *fd = fd_of(c, which);
    watch(c, which, 0); /* a process that is being forked may hold a copy, which epoll would keep */
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

static bool take_event(struct supervised_events *e)
{
    bool seen = e->seen != 0;
    e->seen = 0;
    return seen;
}

/* ---- input and output ---- */

size_t supervised_unread(const struct supervised *c)
{
    int in_pipe = 0;
    if (c->child.in < 0)
        return c->unread;
    (void)ioctl(c->child.in, FIONREAD, &in_pipe);
    return (size_t)in_pipe + c->input.n - c->written;
}

void supervised_close_input(struct supervised *c)
{
    c->unread = supervised_unread(c);
    close_fd(c, SUPERVISED_IN);
}

void supervised_flush(struct supervised *c)
{
    if (c->child.in < 0 || c->input_closed)
        return;
    enum stream_status status = stream_flush(c->child.in, &c->input, &c->written);
    watch(c, SUPERVISED_IN, status == STREAM_FULL ? EPOLLOUT : 0);
    if (status == STREAM_CLOSED)
        c->input_closed = c->changed = true;
    if (status != STREAM_FULL && c->input_complete)
        supervised_close_input(c);
}

void supervised_await_writable(struct supervised *c)
{
    watch(c, SUPERVISED_IN, EPOLLOUT);
}

static void read_errors(struct supervised *c, bool unfinished)
{
    if (c->error_fd < 0)
        return;
    if (!(unfinished ? line_stream_read : line_stream_read_some)(&c->errors, c->error_fd,
                                                                 c->ops->max_error_line))
        close_fd(c, SUPERVISED_ERR);
    struct span line;
    while (line_stream_next(&c->errors, &line))
        c->ops->error_line(c, (struct span){line.p, line.n + 1});
    line = line_stream_pending(&c->errors);
    if (line.n >= (unfinished || c->error_fd < 0 ? 1 : c->ops->max_error_line)) {
        line_stream_discard(&c->errors);
        c->ops->error_line(c, line);
    }
}

void supervised_read_errors(struct supervised *c)
{
    read_errors(c, true);
}

static void pass_output(struct supervised *c)
{
    struct span text = line_stream_pending(&c->output);
    if (c->max_line == 0) {
        line_stream_discard(&c->output);
        c->ops->output(c, text);
        return;
    }
    while (supervised_running(c) && !c->paused && line_stream_next(&c->output, &text))
        c->ops->output(c, text);
    if (supervised_running(c) && line_stream_pending(&c->output).n > c->max_line)
        c->ops->too_long(c);
}

static void note_output_closed(struct supervised *c)
{
    c->output_closed = c->changed = true;
    watch(c, SUPERVISED_OUT, 0);
}

static void read_output(struct supervised *c)
{
    /* The last output of a process must be read before its end is reported. */
    bool drain = c->exited || c->max_line == 0;
    size_t limit = c->max_line > 0 ? c->max_line : UNFRAMED_BYTES;
    if (!(drain ? line_stream_read : line_stream_read_some)(&c->output, c->child.out, limit))
        note_output_closed(c);
    struct span pending = line_stream_pending(&c->output);
    if (c->ops->accepts_unterminated && (c->output_closed || c->exited) && pending.n > 0 &&
        pending.p[pending.n - 1] != '\n')
        text_add_char(&c->output.buffer, '\n');
    pass_output(c);
    /* The next read may be far off, and the receiver of a large line has made its own copy. */
    if (!c->paused && c->output.consumed > 1 << 20 && line_stream_pending(&c->output).n == 0)
        line_stream_free(&c->output);
}

void supervised_pause(struct supervised *c, bool paused)
{
    c->paused = paused;
    if (!c->output_closed)
        watch(c, SUPERVISED_OUT, paused ? EPOLLHUP : EPOLLIN);
    if (!paused)
        pass_output(c);
}

/* ---- the life of a process ---- */

static void enlist(struct supervised *c, struct child child, int error_fd, int exit_fd)
{
    *c = (struct supervised){
        .supervisor = c->supervisor,
        .ops = c->ops,
        .max_line = c->max_line,
        .deadline_us = CLOCK_FOREVER,
        .state = SUPERVISED_RUNNING,
        .pid = child.pid,
        .child = child,
        .error_fd = error_fd,
        .exit_fd = exit_fd,
    };
    LIST_INSERT_HEAD(&c->supervisor->processes, c, link);
    c->supervisor->process_n++;
    for (enum supervised_fd which = SUPERVISED_OUT; which < SUPERVISED_FDS; which++)
        watch(c, which, EPOLLIN);
}

bool supervised_start(struct supervised *c, const char *const argv[],
                      const char *const environment[], int error_fd)
{
    CHECK(c->state == SUPERVISED_IDLE);
    int errors[2] = {-1, error_fd};
    struct child child;
    bool captures = c->ops->error_line != NULL;
    if (captures && pipe2(errors, O_CLOEXEC) != 0)
        return false;
    bool started = (!captures || fcntl(errors[0], F_SETFL, O_NONBLOCK) == 0) &&
                   child_spawn_with(argv, environment, errors[1], &child);
    int error = errno;
    for (int i = started ? 1 : 0; captures && i < 2; i++)
        close(errors[i]);
    errno = error;
    if (!started)
        return false;
    enlist(c, child, errors[0], child_open_end(&child));
    return true;
}

bool supervised_attach(struct supervised *c, int fd)
{
    CHECK(c->state == SUPERVISED_IDLE);
    struct child ends = CHILD_NONE;
    ends.in = fd;
    ends.out = fcntl(fd, F_DUPFD_CLOEXEC, 0); /* epoll takes each descriptor once */
    if (ends.out < 0)
        close(fd);
    else
        enlist(c, ends, -1, -1);
    return ends.out >= 0;
}

/* Does not reap. si_pid is 0 while the process runs. */
static siginfo_t peek_exit(const struct supervised *c)
{
    siginfo_t info = {0};
    (void)waitid(P_PID, (id_t)c->pid, &info, WEXITED | WNOHANG | WNOWAIT);
    return info;
}

static bool has_exited(const struct supervised *c)
{
    return c->pid > 0 && peek_exit(c).si_pid != 0;
}

void supervised_find_groups(struct supervised *c)
{
    if (c->work_since_us != 0 && !c->exited && !has_exited(c))
        process_groups_add_descendants(&c->groups, &c->child, c->work_since_us);
}

static void signal_groups(struct supervised *c, int signal_number)
{
    supervised_find_groups(c);
    child_kill(&c->child, signal_number);
    process_groups_signal(&c->groups, signal_number);
}

void supervised_terminate(struct supervised *c, int64_t grace_us)
{
    if (c->terminated_us == 0) {
        signal_groups(c, SIGTERM);
        c->terminated_us = clock_mono_us();
        c->deadline_us = CLOCK_FOREVER;
        /* A shell dies at once. The program that it started holds stdout while it cleans up. */
        c->waits_for_output = true;
    }
    if (c->terminated_us + grace_us < c->deadline_us)
        c->deadline_us = c->terminated_us + grace_us;
}

void supervised_kill(struct supervised *c)
{
    signal_groups(c, SIGKILL);
    c->state = SUPERVISED_KILLED;
    c->reap_interval_us = REAP_FIRST_US;
    read_errors(c, true);
    supervised_close_input(c);
    close_fd(c, SUPERVISED_OUT);
    close_fd(c, SUPERVISED_ERR);
}

/* Makes a killed process idle, and abandons it if it was not reaped. */
static void release(struct supervised *c)
{
    if (c->child.pid > 0)
        c->status = SIGKILL;
    child_leave(&c->child);
    process_groups_free(&c->groups);
    close_fd(c, SUPERVISED_EXIT);
    line_stream_free(&c->output);
    line_stream_free(&c->errors);
    text_free(&c->input);
    if (c->supervisor->cursor == c)
        c->supervisor->cursor = LIST_NEXT(c, link);
    LIST_REMOVE(c, link);
    c->supervisor->process_n--;
    c->state = SUPERVISED_IDLE;
    c->stuck = false;
}

static void reap(struct supervised *c)
{
    if (!child_reap(&c->child, 0, &c->status)) {
        bool was_stuck = c->stuck;
        if (!was_stuck)
            c->reap_interval_us *= 2;
        c->reap_us = clock_deadline_us(c->reap_interval_us);
        c->stuck = c->reap_interval_us == REAP_LAST_US;
        if (c->stuck && !was_stuck && c->ops->stuck != NULL)
            c->ops->stuck(c);
        if (!c->stuck || c->ops->stuck != NULL)
            return;
    }
    release(c);
    if (c->ops->ended != NULL)
        c->ops->ended(c);
}

bool supervised_failed(const struct supervised *c)
{
    return c->exited && peek_exit(c).si_status != 0;
}

bool supervised_terminated(const struct supervised *c)
{
    siginfo_t info = peek_exit(c);
    return info.si_code == CLD_KILLED && info.si_status == SIGTERM;
}

static void await_exit(const struct supervised *c, int64_t until_us)
{
    struct pollfd end = {.fd = c->exit_fd, .events = POLLIN};
    if (c->pid == 0)
        return;
    /* The program behind a shell that has gone is still cleaning up. */
    if (supervised_running(c) && c->waits_for_output && !c->output_closed &&
        supervised_terminated(c))
        (void)poll(&(struct pollfd){.fd = c->child.out}, 1, clock_poll_ms(until_us));
    while (supervised_running(c) && !c->exited && !has_exited(c) && clock_mono_us() < until_us)
        if (poll(&end, 1, end.fd >= 0 ? clock_poll_ms(until_us) : 1) > 0)
            return;
}

size_t supervised_end(struct supervised *c, int64_t grace_us, int64_t kill_wait_us)
{
    size_t unread = 0;
    if (supervised_running(c) && c->pid == 0) {
        unread = c->input.n - c->written; /* a socket does not show what its peer has read */
        supervised_kill(c);
    } else if (supervised_running(c)) {
        await_exit(c, clock_deadline_us(grace_us));
        signal_groups(c, SIGKILL);
        /* Input left in the pipe is certain to stay unread only once the pipe has no reader. */
        struct pollfd no_reader = {.fd = c->child.in};
        bool certain = no_reader.fd >= 0 && poll(&no_reader, 1, (int)(kill_wait_us / CLOCK_MS)) > 0;
        supervised_kill(c);
        unread = certain ? c->unread : c->input.n - c->written;
        (void)!child_reap(&c->child, kill_wait_us, &c->status);
    }
    if (c->state != SUPERVISED_IDLE)
        release(c);
    return unread;
}

/* ---- the loop ---- */

/* Each callback may have ended or replaced the process, so no state is carried across one. */
static void serve_running(struct supervised *c)
{
    if (take_event(&c->events[SUPERVISED_ERR]))
        read_errors(c, false);
    if (take_event(&c->events[SUPERVISED_IN]))
        supervised_flush(c);
    bool readable = take_event(&c->events[SUPERVISED_OUT]);
    if (c->paused && readable) /* only a hang-up is reported */
        note_output_closed(c);
    else if (!c->paused && !c->output_closed && (readable || c->changed))
        read_output(c);
    if (supervised_running(c) && c->changed) {
        c->changed = false;
        if (c->ops->closed != NULL)
            c->ops->closed(c);
    }
    if (!supervised_running(c))
        return;
    bool over = c->exited && (c->output_closed || !c->waits_for_output);
    bool expired = !c->paused && c->supervisor->now_us >= c->deadline_us;
    if (over || (expired && (c->terminated_us != 0 || c->ops->expired == NULL))) {
        supervised_kill(c);
    } else if (expired) {
        c->deadline_us = CLOCK_FOREVER;
        c->ops->expired(c);
    }
}

static void serve(struct supervised *c)
{
    /* The exit is noted before reading, so that the last output is included. */
    bool exits =
        take_event(&c->events[SUPERVISED_EXIT]) || (c->exit_fd < 0 && !c->exited && has_exited(c));
    if (exits) {
        c->exited = c->changed = true;
        close_fd(c, SUPERVISED_EXIT);
    }
    if (supervised_running(c))
        serve_running(c);
    if (c->state == SUPERVISED_KILLED && (exits || c->supervisor->now_us >= c->reap_us))
        reap(c);
}

static int64_t due_us(const struct supervised *c, int64_t now_us)
{
    if (!supervised_running(c))
        return c->reap_us;
    int64_t due = c->changed ? now_us : c->paused ? CLOCK_FOREVER : c->deadline_us;
    bool polls = c->pid > 0 && c->exit_fd < 0 && !c->exited;
    return polls && now_us + EXIT_POLL_US < due ? now_us + EXIT_POLL_US : due;
}

static void await_events(struct supervisor *s, int64_t until_us)
{
    /* Room for every descriptor: a deadline must not pass while its reply waits for a turn. */
    size_t room = SUPERVISED_FDS * s->process_n + 2;
    struct epoll_event *events = memory_resize(NULL, room, sizeof(*events));
    int n;
    if (s->threaded)
        lock_drop(&s->lock);
    do
        n = epoll_wait(s->epoll, events, (int)room, clock_poll_ms(until_us));
    while (n < 0 && errno == EINTR); /* after SIGSTOP */
    if (s->threaded)
        lock_take(&s->lock);
    for (int i = 0; i < n; i++)
        ((struct supervised_events *)events[i].data.ptr)->seen = events[i].events;
    free(events);
}

void supervisor_poll(struct supervisor *s, int64_t until_us)
{
    struct supervised *c;
    s->now_us = clock_mono_us();
    for (c = LIST_FIRST(&s->processes); c != NULL; c = LIST_NEXT(c, link))
        if (due_us(c, s->now_us) < until_us)
            until_us = due_us(c, s->now_us);
    await_events(s, until_us);
    eventfd_t count;
    if (take_event(&s->wake_events) && eventfd_read(s->wake_fd, &count) == 0)
        (void)atomic_exchange(&s->woken, false);
    for (c = LIST_FIRST(&s->processes); c != NULL; c = s->cursor) {
        s->cursor = LIST_NEXT(c, link);
        serve(c);
    }
    supervisor_run_posted(s);
}

void supervisor_watch(struct supervisor *s, int fd)
{
    set_events(s->epoll, fd, &s->other_events, EPOLLIN);
}

void supervisor_wake(struct supervisor *s)
{
    if (!atomic_exchange(&s->woken, true))
        CHECK(eventfd_write(s->wake_fd, 1) == 0);
}

void supervisor_post(struct supervisor *s, void (*fn)(void *), void *argument)
{
    struct callback *callback = memory_new(1, sizeof(*callback));
    *callback = (struct callback){fn, argument};
    CHECK(queue_force_push(s->posted, callback));
    supervisor_wake(s);
}

void supervisor_run_posted(struct supervisor *s)
{
    for (size_t n = queue_len(s->posted); n > 0; n--) {
        struct callback *callback = queue_pop(s->posted, 0);
        callback->fn(callback->argument);
        free(callback);
    }
}

/* ---- the life of the supervisor ---- */

static void await_exits(struct supervisor *s, int signal_number, int64_t grace_us)
{
    int64_t until_us = clock_deadline_us(grace_us);
    struct supervised *c;
    for (c = LIST_FIRST(&s->processes); c != NULL; c = LIST_NEXT(c, link)) {
        signal_groups(c, signal_number);
        supervised_close_input(c);
    }
    for (c = LIST_FIRST(&s->processes); c != NULL; c = LIST_NEXT(c, link))
        await_exit(c, until_us);
}

static void end_all(struct supervisor *s)
{
    await_exits(s, 0, s->eof_grace_us);
    await_exits(s, s->term_grace_us > 0 ? SIGTERM : 0, s->term_grace_us);
    while (!LIST_EMPTY(&s->processes))
        (void)supervised_end(LIST_FIRST(&s->processes), 0, CLOSE_KILL_WAIT_US);
}

static void *run(void *argument)
{
    struct supervisor *s = argument;
    LOCK_SCOPE(&s->lock);
    while (!atomic_load(&s->closing)) {
        int64_t until_us = s->turn != NULL ? s->turn(s->argument) : CLOCK_FOREVER;
        condition_broadcast(&s->served);
        supervisor_poll(s, until_us);
    }
    end_all(s);
    return NULL;
}

void supervisor_init(struct supervisor *s)
{
    *s = (struct supervisor){
        .now_us = clock_mono_us(),
        .epoll = epoll_create1(EPOLL_CLOEXEC),
        .wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK),
        .posted = queue_new(1),
    };
    CHECK(s->epoll >= 0 && s->wake_fd >= 0);
    set_events(s->epoll, s->wake_fd, &s->wake_events, EPOLLIN);
    lock_init(&s->lock);
    condition_init(&s->served);
}

bool supervisor_start(struct supervisor *s, const char *thread_name, int64_t (*turn)(void *),
                      void *argument)
{
    LOCK_SCOPE(&s->lock);
    s->turn = turn;
    s->argument = argument;
    s->threaded = thread_start(&s->thread, thread_name, run, s);
    return s->threaded;
}

void supervisor_close(struct supervisor *s, int64_t eof_grace_us, int64_t term_grace_us)
{
    s->eof_grace_us = eof_grace_us;
    s->term_grace_us = term_grace_us;
    atomic_store(&s->closing, true);
    supervisor_wake(s);
    if (s->threaded)
        thread_join(s->thread);
    else
        end_all(s);
    close(s->epoll);
    close(s->wake_fd);
    queue_free(s->posted);
    condition_destroy(&s->served);
    lock_destroy(&s->lock);
}
