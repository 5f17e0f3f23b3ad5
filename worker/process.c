/* The life of one worker process: start, messages and restart. */
#include <errno.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/log.h"
#include "base/oom_guard.h"
#include "base/process.h"
#include "base/shell.h"
#include "worker/plugin_int.h"

#define RESTART_US CLOCK_SECOND
#define TRIAL_US CLOCK_SECOND /* a program may open its port just after its hello */
#define EXTRA_RETRY_US (600 * CLOCK_SECOND)
#define IDLE_US (60 * CLOCK_SECOND)
#define KILL_WAIT_US (500 * CLOCK_MS)
enum { MESSAGE_BYTES = 64 << 20, OUTPUT_BYTES = 1 << 20 };

static void on_error_line(struct supervised *os, struct span line)
{
    struct worker_process *p = (struct worker_process *)os;
    line.n -= line.p[line.n - 1] == '\n' ? 1 : 0;
    if (p->worker->all->purpose != WORKERS_SERVE)
        p->port_conflict |= ports_is_conflict(line);
    health_note_output(p, line);
    worker_log_output(p->worker->config->name, line);
}

void worker_process_reset(struct worker_process *p)
{
    text_free(&p->os.input); /* lost calls may have added to it */
    p->input_total = 0;
    p->throttled = p->has_worked = p->oversized = false;
    kept_clear(p);
    p->kill_reason = NULL;
    p->trial_us = p->drain_us = 0;
    p->os.input_complete = p->os.waits_for_output = false;
    text_free(&p->heartbeat.steps);
    p->heartbeat = (struct heartbeat){0};
}

static bool is_extra(const struct worker_process *p)
{
    return p->on_demand || p->replaces != NULL;
}

static void forgo_extras(struct worker *w)
{
    w->extra = EXTRA_FAILS;
    w->extra_retry_us = clock_deadline_us(EXTRA_RETRY_US);
    log_event(LOG_WARN, "worker.no_extra_process", LOG_TEXT("worker", w->config->name),
              LOG_TEXT("detail", "an extra process cannot start, perhaps because a port is in use; "
                                 "crashes are isolated and processes replaced without one"));
}

void worker_process_close(struct worker_process *p)
{
    p->ready = false;
    subprocesses_mark(p);
    if (supervised_running(&p->os)) {
        supervised_close_input(&p->os);
        (void)supervised_end(&p->os, p->greeted ? KILL_WAIT_US : 0, KILL_WAIT_US);
    }
    calls_lose(p, NULL, UINT64_MAX, "the worker process was replaced");
    worker_process_reset(p);
    text_free(&p->start_output);
    p->greeted = false;
}

/* `why` NULL: the process exited or closed its pipe, and may still be printing a traceback. */
static void fail(struct worker_process *p, const char *why)
{
    if (worker_listens(p->worker)) {
        connection_close(p, why);
        return;
    }
    if (oom_guard_killed(p->os.child.pid))
        why = "ran out of memory: it was the largest process near the container's limit";
    if (is_extra(p) && !p->ready)
        forgo_extras(p->worker);
    p->ready = false;
    subprocesses_mark(p);
    size_t unread = supervised_end(&p->os, why == NULL ? KILL_WAIT_US : 0, KILL_WAIT_US);
    if (p->port_conflict && !p->redirected && ports_redirect(p->worker->all)) {
        log_event(LOG_WARN, "worker.port_in_use", LOG_TEXT("worker", p->worker->config->name),
                  LOG_TEXT("detail", "a port is in use, so the worker starts again on free ports"));
        calls_requeue(p);
        worker_process_reset(p);
        return;
    }
    const struct process ended = {.status = p->os.status};
    char how[64];
    struct text detail CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&detail, "worker %s ", p->worker->config->name);
    if (why != NULL)
        text_add_str(&detail, why);
    else if (worker_is_plugin(p->worker))
        text_addf(&detail, "failed: %s", plugin_failure(p->worker));
    else
        text_addf(&detail, "ended with %s", process_how(&ended, how, sizeof(how)));
    if (why != NULL && why == p->worker->outdated && p->worker->all->purpose == WORKERS_SERVE)
        text_add_str(&detail, ", and restart the pod");
    if (why == NULL && ended.status == 0 && p->worker->hello.declarations.n == 0 &&
        !worker_is_plugin(p->worker))
        text_add_str(
            &detail,
            " before declaring its tasks; use python -m holdfast, or app.serve() in JavaScript");
    calls_lose(p, NULL, p->input_total - unread, detail.p);
    worker_process_reset(p);
    health_note_end(p, detail.p);
    log_event(LOG_ERROR, "worker.ended", LOG_TEXT("worker", p->worker->config->name),
              LOG_TEXT("detail", detail.p));
    if (p->worker->hello.declarations.n == 0 && p->worker->failure.n == 0)
        text_add_str(&p->worker->failure, detail.p);
}

