/* The handler kind `command`: one process per run, input on stdin, output on stdout. */
#include "pool/handlers/command_int.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/child.h"
#include "base/environment.h"
#include "base/memory.h"
#include "base/shell.h"
#include "pool/handlers/failure_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/runner_int.h"

#define STOP_GRACE_US (5 * CLOCK_SECOND)
#define DRAIN_GRACE_US CLOCK_SECOND
#define SKIP_US (10 * CLOCK_SECOND)
enum {
    OUTPUT_MAX_BYTES = 512 * 1024,
    OUTPUT_TAIL_BYTES = 4096,
    OUTPUT_MAX_DEPTH = JSON_MAX_DEPTH - 8, /* decisions and events wrap the output */
};

void command_output_add(struct command_output *output, struct span bytes)
{
    output->total += bytes.n;
    if (output->total <= OUTPUT_MAX_BYTES)
        text_add_span(&output->text, bytes);
    else
        tail_add(&output->text, bytes);
}

static struct json_node *output_value(const struct command_output *output, struct json_builder *b,
                                      struct arena *arena)
{
    struct span text = text_span(&output->text);
    const struct json_limits limits = {.max_depth = OUTPUT_MAX_DEPTH};
    const struct json_value *value = NULL;
    struct json_error error;
    if (output->total == 0)
        return json_new_object(b);
    /* The program has succeeded. Failing it for being verbose would run it again. */
    if (output->total > OUTPUT_MAX_BYTES) {
        struct span tail = {text.p + text.n - OUTPUT_TAIL_BYTES, OUTPUT_TAIL_BYTES};
        struct json_node *summary = json_new_object(b);
        json_put_bool(b, summary, "truncated", true);
        json_put_integer(b, summary, "bytes", (int64_t)output->total);
        json_put_text(b, summary, "tail", storable_text(tail, arena));
        return summary;
    }
    if (json_parse(text, &limits, arena, &value, &error))
        return json_new_copy(b, value);
    text.n -= text.p[text.n - 1] == '\n' ? 1 : 0;
    return json_new_text(b, storable_text(text, arena));
}

void command_set_success(struct session *s, const struct command_output *output)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *decision = json_new_object(b);
    json_put_text(b, decision, "decision", SPAN_LIT("succeed"));
    json_put_node(b, decision, "output", output_value(output, b, arena));
    runner_set_decision(s, json_build(b, decision));
}

struct command {
    struct session *session;
    struct arena *arena;
    struct child child;
    int exit_fd; /* readable once the process has exited; -1: unavailable */
    struct span input;
    size_t written;
    struct line_stream out;
    struct command_output output;
    struct stderr_pipe err;
    bool exited, out_closed;
};

static const char *const *environment_of(const struct session *s, struct arena *arena)
{
    char run_id[UUID_TEXT_SIZE];
    const char *added[] = {
        arena_printf(arena, "HOLDFAST_TENANT_ID=%.*s", SPAN_ARG(s->tenant)),
        arena_printf(arena, "HOLDFAST_TASK_ID=%.*s", SPAN_ARG(s->task)),
        arena_printf(arena, "HOLDFAST_RUN_ID=%s", uuid_format(s->run_id, run_id)),
        arena_printf(arena, "HOLDFAST_EPOCH=%lld", (long long)s->epoch),
        arena_printf(arena, "HOLDFAST_FAILURES=%d", (int)s->failures),
        arena_printf(arena, "HOLDFAST_TRACEPARENT=%.*s", SPAN_ARG(s->traceparent)),
    };
    size_t n = 0;
    const char **environment = environment_inherited(s->config->env, COUNT_OF(added), arena, &n);
    for (size_t i = 0; i < COUNT_OF(added); i++)
        environment[n + i] = added[i];
    return environment;
}

