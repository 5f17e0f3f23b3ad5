// outbox/adapters/exec_tool.c: tools of kind exec. One program a claim: the key as its last
// argument and in its environment, the request on its standard input, its answer on its standard
// output, its verdict its exit code. It is killed with its whole group at the deadline, and what it
// had done by then is unknown.
#include "outbox/adapters/exec_int.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/shell.h"
#include "base/redact.h"
#include "base/supervisor.h"
#include "base/transit.h"
#include "outbox/adapters/adapter.h"
#include "outbox/adapters/tool_stderr_int.h"

#define QUIET_US (20 * CLOCK_MS) // for a program to fill its pipe again

struct program {
    struct supervised process; // first, so that callbacks can cast
    struct programs *all;
    struct dispatch *d;
    const struct config_tool *tool;
    struct spool output;
    int64_t started_us, ended_us;
    bool late, too_large;
};

struct programs {
    struct supervisor supervisor;
    atomic_bool stop;
    struct queue *ended; // programs whose large output has yet to be parsed
    struct program *next; // the oldest of them, taken off the queue
    int64_t parse_us;    // not before then, because another large output is being read
};

static void finish(struct program *p, const struct program_end *end)
{
    struct arena *own = judge_begin(p->d);
    exec_judge(p->d, p->tool, end);
    judge_end(p->d, own);
    if (end->spawned) {
        metric_add(METRIC_OPERATIONS_SENT, LABELS(p->d->tool->config->name), 1);
        metric_observe(METRIC_TOOL_SECONDS, LABELS(p->d->tool->config->name),
                       (double)end->took_us / 1e6);
    }
    CHECK(queue_force_push(p->d->outbox->to_settle, p->d));
    spool_free(&p->output);
    free(p);
}

// ---- start ----

static bool spawn(struct program *p)
{
    struct dispatch *d = p->d;
    const char *line =
        arena_printf(d->arena, "%s \"$@\"", shell_command(p->tool->command, d->arena));
    const char *const argv[] = {
        "/bin/sh", "-c", line, p->tool->name, arena_dup_text(d->arena, d->claim.external_key),
        NULL};
    return tool_spawn(argv, exec_environment(d), &p->process);
}

static void start(void *argument)
{
    struct program *p = argument;
    bool stop = atomic_load(&p->all->stop);
    p->started_us = clock_mono_us();
    if (stop || p->started_us >= dispatch_send_before_us(p->d)) {
        dispatch_not_sent(p->d, stop ? "stopped" : "deadline",
                          stop ? "the pod stopped before the program started"
                               : "too little of the claim remained to start the program");
        free(p);
    } else if (!spawn(p)) {
        finish(p, &(struct program_end){.exit_code = -1, .detail = strerror(errno)});
    } else {
        p->process.work_since_us = p->started_us;
        p->process.deadline_us = p->started_us + p->tool->timeout_ms * CLOCK_MS;
        text_add_span(&p->process.input, p->d->body);
        p->process.input_complete = true;
        supervised_flush(&p->process);
    }
}

// ---- while it runs ----

static void on_output(struct supervised *process, struct span bytes)
{
    struct program *p = (struct program *)process;
    size_t room = (size_t)p->tool->max_response_bytes - p->output.n;
    p->too_large |= bytes.n > room; // the rest is discarded, and the exit code still decides
    spool_add(&p->output, (struct span){bytes.p, bytes.n > room ? room : bytes.n});
    if (p->output.n >= VALUE_LARGE_BYTES && !p->too_large) {
        p->all->parse_us = clock_deadline_us(QUIET_US);
    }
}

static void on_expired(struct supervised *process)
{
    ((struct program *)process)->late = true;
    supervised_kill(process);
}