static void spawn(struct worker_process *p, int64_t now_us)
{
    const struct config_worker *config = p->worker->config;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    char id[UUID_TEXT_SIZE];
    snprintf(p->id_variable, sizeof(p->id_variable), "HOLDFAST_WORKER_PROCESS=%s",
             uuid_format(uuid_v4(), id));
    const char **environment = worker_environment(p, arena);
    /* The protocol moves to descriptors 3 and 4, which leaves standard output to the user. */
    const char *line = arena_printf(arena, "exec 3<&0 4>&1 </dev/null >&2\n%s",
                                    shell_command(config->command, arena));
    const char *const argv[] = {"/bin/sh", "-c", line, NULL};
    p->restart_us = now_us + RESTART_US;
    p->redirected = p->worker->all->bind_fd >= 0;
    if (supervised_start(&p->os, argv, environment, -1))
        p->os.deadline_us = clock_deadline_us(config->start_timeout_ms * CLOCK_MS);
    else
        fail(p, arena_printf(arena, "cannot be started: %s", strerror(errno)));
}

static void greet(struct worker_process *p, struct span hello)
{
    struct worker *worker = p->worker;
    const char *problem = worker_accept_hello(p, hello);
    if (problem != NULL) {
        fail(p, problem);
        return;
    }
    p->ready = !is_extra(p) || worker->extra == EXTRA_WORKS;
    p->trial_us = p->ready ? 0 : clock_deadline_us(TRIAL_US);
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
        (worker_listens(p->worker) ? connection_greet : greet)(p, m.body);
    } else if (m.id == 0 && span_eq_text(m.verb, "drain")) {
        if (worker_listens(p->worker))
            connection_drain(p, m.body);
        else
            drain_start(p);
    } else if (!resume_route(p, &m)) {
        struct worker_call *call = calls_find(p, m.id);
        if (m.id == 0 && worker_is_remote(p->worker))
            remote_note_clock(p, m.body);
        if (p->ready)
            heartbeat_note(p, &m);
        if (call != NULL)
            call->ops->message(call, m.verb, m.body);
    }
}

static void on_too_long(struct supervised *os)
{
    fail((struct worker_process *)os, "sent a message of more than 64 MiB");
}

static void on_closed(struct supervised *os)
{
    struct worker_process *p = (struct worker_process *)os;
    /* A socket may still hold replies. */
    if (worker_listens(p->worker) ? os->output_closed : !drain_on_closed(p))
        fail(p, NULL);
}

static void on_expired(struct supervised *os)
{
    struct worker_process *p = (struct worker_process *)os;
    if (p->ready && heartbeat_extend(p))
        return;
    if (p->ready)
        p->heartbeat.silence = SILENCE_REACHABLE;
    fail(p, p->ready ? "did not respond within heartbeat_timeout_ms; is its event loop blocked?"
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

/* A plugin cannot be killed or replaced, so it starts again only once its threads have ended. */
static void tick_plugin(struct worker_process *p, int64_t now_us)
{
    plugin_note_crash(p);
    if (p->spare || p->on_demand || supervised_running(&p->os) || now_us < p->restart_us ||
        ending_has_begun() || !plugin_has_stopped(p->worker))
        return;
    p->restart_us = now_us + RESTART_US;
    const char *problem = plugin_start(p);
    struct text why CLEANUP(text_free) = TEXT_EMPTY;
    if (problem == NULL) {
        p->os.deadline_us = clock_deadline_us(p->worker->config->start_timeout_ms * CLOCK_MS);
        return;
    }
    text_addf(&why, "cannot be started: %s", problem);
    fail(p, why.p);
}

void worker_process_tick(struct worker_process *p, int64_t now_us)
{
    calls_tick(p, now_us);
    if (p->ready)
        heartbeat_tick(p, now_us);
    if (worker_listens(p->worker)) {
        connection_tick(p, now_us);
        return;
    }
    if (worker_is_plugin(p->worker)) {
        tick_plugin(p, now_us);
        return;
    }
    if (p->worker->extra == EXTRA_FAILS && now_us >= p->worker->extra_retry_us)
        p->worker->extra = EXTRA_UNTRIED;
    subprocesses_tick(p, now_us);
    drain_tick(p, now_us);
    if (!p->os.input_complete)
        replace_tick(p);
    if (p->spare)
        return;
    if (p->active.n + p->queued.n > 0)
        p->used_us = now_us;
    bool ready = p->ready;
    if (p->kill_reason != NULL) {
        fail(p, p->kill_reason);
    } else if (!supervised_running(&p->os)) {
        /* The isolation process starts last, so that it cannot take the others' port. */
        bool wanted = p->on_demand ? p->queued.n > 0 && atomic_load(&p->worker->running)
                                   : !ending_has_begun() && p->worker->outdated == NULL;
        if (now_us >= p->restart_us && wanted)
            spawn(p, now_us);
    } else if (ready && p->on_demand && now_us - p->used_us > IDLE_US) {
        worker_process_close(p);
    } else if (p->trial_us != 0 && now_us >= p->trial_us) {
        p->trial_us = 0;
        p->ready = true;
        p->worker->extra = EXTRA_WORKS;
    }
}
