/* The life of one worker process: start, messages, heartbeat and restart. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/environment.h"
#include "base/log.h"
#include "base/process.h"
#include "base/shell.h"
#include "worker/worker_int.h"

#define RESTART_US CLOCK_SECOND
#define PING_US CLOCK_SECOND
#define IDLE_US (60 * CLOCK_SECOND)
enum { MESSAGE_BYTES = 16 << 20, OUTPUT_BYTES = 1 << 20, KILL_WAIT_MS = 500 };

static void close_fd(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

void worker_process_init(struct worker_process *p, struct worker *worker, bool on_demand)
{
    p->worker = worker;
    p->on_demand = on_demand;
    p->child = CHILD_NONE;
    p->output_fd = p->exit_fd = -1;
}

static void log_output(struct worker_process *p, struct span line)
{
    health_note_output(p, line);
    worker_log_output(p->worker->config->name, line);
}

static void read_output(struct worker_process *p, bool last)
{
    if (p->output_fd < 0)
        return;
    if (!line_stream_read(&p->output, p->output_fd, OUTPUT_BYTES) || last)
        close_fd(&p->output_fd);
    struct span line;
    while (line_stream_next(&p->output, &line))
        log_output(p, line);
    line = line_stream_pending(&p->output);
    if (line.n >= OUTPUT_BYTES || (line.n > 0 && p->output_fd < 0)) {
        log_output(p, line);
        line_stream_discard(&p->output);
    }
}

static void release(struct worker_process *p)
{
    atomic_store(&p->ready, false);
    read_output(p, true);
    close_fd(&p->exit_fd);
    line_stream_free(&p->messages);
    line_stream_free(&p->output);
    text_free(&p->input);
    p->input_written = 0;
    p->input_total = 0;
    p->kill_reason = NULL;
    p->ping_pending = false;
}

void worker_process_close(struct worker_process *p, int64_t deadline_us)
{
    int status;
    int64_t left_us = deadline_us - clock_mono_us();
    child_close_in(&p->child);
    if (p->child.pid > 0 && !child_reap(&p->child, left_us > 0 ? left_us : 0, &status))
        child_end(&p->child, 0);
    release(p);
    text_free(&p->start_output);
    p->greeted = false;
}

/* Input left in the pipe is certain to stay unread only once the pipe has no reader. */
static uint64_t input_read(const struct worker_process *p)
{
    uint64_t written = p->input_total - (p->input.n - p->input_written);
    struct pollfd no_reader = {.fd = p->child.in};
    int in_pipe = 0;
    if (poll(&no_reader, 1, KILL_WAIT_MS) == 1 && ioctl(p->child.in, FIONREAD, &in_pipe) == 0)
        return written - (uint64_t)in_pipe;
    return written;
}

/* `why` NULL: the process exited or closed its pipe. */
static void fail(struct worker_process *p, const char *why)
{
    struct process ended = {0};
    uint64_t bytes_read = 0;
    atomic_store(&p->ready, false);
    if (p->child.pid > 0) {
        if (why == NULL) /* it may still be printing a traceback */
            (void)poll(&(struct pollfd){.fd = p->exit_fd, .events = POLLIN}, 1, KILL_WAIT_MS);
        child_kill(&p->child, SIGKILL);
        bytes_read = input_read(p);
        if (!child_reap(&p->child, KILL_WAIT_MS * CLOCK_MS, &ended.status))
            child_leave(&p->child);
    }
    char how[64];
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&detail, "worker %s ", p->worker->config->name);
    if (why != NULL)
        text_add_str(&detail, why);
    else
        text_addf(&detail, "ended with %s", process_how(&ended, how, sizeof(how)));
    if (why == NULL && ended.status == 0 && p->worker->hello.n == 0)
        text_add_str(
            &detail,
            " before declaring its tasks; use python -m holdfast, or app.serve() in JavaScript");
    calls_lose(p, NULL, bytes_read, detail.p);
    release(p);
    health_note_end(p, detail.p);
    log_event(LOG_ERROR, "worker.ended", LOG_TEXT("worker", p->worker->config->name),
              LOG_TEXT("detail", detail.p));
    if (p->worker->hello.n == 0 && p->worker->failure.n == 0)
        text_add_str(&p->worker->failure, detail.p);
}

