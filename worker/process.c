/* The life of one worker process: start, messages, heartbeat and restart. */
#include <errno.h>

#include "base/clock.h"
#include "base/environment.h"
#include "base/log.h"
#include "base/process.h"
#include "base/shell.h"
#include "worker/worker_int.h"

#define RESTART_US CLOCK_SECOND
#define PING_US CLOCK_SECOND
#define IDLE_US (60 * CLOCK_SECOND)
#define KILL_WAIT_US (500 * CLOCK_MS)
enum { MESSAGE_BYTES = 16 << 20, OUTPUT_BYTES = 1 << 20 };

static void on_error_line(struct supervised *os, struct span line)
{
    struct worker_process *p = (struct worker_process *)os;
    line.n -= line.p[line.n - 1] == '\n' ? 1 : 0;
    health_note_output(p, line);
    worker_log_output(p->worker->config->name, line);
}

static void release(struct worker_process *p)
{
    text_free(&p->os.input); /* lost calls may have added to it */
    p->input_total = 0;
    p->kill_reason = NULL;
}

void worker_process_close(struct worker_process *p)
{
    atomic_store(&p->ready, false);
    if (supervised_running(&p->os)) {
        supervised_close_input(&p->os);
        (void)supervised_end(&p->os, p->greeted ? KILL_WAIT_US : 0, KILL_WAIT_US);
    }
    calls_lose(p, NULL, UINT64_MAX, "the worker process was replaced");
    release(p);
    text_free(&p->start_output);
    p->greeted = false;
}

/* `why` NULL: the process exited or closed its pipe, and may still be printing a traceback. */
static void fail(struct worker_process *p, const char *why)
{
    atomic_store(&p->ready, false);
    size_t unread = supervised_end(&p->os, why == NULL ? KILL_WAIT_US : 0, KILL_WAIT_US);
    const struct process ended = {.status = p->os.status};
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
    calls_lose(p, NULL, p->input_total - unread, detail.p);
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
    p->restart_us = now_us + RESTART_US;
    if (supervised_start(&p->os, argv, environment, -1))
        p->os.deadline_us = clock_deadline_us(config->start_timeout_ms * CLOCK_MS);
    else
        fail(p, arena_printf(arena, "cannot be started: %s", strerror(errno)));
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
    p->os.deadline_us = CLOCK_FOREVER;
    health_note_start(p);
    log_event(LOG_INFO, "worker.started", LOG_TEXT("worker", worker->config->name),
              LOG_INT("pid", p->os.pid), LOG_BOOL("isolation", p->on_demand));
}

static void route(struct supervised *os, struct span line)
{
    struct worker_process *p = (struct worker_process *)os;
    struct worker_message m;
    if (!worker_parse_message(line, &m)) {
        fail(p, "sent a line that is not \"ID VERB JSON\"");
    } else if (m.id == 0 && span_eq_text(m.verb, "hello")) {
        greet(p, m.body);
    } else {
        struct worker_call *call = calls_find(p, m.id);
        if (atomic_load(&p->ready)) /* any message answers a ping */
            os->deadline_us = CLOCK_FOREVER;
        if (call != NULL)
            call->ops->message(call, m.verb, m.body);
    }
}

static void on_too_long(struct supervised *os)
{
    fail((struct worker_process *)os, "sent a message of more than 16 MiB");
}

static void on_closed(struct supervised *os)
{
    fail((struct worker_process *)os, NULL);
}

static void on_expired(struct supervised *os)
{
    struct worker_process *p = (struct worker_process *)os;
    fail(p, atomic_load(&p->ready)
                ? "did not respond within heartbeat_timeout_ms; is its event loop blocked?"
                : "did not declare its tasks within start_timeout_ms");
}

void worker_process_init(struct worker_process *p, struct supervisor *supervisor,
                         struct worker *worker, bool on_demand)
{
    static const struct supervised_ops ops = {
        .output = route,
        .too_long = on_too_long,
        .error_line = on_error_line,
        .max_error_line = OUTPUT_BYTES,
        .closed = on_closed,
        .expired = on_expired,
    };
    p->os = (struct supervised){.supervisor = supervisor, .ops = &ops, .max_line = MESSAGE_BYTES};
    p->worker = worker;
    p->on_demand = on_demand;
}

void worker_process_tick(struct worker_process *p, int64_t now_us)
{
    calls_tick(p, now_us);
    replace_tick(p);
    if (p->spare)
        return;
    if (p->active.n + p->queued.n > 0)
        p->used_us = now_us;
    bool ready = atomic_load(&p->ready);
    if (p->kill_reason != NULL) {
        fail(p, p->kill_reason);
    } else if (!supervised_running(&p->os)) {
        if (now_us >= p->restart_us && (!p->on_demand || p->queued.n > 0))
            spawn(p, now_us);
    } else if (ready && p->on_demand && now_us - p->used_us > IDLE_US) {
        worker_process_close(p);
    } else if (ready && p->os.deadline_us == CLOCK_FOREVER && now_us - p->ping_us >= PING_US) {
        p->ping_us = now_us;
        p->os.deadline_us = clock_deadline_us(p->worker->config->heartbeat_timeout_ms * CLOCK_MS);
        calls_write(p, 0, "ping", SPAN_LIT("{}"));
    }
}