/* Waits briefly for an event, then serves all three pipes. */
static void pump(struct command *c)
{
    struct pollfd fds[] = {
        {.fd = c->child.in, .events = POLLOUT},
        {.fd = c->out_closed ? -1 : c->child.out, .events = POLLIN},
        {.fd = c->err.fd, .events = POLLIN},
        {.fd = c->exited ? -1 : c->exit_fd, .events = POLLIN},
    };
    (void)poll(fds, COUNT_OF(fds), STOP_POLL_US / CLOCK_MS);
    /* Check for the exit before reading, so that the last output is included. */
    siginfo_t info = {0};
    c->exited = waitid(P_PID, (id_t)c->child.pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
                info.si_pid != 0;
    if (c->child.in >= 0 && stream_write(c->child.in, c->input, &c->written) != STREAM_FULL)
        child_close_in(&c->child);
    c->out_closed = !line_stream_read(&c->out, c->child.out, DECISION_MAX_BYTES);
    command_output_add(&c->output, line_stream_pending(&c->out));
    line_stream_discard(&c->out);
    stderr_pipe_read(&c->err, c->session->config, c->child.pid, c->session, c->exited);
}

/* The shell dies at once on SIGTERM. The program that it started holds stdout while it cleans up.
 */
static void terminate(struct command *c)
{
    int64_t since_us = clock_mono_us();
    child_kill(&c->child, SIGTERM);
    while (!(c->exited && c->out_closed)) {
        bool drain = session_stopped(c->session) == SESSION_DRAIN;
        if (clock_mono_us() - since_us >= (drain ? DRAIN_GRACE_US : STOP_GRACE_US))
            break;
        pump(c);
    }
    child_end(&c->child, 0);
}

static void supervise(struct command *c)
{
    struct session *s = c->session;
    int64_t deadline_us = clock_deadline_us(s->config->timeout_ms * CLOCK_MS);
    while (!c->exited && clock_mono_us() < deadline_us) {
        if (runner_must_stop(s)) {
            terminate(c); /* even status 0 would not mean that the work was done */
            return;
        }
        pump(c);
    }
    int status = 0;
    struct failure failure = {.reason = "process_ended"};
    if (!c->exited || !child_reap(&c->child, 0, &status)) {
        terminate(c);
        failure.reason = "timeout";
        failure.detail = span_of(arena_printf(
            c->arena, "the command did not exit within handler.%s.timeout_ms", s->config->name));
    } else if (status == 0) {
        command_set_success(s, &c->output);
        return;
    } else {
        failure.detail = span_of(describe_exit(status, c->arena));
        failure.code_name = WIFEXITED(status) ? "exit_code" : NULL;
        failure.code = WEXITSTATUS(status);
    }
    failure.stderr_text = text_span(&c->err.tail);
    failure.stdout_text = text_span(&c->output.text);
    failure_set(s, &failure);
}

static void run_command(UNUSED void *opaque, struct session *s)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct command c = {.session = s, .arena = arena, .err = STDERR_PIPE_NONE};
    c.input = span_of(s->input.n > 0 ? arena_printf(arena, "%.*s\n", SPAN_ARG(s->input)) : "{}\n");
    const char *const argv[] = {"/bin/sh", "-c", shell_command(s->config->command, arena), NULL};
    if (stderr_pipe_open(&c.err) &&
        child_spawn_with(argv, environment_of(s, arena), c.err.child_fd, &c.child)) {
        c.exit_fd = child_open_end(&c.child);
        supervise(&c);
        if (c.exit_fd >= 0)
            close(c.exit_fd);
    } else {
        const char *why = arena_printf(arena, "cannot start /bin/sh: %s", strerror(errno));
        runner_set_unavailable(s, SKIP_US, span_of(why));
    }
    stderr_pipe_close(&c.err);
    text_free(&c.err.tail);
    text_free(&c.output.text);
    line_stream_free(&c.out);
}

static enum outcome command_open(struct pool *p)
{
    p->commands = memory_new(p->cfg->n_handlers, sizeof(*p->commands));
    for (size_t i = 0; i < p->cfg->n_handlers && p->cfg->pool.enabled; i++) {
        const struct config_handler *config = &p->cfg->handlers[i];
        p->commands[i].run = run_command;
        if (config->kind == HANDLER_COMMAND &&
            !runner_open(&p->commands[i], "command", (size_t)config->processes))
            return OUTCOME_INVALID;
    }
    return OUTCOME_OK;
}

static size_t command_slots(UNUSED const struct pool *p, const struct config_handler *config)
{
    return (size_t)config->processes;
}

static void command_start(struct pool *p, struct session *s)
{
    runner_push(&p->commands[s->config - p->cfg->handlers], s);
}

static void command_close(struct pool *p)
{
    for (size_t i = 0; p->commands != NULL && i < p->cfg->n_handlers; i++)
        runner_close(&p->commands[i]);
    free(p->commands);
}

const struct handler_kind command_handler_kind = {
    .open = command_open,
    .slots = command_slots,
    .start = command_start,
    .close = command_close,
};