static void spawn(struct worker_process *p, int64_t now_us)
{
    const struct config_worker *config = p->worker->config;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    size_t n = 0;
    const char **environment = environment_inherited(config->env, 2, arena, &n);
    environment[n] = arena_printf(arena, "HOLDFAST_WORKER_PROTOCOL=%d", WORKER_PROTOCOL);
    environment[n + 1] =
        arena_printf(arena, "HOLDFAST_WORKER_PROTOCOL_MAX=%d", WORKER_PROTOCOL_MAX);
    /* The protocol moves to descriptors 3 and 4, which leaves standard output to the user. */
    const char *line = arena_printf(arena, "exec 3<&0 4>&1 </dev/null >&2\n%s",
                                    shell_command(config->command, arena));
    const char *const argv[] = {"/bin/sh", "-c", line, NULL};
    int output[2] = {-1, -1};
    bool started = pipe2(output, O_CLOEXEC) == 0 && fcntl(output[0], F_SETFL, O_NONBLOCK) == 0 &&
                   child_spawn_with(argv, environment, output[1], &p->child);
    int error = errno;
    close_fd(&output[1]);
    p->output_fd = output[0];
    p->started_us = now_us;
    p->restart_us = now_us + RESTART_US;
    if (started)
        p->exit_fd = child_open_end(&p->child);
    else
        fail(p, arena_printf(arena, "cannot be started: %s", strerror(error)));
}

static void greet(struct worker_process *p, struct span hello)
{
    struct worker *worker = p->worker;
    const char *problem = worker_accept_hello(worker, hello);
    if (problem != NULL) {
        fail(p, problem);
        return;
    }
    atomic_store(&p->ready, true);
    health_note_start(p);
    log_event(LOG_INFO, "worker.started", LOG_TEXT("worker", worker->config->name),
              LOG_INT("pid", p->child.pid), LOG_BOOL("isolation", p->on_demand));
}

static void route(struct worker_process *p, struct span line)
{
    struct worker_message m;
    if (!worker_parse_message(line, &m)) {
        fail(p, "sent a line that is not \"ID VERB JSON\"");
    } else if (m.id == 0 && span_eq_text(m.verb, "hello")) {
        greet(p, m.body);
    } else {
        struct worker_call *call = calls_find(p, m.id);
        p->ping_pending = false;
        if (call != NULL)
            call->ops->message(call, m.verb, m.body);
    }
}

void worker_process_fds(const struct worker_process *p, struct pollfd fds[PROCESS_FDS])
{
    fds[FD_MESSAGES] = (struct pollfd){.fd = p->child.out, .events = POLLIN};
    fds[FD_INPUT] = (struct pollfd){.fd = p->input.n > 0 ? p->child.in : -1, .events = POLLOUT};
    fds[FD_OUTPUT] = (struct pollfd){.fd = p->output_fd, .events = POLLIN};
    fds[FD_EXIT] = (struct pollfd){.fd = p->exit_fd, .events = POLLIN};
}

void worker_process_serve(struct worker_process *p, const struct pollfd fds[PROCESS_FDS])
{
    if (fds[FD_OUTPUT].revents != 0)
        read_output(p, false);
    bool ended = fds[FD_EXIT].revents != 0 || (fds[FD_INPUT].revents & POLLERR) != 0;
    if (fds[FD_MESSAGES].revents == 0 && !ended)
        return;
    ended = !line_stream_read(&p->messages, p->child.out, MESSAGE_BYTES) || ended;
    struct span line;
    while (p->child.pid > 0 && line_stream_next(&p->messages, &line))
        route(p, line);
    if (line_stream_pending(&p->messages).n > MESSAGE_BYTES)
        fail(p, "sent a message of more than 16 MiB");
    else if (ended && p->child.pid > 0)
        fail(p, NULL);
}

void worker_process_flush(struct worker_process *p)
{
    calls_begin(p);
    if (p->input.n > 0) /* the next poll reports a closed pipe */
        (void)stream_flush(p->child.in, &p->input, &p->input_written);
}

void worker_process_tick(struct worker_process *p, int64_t now_us)
{
    const struct config_worker *config = p->worker->config;
    calls_tick(p, now_us);
    if (p->active.n + p->queued.n > 0)
        p->used_us = now_us;
    if (p->kill_reason != NULL) {
        fail(p, p->kill_reason);
    } else if (p->child.pid == 0) {
        if (now_us >= p->restart_us && (!p->on_demand || p->queued.n > 0))
            spawn(p, now_us);
    } else if (!atomic_load(&p->ready)) {
        if (now_us - p->started_us > config->start_timeout_ms * CLOCK_MS)
            fail(p, "did not declare its tasks within start_timeout_ms");
    } else if (p->on_demand && now_us - p->used_us > IDLE_US) {
        worker_process_close(p, clock_deadline_us(KILL_WAIT_MS * CLOCK_MS));
    } else if (p->ping_pending) {
        if (now_us - p->ping_us > config->heartbeat_timeout_ms * CLOCK_MS)
            fail(p, "did not respond within heartbeat_timeout_ms; is its event loop blocked?");
    } else if (now_us - p->ping_us >= PING_US) {
        p->ping_us = now_us;
        p->ping_pending = true;
        calls_write(p, 0, "ping", SPAN_LIT("{}"));
    }
}
