/* The handler kind `command`: one process per run, input on stdin, output on stdout. */
#include "pool/handlers/command_int.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/wait.h>

#include "base/environment.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/shell.h"
#include "base/supervisor.h"
#include "base/transit.h"
#include "pool/handlers/failure_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/runner_int.h"

#define STOP_GRACE_US (5 * CLOCK_SECOND)
#define DRAIN_GRACE_US CLOCK_SECOND
#define SKIP_US (10 * CLOCK_SECOND)
enum {
    /* Starting a process blocks until its exec(), so one thread would limit the rate of runs. */
    THREADS_MAX = 8,
    OUTPUT_MAX_BYTES = 512 * 1024,
    OUTPUT_TAIL_BYTES = 4096,
    OUTPUT_MAX_DEPTH = JSON_MAX_DEPTH - 8, /* decisions and events wrap the output */
};

static bool is_cut(const struct command_output *output)
{
    return output->total > (output->keep ? (size_t)VALUE_MAX_BYTES + 1 : OUTPUT_MAX_BYTES);
}

void command_output_add(struct command_output *output, struct span bytes)
{
    output->total += bytes.n;
    if (!is_cut(output))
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
    if (is_cut(output)) {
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

/* NULL, or why the output cannot be stored whole. `value` is its JSON text. */
static const char *output_problem(const struct command_output *output, struct span value,
                                  struct arena *arena)
{
    struct span text = text_span(&output->text);
    if (is_cut(output) || value.n > VALUE_MAX_BYTES)
        return "the command succeeded, but its output exceeds 16 MiB as JSON; store it elsewhere "
               "and print a reference, or set large_output = truncate";
    if (text.n > 0 && !span_eq(text, storable_text(text, arena)))
        return "the command succeeded, but its output is not UTF-8 text or contains U+0000; "
               "encode it, or set large_output = truncate to replace such bytes";
    return NULL;
}

void command_set_success(struct session *s, const struct command_output *output)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *decision = json_new_object(b);
    struct span value = json_build(b, output_value(output, b, arena));
    const char *problem = output->keep ? output_problem(output, value, arena) : NULL;
    if (problem != NULL) {
        struct span detail = span_of(problem);
        json_put_text(b, decision, "decision", SPAN_LIT("fail"));
        json_put_raw(b, decision, "failure", decision_failure(arena, "invalid_result", detail));
    } else {
        json_put_text(b, decision, "decision", SPAN_LIT("succeed"));
        json_put_raw(b, decision, "output", value);
    }
    if (!output->keep && is_cut(output))
        log_event(LOG_WARN, "handler.output_truncated", LOG_TEXT("handler", s->config->name),
                  LOG_UUID("run_id", s->run_id),
                  LOG_TEXT("detail", "the output exceeds 512 KiB; to store it whole, set kind = "
                                     "command and large_output = keep"));
    runner_set_decision(s, json_build(b, decision));
}

struct command_slots {
    size_t free;
    struct queue *waiting; /* sessions */
};

/* All command handlers share the threads. No thread waits for a process. */
struct commands {
    struct supervisor supervisors[THREADS_MAX];
    size_t supervisor_n;
    struct lock lock;               /* for the rest */
    size_t load[THREADS_MAX];       /* commands of each supervisor */
    struct command_slots *handlers; /* parallel to the configured handlers */
};

struct command {
    struct supervised process; /* first, so that callbacks can cast */
    struct session *session;
    struct command_output output;
    struct text stderr_tail;
    bool stopped, timed_out;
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

static void begin(void *argument);

/* Fills a free slot of the handler. The thread with the fewest commands gets the run, and
 * `preferred` wins a tie. Needs: lock. */
static void fill_slot(struct commands *all, struct command_slots *slots, size_t preferred)
{
    if (slots->free == 0 || queue_len(slots->waiting) == 0)
        return;
    size_t chosen = preferred;
    for (size_t i = 0; i < all->supervisor_n; i++)
        chosen = all->load[i] < all->load[chosen] ? i : chosen;
    all->load[chosen]++;
    slots->free--;
    struct command *c = memory_new(1, sizeof(*c));
    c->session = queue_pop(slots->waiting, 0);
    c->output.keep = c->session->config->large_output == LARGE_OUTPUT_KEEP;
    c->process.supervisor = &all->supervisors[chosen];
    supervisor_post(c->process.supervisor, begin, c);
}

static void finish(struct command *c)
{
    struct session *s = c->session;
    struct pool *p = s->pool;
    struct commands *all = p->commands;
    struct command_slots *slots = &all->handlers[s->config - p->cfg->handlers];
    size_t thread = (size_t)(c->process.supervisor - all->supervisors);
    lock_take(&all->lock);
    all->load[thread]--;
    slots->free++;
    fill_slot(all, slots, thread);
    lock_drop(&all->lock);
    text_free(&c->stderr_tail);
    text_free(&c->output.text);
    free(c);
    step_push(p, s);
}

static void terminate(struct command *c)
{
    bool drain = session_stopped(c->session) == SESSION_DRAIN;
    supervised_terminate(&c->process, drain ? DRAIN_GRACE_US : STOP_GRACE_US);
}

static void on_output(struct supervised *process, struct span bytes)
{
    command_output_add(&((struct command *)process)->output, bytes);
}

static void on_error_line(struct supervised *process, struct span line)
{
    struct command *c = (struct command *)process;
    handler_note_stderr(c->session->config, process->pid, c->session, line, &c->stderr_tail);
}

static void on_expired(struct supervised *process)
{
    struct command *c = (struct command *)process;
    c->timed_out = true;
    terminate(c);
}

static void set_failure(const struct command *c, int status)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct failure failure = {.reason = c->timed_out ? "timeout" : "process_ended",
                              .stderr_text = text_span(&c->stderr_tail),
                              .stdout_text = text_span(&c->output.text)};
    if (c->timed_out) {
        failure.detail =
            span_of(arena_printf(arena, "the command did not exit within handler.%s.timeout_ms",
                                 c->session->config->name));
    } else {
        failure.detail = span_of(describe_exit(status, arena));
        failure.code_name = WIFEXITED(status) ? "exit_code" : NULL;
        failure.code = WEXITSTATUS(status);
    }
    struct session *s = c->session;
    if (failure.code_name != NULL && config_status_in(&s->config->final_exits, WEXITSTATUS(status)))
        runner_set_decision(s,
                            span_of(arena_printf(arena, "{\"decision\":\"fail\",\"failure\":%.*s}",
                                                 SPAN_ARG(failure_json(s, &failure, arena)))));
    else
        failure_set(s, &failure);
}

static void on_ended(struct supervised *process)
{
    struct command *c = (struct command *)process;
    /* After SIGTERM, even status 0 does not mean that the work was done. */
    if (c->timed_out || (!c->stopped && process->status != 0))
        set_failure(c, process->status);
    else if (!c->stopped)
        command_set_success(c->session, &c->output);
    finish(c);
}

static void begin(void *argument)
{
    static const struct supervised_ops ops = {
        .output = on_output,
        .error_line = on_error_line,
        .max_error_line = LOG_LINE_BYTES,
        .expired = on_expired,
        .ended = on_ended,
    };
    struct command *c = argument;
    struct session *s = c->session;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const char *const argv[] = {"/bin/sh", "-c", shell_command(s->config->command, arena), NULL};
    int64_t began_us = clock_mono_us();
    c->process.ops = &ops;
    if (!runner_may_start(s)) {
        finish(c);
    } else if (!supervised_start(&c->process, argv, environment_of(s, arena), -1)) {
        const char *why = arena_printf(arena, "cannot start /bin/sh: %s", strerror(errno));
        runner_set_unavailable(s, SKIP_US, span_of(why));
        finish(c);
    } else {
        c->process.work_since_us = began_us;
        c->process.deadline_us = clock_deadline_us(s->config->timeout_ms * CLOCK_MS);
        text_add_span(&c->process.input, s->input.n > 0 ? s->input : SPAN_LIT("{}"));
        text_add_char(&c->process.input, '\n');
        c->process.input_complete = true;
        supervised_flush(&c->process);
    }
}

static int64_t stop_commands(void *argument)
{
    struct supervisor *s = argument;
    for (struct supervised *p = LIST_FIRST(&s->processes); p != NULL; p = LIST_NEXT(p, link)) {
        struct command *c = (struct command *)p;
        if (supervised_running(p) && runner_must_stop(c->session)) {
            c->stopped = true;
            terminate(c);
        }
    }
    return LIST_EMPTY(&s->processes) ? CLOCK_FOREVER : clock_deadline_us(STOP_POLL_US);
}

static enum outcome command_open(struct pool *p)
{
    struct commands *all = p->commands = memory_new(1, sizeof(*all));
    size_t slots = 0;
    lock_init(&all->lock);
    all->handlers = memory_new(p->cfg->n_handlers, sizeof(*all->handlers));
    for (size_t i = 0; i < p->cfg->n_handlers && p->cfg->pool.enabled; i++)
        if (p->cfg->handlers[i].kind == HANDLER_COMMAND) {
            all->handlers[i].waiting = queue_new(1);
            all->handlers[i].free = (size_t)p->cfg->handlers[i].processes;
            slots += all->handlers[i].free;
        }
    while (all->supervisor_n < slots && all->supervisor_n < THREADS_MAX) {
        struct supervisor *s = &all->supervisors[all->supervisor_n++];
        supervisor_init(s);
        if (!supervisor_start(s, "command", stop_commands, s)) {
            log_event(LOG_ERROR, "handler.cannot_start",
                      LOG_TEXT("detail", "cannot create a thread; lower processes or threads"));
            return OUTCOME_INVALID;
        }
    }
    return OUTCOME_OK;
}

static size_t command_slots(UNUSED const struct pool *p, const struct config_handler *config)
{
    return (size_t)config->processes;
}

static void command_start(struct pool *p, struct session *s)
{
    struct command_slots *slots = &p->commands->handlers[s->config - p->cfg->handlers];
    LOCK_SCOPE(&p->commands->lock);
    CHECK(queue_force_push(slots->waiting, s));
    fill_slot(p->commands, slots, 0);
}

static void command_close(struct pool *p)
{
    struct commands *all = p->commands;
    if (all == NULL)
        return;
    for (size_t i = 0; i < all->supervisor_n; i++)
        supervisor_close(&all->supervisors[i], 0, 0);
    for (size_t i = 0; i < p->cfg->n_handlers; i++)
        queue_free(all->handlers[i].waiting);
    lock_destroy(&all->lock);
    free(all->handlers);
    free(all);
}

const struct handler_kind command_handler_kind = {
    .open = command_open,
    .slots = command_slots,
    .start = command_start,
    .close = command_close,
};