static void judge_ended(struct program *p)
{
    struct arena *masking CLEANUP(arena_drop) = arena_new();
    const struct supervised *process = &p->process;
    struct program_end end = {
        .spawned = true,
        .timed_out = p->late,
        .too_large = p->too_large,
        .exit_code = WIFEXITED(process->status) ? WEXITSTATUS(process->status) : -1,
        .took_us = p->ended_us - p->started_us,
        .output = redact(spool_load(&p->output), config_tool_credential(p->tool, masking), masking),
        .detail = p->late ? "the program was still running at its deadline" : "",
    };
    finish(p, &end);
}

static void on_ended(struct supervised *process)
{
    struct program *p = (struct program *)process;
    p->ended_us = clock_mono_us();
    if (p->output.n >= VALUE_LARGE_BYTES) {
        CHECK(queue_force_push(p->all->ended, p));
    } else {
        judge_ended(p);
    }
}

// Programs wait at a full pipe while this thread parses, so that time is not theirs.
static void extend_timeouts(struct programs *all, int64_t us)
{
    if (atomic_load(&all->stop)) {
        return;
    }
    for (struct supervised *c = LIST_FIRST(&all->supervisor.processes); c != NULL; c = LIST_NEXT(c, link)) {
        int64_t left_us = dispatch_until_us(((struct program *)c)->d) - c->deadline_us;
        if (left_us > 0) {
            c->deadline_us += us < left_us ? us : left_us;
        }
    }
}

// Reading comes first: programs that wait at a full pipe would reach their timeouts. A program that
// never stops writing delays the others by a quarter of their claims at most.
static int64_t parse_ended(void *argument)
{
    struct programs *all = argument;
    if (all->next == NULL && (all->next = queue_pop(all->ended, 0)) == NULL) {
        return CLOCK_FOREVER;
    }
    int64_t now_us = clock_mono_us();
    if (now_us >= all->parse_us ||
        now_us >= all->next->ended_us + all->next->d->claim.ttl_ms * CLOCK_MS / 4) {
        judge_ended(all->next);
        all->next = NULL;
        extend_timeouts(all, clock_mono_us() - now_us);
    }
    return all->parse_us;
}

// ---- from outside ----

struct programs *programs_open(void)
{
    struct programs *all = memory_new(1, sizeof *all);
    supervisor_init(&all->supervisor);
    all->ended = queue_new(1);
    CHECK(supervisor_start(&all->supervisor, "programs", parse_ended, all));
    return all;
}

void programs_run(struct programs *all, struct dispatch *d)
{
    static const struct supervised_ops ops = {
        .output = on_output, .expired = on_expired, .ended = on_ended};
    struct program *p = memory_new(1, sizeof *p);
    *p = (struct program){.process = {.supervisor = &all->supervisor, .ops = &ops},
                          .all = all,
                          .d = d,
                          .tool = d->declared};
    supervisor_post(&all->supervisor, start, p);
}

void programs_stop(struct programs *all, int64_t until_us)
{
    if (all == NULL) {
        return;
    }
    struct supervisor *s = &all->supervisor;
    atomic_store(&all->stop, true);
    lock_take(&s->lock);
    supervisor_run_posted(s);
    for (struct supervised *c = LIST_FIRST(&s->processes); c != NULL; c = LIST_NEXT(c, link)) {
        c->deadline_us = until_us < c->deadline_us ? until_us : c->deadline_us;
    }
    supervisor_wake(s);
    while (!LIST_EMPTY(&s->processes) || all->next != NULL || queue_len(all->ended) > 0) {
        (void)condition_wait_until(&s->served, &s->lock, CLOCK_FOREVER);
    }
    lock_drop(&s->lock);
    supervisor_close(s, 0, 0);
    queue_free(all->ended);
    free(all);
}

static void exec_tool_send(struct dispatch *d)
{
    const struct config_tool *tool = d->declared;
    if (adapter_make_body(d, tool)) {
        programs_run(d->outbox->programs, d);
    }
}

const struct adapter exec_adapter = {.kind = "exec", .send = exec_tool_send};
