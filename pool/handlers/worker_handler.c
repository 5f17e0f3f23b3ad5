/* Handlers of kind worker: steps that an SDK application executes. Everything here except the
 * members of worker_handler_kind runs as a callback of the worker module. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/transit.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/failure_notes_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/signals_int.h"
#include "pool/run/lingering_int.h"
#include "pool/run/moves_int.h"
#include "pool/run/resume_int.h"
#include "pool/run/stream_int.h"
#include "pool/run/wide_wait_int.h"
#include "schemas/codec/rfc3339.h"
#include "schemas/messages/omitted.h"
#include "worker/worker.h"

/* At shutdown: when a stuck attempt's process is ended, and when its run is released regardless. */
#define SHUTDOWN_STUCK_US (500 * CLOCK_MS)
#define SHUTDOWN_WAIT_US (1500 * CLOCK_MS) /* ending the process must also fit in DRAIN_US */
#define CONNECTED_REPORT_US (5 * CLOCK_SECOND)
#define SLOT_WAIT_US (2 * CLOCK_SECOND) /* after that, another worker may start the run */

enum save_state { SAVE_NONE, SAVE_WAITING, SAVE_COMMITTING };

struct step {
    struct worker_call call; /* first, so that a call converts to its step */
    struct pool *pool;
    struct session *session;
    int64_t deadline_us;
    enum save_state save;
    bool abandoned; /* the call ended while the commit lane had the session */
    bool finished;
    bool started;      /* code of the invocation may be executing */
    bool lingering;    /* the worker has said that code will outlast its decision */
    bool stopping;     /* finished, but the session stays here until that code has stopped */
    bool repeats_save; /* the next one was committed before the lease moved here */
    bool reported;     /* as stuck */
    int64_t finished_us;
    enum session_phase phase; /* once finished */
    atomic_int references;    /* the call, and each delivery that has been posted */
};

static struct suspects *suspects_of(const struct step *step)
{
    return isolation_suspects(step->pool->isolation);
}

static void unreference(struct step *step)
{
    if (atomic_fetch_sub(&step->references, 1) == 1)
        free(step);
}

/* Nothing of the invocation executes any more. Returns the session to the pool. */
static void hand_back(struct step *step)
{
    struct session *s = step->session;
    if (step->stopping)
        worker_kill_orphans(&step->call);
    worker_finish(&step->call);
    step->stopping = false;
    if (step->save == SAVE_COMMITTING)
        return; /* saved() comes back here */
    s->phase = step->phase;
    s->child = NULL;
    s->handler_us = clock_mono_us() - s->step_started_us + 1;
    step_push(step->pool, s);
    unreference(step);
}

/* Ends the invocation. The lease is kept until its code has stopped, which holds back the next
 * attempt and the next holder of a concurrency key. */
static void finish(struct step *step, enum session_phase phase)
{
    if (!step->finished) {
        if (phase != SESSION_ANSWERED)
            worker_send(&step->call, "stop", SPAN_LIT("{}"));
        live_leave(step->pool->live, step->session);
        step->finished = true;
        step->call.executing_us = 0;
        step->finished_us = clock_mono_us();
        step->abandoned = step->save == SAVE_COMMITTING;
        step->stopping = step->started;
    }
    step->phase = phase;
    if (!step->stopping)
        hand_back(step);
    else if (step->save != SAVE_COMMITTING) /* "stopped" has yet to be read */
        transit_set(&step->session->live.transit, 0);
}

static void report_stuck(struct step *step)
{
    const struct session *s = step->session;
    bool connected = worker_is_connected(&step->call);
    const char *detail =
        !connected ? "its code cannot be interrupted, so the worker process is "
                     "ended once its other work has finished"
        : worker_abandons(&step->call)
            ? "its code cannot be interrupted; after stop_timeout_ms, the run continues beside it"
            : "its code cannot be interrupted; the run waits until it returns or the process is "
              "restarted";
    step->reported = true;
    step->call.stuck_task = s->task;
    log_event(LOG_WARN, "attempt.stuck", LOG_UUID("run_id", s->run_id),
              LOG_SPAN("task_id", s->task), LOG_SPAN("handler", s->handler),
              LOG_TEXT("detail", detail));
    struct text warning CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&warning, "an attempt of task %.*s was told to stop; %s", SPAN_ARG(s->task), detail);
    if (connected)
        worker_warn(&step->call, warning.p);
}

/* A connected process outlives its pod, and has until the lease expires to resume the run. */
static void let_lease_expire(struct step *step)
{
    const struct session *s = step->session;
    struct fence_lease lease = {s->run_id, s->owner, s->epoch};
    (void)sessions_stop(step->pool->sessions, &lease, SESSION_LOST, step->pool->steps);
    step->phase = SESSION_START;
    step->session->outlived = true;
}

static void await_stop(struct step *step, int64_t now_us)
{
    const struct session *s = step->session;
    int64_t waited_us = now_us - step->finished_us;
    bool connected = worker_is_connected(&step->call);
    bool pod_ends = atomic_load(&step->pool->stopping);
    if (pod_ends && session_stopped(s) >= SESSION_DRAIN && waited_us >= SHUTDOWN_WAIT_US) {
        if (!connected) {
            step->call.stuck = STUCK_END_NOW; /* on_lost() then releases the run */
            return;
        }
        if (!worker_abandons(&step->call))
            let_lease_expire(step);
        hand_back(step);
        return;
    }
    if (!pod_ends && worker_silent(&step->call))
        return; /* it has not read the stop */
    bool stuck = waited_us >= (pod_ends ? SHUTDOWN_STUCK_US : worker_stop_timeout_us(&step->call));
    if (!step->reported && (stuck || (connected && waited_us >= CONNECTED_REPORT_US)))
        report_stuck(step);
    if (stuck && !pod_ends && worker_abandons(&step->call))
        hand_back(step);
    else if (stuck)
        step->call.stuck = pod_ends ? STUCK_END : STUCK_REPLACE;
}

static void fail(struct step *step, const char *reason, struct span detail)
{
    struct session *s = step->session;
    if (step->save != SAVE_COMMITTING) /* `detail` may be in the step's arena */
        s->answer = decision_failure(s->step != NULL ? s->step : session_step(s), reason, detail);
    finish(step, SESSION_FAILED);
}

/* Its application is shutting down, and any of `suspects` calls may be the cause. */
static void interrupt(struct step *step, size_t suspects)
{
    if (suspects_note_shutdown(suspects_of(step), step->session->run_id, suspects))
        fail(step, "process_ended",
             SPAN_LIT("the application keeps shutting down during this run"));
    else
        finish(step, SESSION_REPEAT);
}

static void restart_timeout(struct step *step)
{
    step->deadline_us = clock_deadline_us(step->session->config->timeout_ms * CLOCK_MS);
}

static void save_refused(struct step *step, const struct commit_request *r)
{
    struct session *s = step->session;
    enum outcome_class class = outcome_class(r->outcome);
    bool refused = class == CLASS_REFUSED || class == CLASS_BUG;
    if (refused)
        step_refused(s, r);
    if (!refused || r->outcome == OUTCOME_LEASE_LOST || r->outcome == OUTCOME_SUPERSEDED ||
        r->outcome == OUTCOME_NOT_RUNNING) {
        struct fence_lease lease = {s->run_id, s->owner, s->epoch};
        enum session_stop stop =
            r->outcome == OUTCOME_NOT_RUNNING ? SESSION_CANCELLED : SESSION_LOST;
        (void)sessions_stop(step->pool->sessions, &lease, stop, step->pool->steps);
        finish(step, SESSION_START);
    } else if (r->outcome == OUTCOME_REVISION_CONFLICT) {
        finish(step, SESSION_REPEAT);
    } else {
        fail(step, outcome_word(r->outcome),
             span_is_null(r->detail) ? span_of(outcome_sentence(r->outcome)) : r->detail);
    }
}

static void send_with_ticket(struct step *step, const char *verb, struct text *body)
{
    if (worker_is_connected(&step->call))
        moves_add_ticket(step->session, body);
    worker_send_and_free(&step->call, verb, body);
}

/* Tells the code that its grace period has begun. A remote worker outlives its pod. */
static void announce_shutdown(struct step *step)
{
    struct session *s = step->session;
    if (s->knows_of_shutdown || !step->started)
        return;
    bool moves = s->config->worker_is_remote;
    s->knows_of_shutdown =
        worker_leaving(&step->call) || (atomic_load(&step->pool->stopping) && !moves);
    if (s->knows_of_shutdown)
        worker_send(&step->call, "leaving", SPAN_LIT("{}"));
}

static void send_saved(struct step *step, bool drain)
{
    struct text body CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&body, drain ? "{\"drain\":true}" : "{}");
    send_with_ticket(step, "saved", &body);
}

static void saved(void *argument)
{
    struct step *step = argument;
    struct session *s = step->session;
    const struct commit_request *r = &s->commit;
    step->save = SAVE_NONE;
    if (outcome_class(r->outcome) != CLASS_DONE) {
        save_refused(step, r);
        return;
    }
    resume_note_write(s, r);
    if (!step->finished && r->decision.journal.text.n > strlen("[]"))
        step->call.executing_us = clock_wall_us();
    if (r->decision.saves_progress)
        step->call.progress_us = clock_wall_us();
    if (r->adopted.n > 0 || signals_exhausted(s, &r->decision, s->step))
        live_refresh(step->pool->live, s);
    if (r->decision.intent_n + r->decision.event_n > 0)
        step_hints(step->pool, s, r);
    bool drain = atomic_load(&step->pool->stopping) || span_eq_text(r->code, "paused") ||
                 worker_draining(&step->call);
    arena_drop(&s->step); /* most of a lease's memory, and the next message may be minutes away */
    /* The reply starts the next step. After a long pause, another pod may have recorded it. */
    if (step->abandoned || !session_is_valid(s)) {
        finish(step, SESSION_REPEAT);
        return;
    }
    restart_timeout(step);
    announce_shutdown(step);
    send_saved(step, drain);
}

/* Thread: commit. */
static void committed(struct commit_request *r)
{
    struct step *step = ((struct session *)r->opaque)->child;
    workers_post(step->pool->sdk_workers, saved, step);
}

/* Commits a decision but keeps the lease. A lease in doubt waits for its next renewal. */
static void try_save(struct step *step)
{
    struct session *s = step->session;
    struct decision d;
    struct span why;
    if (session_stopped(s) == SESSION_DOUBT)
        return;
    if (!answer_read(step->pool, s, s->step, &d, &why)) {
        fail(step, "decision_refused", why);
        return;
    }
    d.release = false;
    if (decision_ends_lease(&d) || !d.retry_ms.is_null) {
        fail(step, "decision_refused", SPAN_LIT("a save cannot wait, succeed or fail"));
        return;
    }
    d.word = "save";
    step->save = SAVE_COMMITTING;
    step_commit(step->pool, s, &d, committed);
}

/* Leaves out the large values that the worker has. One that has not kept the function answers such
 * a context with "reload". */
static void write_context(struct step *step, struct text *line)
{
    struct session *s = step->session;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    bool kept = session_since_epoch(s) != 0;
    if (!kept)
        sent_signals_free(&s->live.sent);
    else if (!s->live.changes_only)
        sent_signals_move(&s->live.sent, &s->history->sent);
    s->live.has_input = kept && s->input.n >= VALUE_LARGE_BYTES;
    struct span whole = s->signals;
    s->signals = sent_signals_for_context(&s->live.sent, whole, arena);
    context_write(s, line);
    s->signals = whole;
}

struct delivery {
    struct step *step;
    struct arena *arena;
    struct span operations, signals;
    int64_t as_of_us, revision;
    bool too_large;
};

static void deliver(void *argument)
{
    const struct delivery *d = argument;
    struct step *step = d->step;
    if (!step->finished &&
        (d->too_large || !span_is_null(omitted_result_in(d->operations, d->arena))))
        finish(step, SESSION_REPEAT); /* the next acquisition fails the run */
    if (!step->finished) {
        char as_of[RFC3339_SIZE];
        rfc3339_format(d->as_of_us, as_of);
        /* A save since this was read may have consumed the last signal that it shows. */
        if (d->revision < step->session->revision && signals_are_partial(d->signals))
            live_refresh(step->pool->live, step->session);
        session_replace(step->session, &step->session->signals, d->signals);
        session_note_operations(step->session, d->operations);
        step->session->live.bytes += d->operations.n;
        struct json_builder *b = json_builder_new(d->arena);
        struct json_node *news = json_new_object(b);
        json_put_raw(b, news, "operations", d->operations.n > 0 ? d->operations : SPAN_LIT("[]"));
        struct span signals = d->signals.n > 0 ? d->signals : SPAN_LIT("[]");
        signals = sent_signals_for_delivery(&step->session->live.sent, signals, d->arena);
        json_put_raw(b, news, "signals", signals);
        json_put_text(b, news, "as_of", span_of(as_of));
        worker_send(&step->call, "deliver", json_build(b, news));
    }
    unreference(step);
    arena_free(d->arena);
}

/* Thread: acquire. */
static void on_update(void *opaque, const struct fence_acquired *update)
{
    struct step *step = opaque;
    struct arena *arena = arena_new();
    struct delivery *d = arena_alloc(arena, sizeof(*d));
    *d = (struct delivery){step,
                           arena,
                           arena_dup(arena, update->operations.text),
                           arena_dup(arena, update->signals.text),
                           update->as_of.us,
                           update->revision,
                           update->outcome == OUTCOME_CONTEXT_TOO_LARGE};
    atomic_fetch_add(&step->references, 1);
    workers_post(step->pool->sdk_workers, deliver, d);
}

static void set_timer(struct step *step, struct span body)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *message;
    struct json_error error;
    int64_t at_ms = 0;
    if (!json_parse(body, NULL, arena, &message, &error) ||
        !json_integer(json_get(message, "at"), &at_ms)) {
        fail(step, "output_refused", SPAN_LIT("\"timer\" needs \"at\" in Unix milliseconds"));
        return;
    }
    at_ms = at_ms < 0 ? 0 : at_ms;
    live_set_timer(step->pool->live, step->session,
                   at_ms < INT64_MAX / CLOCK_MS / 2 ? at_ms * CLOCK_MS : INT64_MAX);
}

static void on_begin(struct worker_call *call)
{
    struct step *step = (struct step *)call;
    struct text line CLEANUP(text_free) = TEXT_EMPTY;
    if (session_stopped(step->session) != SESSION_GOES || !session_is_valid(step->session)) {
        finish(step, SESSION_START);
        return;
    }
    live_listen(step->pool->live, step->session, on_update, step);
    run_stream_begin(step->session);
    wide_wait_note_context(step->session);
    write_context(step, &line);
    restart_timeout(step);
    step->started = true;
    call->executing_us = clock_wall_us();
    step->session->place = worker_place(call, step->session->place_name);
    line.n--; /* its newline */
    send_with_ticket(step, "start", &line);
}

/* An estimate, made before the decision is parsed. A wrong one costs a replay at most. */
static size_t kept_bytes(const struct session *s, struct span decision)
{
    static const char keep[] = "\"keep\":true";
    size_t bytes = s->input.n + s->signals.n + s->live.bytes + decision.n +
                   (s->history != NULL ? (size_t)s->history->bytes : 0);
    if (bytes < VALUE_LARGE_BYTES || memmem(decision.p, decision.n, keep, strlen(keep)) == NULL)
        return 0;
    return bytes;
}

static bool reports_timeout(struct span decision)
{
    static const char error[] = "\"error\":"; /* spares most decisions a second parse */
    if (memmem(decision.p, decision.n, error, strlen(error)) == NULL)
        return false;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *fields;
    struct json_error invalid;
    return json_parse(decision, NULL, arena, &fields, &invalid) &&
           failure_notes_timed_out(json_get(fields, "journal"), arena);
}

static void on_message(struct worker_call *call, struct span verb, struct span body)
{
    struct step *step = (struct step *)call;
    if (span_eq_text(verb, "lingering")) {
        step->lingering = true;
        return;
    }
    if (step->stopping) {
        /* A worker whose decision has crossed the stop sends nothing more. */
        if (span_eq_text(verb, "stopped") || (span_eq_text(verb, "decide") && !step->lingering))
            hand_back(step);
        return;
    }
    if (span_eq_text(verb, "stopped") && worker_is_connected(call)) { /* by its previous pod */
        step->started = false;
        finish(step, SESSION_REPEAT);
        return;
    }
    if (span_eq_text(verb, "timer")) {
        set_timer(step, body);
        return;
    }
    if (span_eq_text(verb, "chunk")) {
        const char *problem = run_stream_chunk(step->session, body);
        if (problem != NULL)
            fail(step, "output_refused", span_of(problem));
        return;
    }
    if (step->repeats_save && span_eq_text(verb, "save")) {
        step->repeats_save = false;
        if (session_is_valid(step->session))
            send_saved(step, true); /* the lost reply may have asked for that */
        else
            finish(step, SESSION_REPEAT);
        return;
    }
    bool decided = span_eq_text(verb, "decide");
    step->started = !decided || step->lingering;
    if (step->save != SAVE_NONE || (!decided && !span_eq_text(verb, "save"))) {
        fail(step, "output_refused", SPAN_LIT("expected one \"save\" or \"decide\" message"));
        return;
    }
    if (reports_timeout(body))
        worker_kill_orphans(call);
    step->session->answer = arena_dup(session_step(step->session), body);
    transit_set(&step->session->live.transit, body.n);
    if (decided) {
        step->session->receipt = worker_take_receipt(call);
        worker_note_kept(call, step->session->run_id, kept_bytes(step->session, body));
        suspects_clear(suspects_of(step), step->session->run_id);
        finish(step, SESSION_ANSWERED);
    } else {
        suspects_note_save(suspects_of(step), step->session->run_id);
        step->save = SAVE_WAITING;
        try_save(step);
    }
}

/* The worker may bring the lease to any pod, so it is renewed or left in place, but not released.
 */
static void await_move(struct step *step)
{
    bool over =
        atomic_load(&step->pool->stopping) || session_stopped(step->session) == SESSION_LOST;
    if (!over || step->save == SAVE_COMMITTING)
        return;
    let_lease_expire(step);
    step->started = step->stopping = false;
    finish(step, SESSION_START);
}

static bool lacks_slot(const struct step *step, int64_t now_us)
{
    const struct session *s = step->session;
    return step->call.id == 0 && step->call.isolation == 0 && s->build != NULL &&
           worker_is_full(&step->call) &&
           (now_us - s->step_started_us > SLOT_WAIT_US || atomic_load(&step->pool->stopping));
}

static void on_tick(struct worker_call *call, int64_t now_us)
{
    struct step *step = (struct step *)call;
    if (call->isolation > 0 && call->id == 0)
        suspects_note_waiting(suspects_of(step), now_us);
    if (worker_detached(call)) {
        await_move(step);
        return;
    }
    struct session *s = step->session;
    if (step->started && (session_stopped(s) == SESSION_LOST || !session_is_valid(s)))
        lingering_run_executes(call, s->run_id, s->epoch, &s->lingered_us);
    if (step->stopping) {
        await_stop(step, now_us);
        return;
    }
    if (step->save == SAVE_COMMITTING)
        return;
    announce_shutdown(step);
    if (session_stopped(step->session) > SESSION_DOUBT)
        finish(step, SESSION_START);
    else if (step->save == SAVE_WAITING)
        try_save(step);
    else if (lacks_slot(step, now_us))
        finish(step, SESSION_REPEAT);
    else if (worker_overdue(call, now_us))
        interrupt(step, worker_count_suspects(call));
    else if (worker_silent(call))
        restart_timeout(step);
    else if (now_us >= step->deadline_us && !worker_unresponsive(call, now_us))
        fail(step, "timeout", SPAN_LIT("the task recorded nothing within its timeout"));
}

/* Uses an attempt, as a crash does. The kind of silence decides when a run without a limit is
 * parked: see errors_note(). */
static void fail_in_silence(struct step *step, const struct worker_loss *loss)
{
    static const char *const kinds[] = {[SILENCE_UNREACHABLE] = "unreachable",
                                        [SILENCE_REACHABLE] = "reachable",
                                        [SILENCE_THIS_CALL] = "blocked"};
    struct session *s = step->session;
    if (step->save != SAVE_COMMITTING) {
        struct json_builder *b = json_builder_new(s->step != NULL ? s->step : session_step(s));
        struct json_node *failure = json_new_object(b);
        const char *detail =
            loss->silence != SILENCE_THIS_CALL ? loss->detail : "the run's code blocked its worker";
        json_put_text(b, failure, "reason", SPAN_LIT("process_ended"));
        json_put_text(b, failure, "detail", span_of(detail));
        json_put_text(b, failure, "silence", span_of(kinds[loss->silence]));
        s->answer = json_build(b, failure);
    }
    finish(step, SESSION_FAILED);
}

static void on_lost(struct worker_call *call, const struct worker_loss *loss)
{
    struct step *step = (struct step *)call;
    step->session->outlived |= step->started && worker_detached(call);
    step->started = false;
    if (step->stopping)
        hand_back(step);
    else if (loss->delivered && loss->stopping)
        interrupt(step, loss->calls);
    else if (!loss->delivered || loss->calls == 0 ||
             !suspects_note_crash(suspects_of(step), step->session->run_id, loss->calls))
        finish(step, SESSION_REPEAT);
    else if (loss->silence != SILENCE_NONE)
        fail_in_silence(step, loss);
    else
        fail(step, "process_ended", span_of(loss->detail));
}

static void submit(void *argument)
{
    struct step *step = argument;
    step->call.isolation = suspects_group_size(suspects_of(step), step->session->run_id);
    worker_submit(step->pool->sdk_workers, &step->call);
}

static struct step *new_step(struct pool *p, struct session *s)
{
    static const struct worker_call_ops ops = {on_begin, on_message, on_tick, on_lost};
    struct step *step = memory_new(1, sizeof(*step));
    *step = (struct step){
        .call = {.ops = &ops,
                 .worker = s->config->worker,
                 .affinity = s->run_id.b[14],
                 .build = s->build,
                 .is_run = true,
                 .handler = s->config->name,
                 .task_limit = s->config->max_per_worker,
                 .run_id = s->run_id,
                 .home = s->place.process},
        .pool = p,
        .session = s,
        .deadline_us = CLOCK_FOREVER,
        .references = 1,
    };
    s->child = step;
    s->knows_of_shutdown = false;
    return step;
}

static void start_step(struct pool *p, struct session *s)
{
    workers_post(p->sdk_workers, submit, new_step(p, s));
}

static void replay_messages(struct step *step, struct span lines)
{
    while (lines.n > 0 && (!step->finished || step->stopping)) {
        const char *space = memchr(lines.p, ' ', lines.n), *end = memchr(lines.p, '\n', lines.n);
        struct span verb = {lines.p, (size_t)(space - lines.p)};
        on_message(&step->call, verb, (struct span){space + 1, (size_t)(end - space - 1)});
        lines = (struct span){end + 1, lines.n - (size_t)(end + 1 - lines.p)};
    }
}

void worker_step_resume(struct session *s, struct worker_receipt receipt, enum move_result result,
                        struct span messages)
{
    struct step *step = new_step(s->pool, s);
    worker_attach(&step->call, receipt);
    s->step_started_us = clock_mono_us();
    s->place = worker_place(&step->call, s->place_name);
    step->started = true;
    step->call.executing_us = clock_wall_us();
    step->references++;
    restart_timeout(step);
    if (result == MOVE_STOPS) {
        finish(step, SESSION_REPEAT);
    } else {
        run_stream_begin(s);
        /* Deliveries were lost with the connection. */
        on_update(step, &(struct fence_acquired){.operations = {s->operations},
                                                 .signals = {s->signals},
                                                 .as_of = DB_TIME(s->as_of_us),
                                                 .revision = s->revision});
        live_listen(step->pool->live, s, on_update, step);
    }
    step->repeats_save = result == MOVE_SAVED;
    replay_messages(step, messages);
    unreference(step);
}

static size_t count_slots(const struct pool *p, const struct config_handler *config)
{
    return workers_available(p->sdk_workers, config->worker) ? (size_t)config->max_in_flight : 0;
}

static void on_available(void *hints)
{
    hints_nudge(hints);
}

static enum outcome open_kind(struct pool *p)
{
    if (p->sdk_workers != NULL)
        workers_watch(p->sdk_workers, on_available, p->hints);
    return OUTCOME_OK;
}

static void close_kind(struct pool *p)
{
    if (p->sdk_workers != NULL)
        workers_watch(p->sdk_workers, NULL, NULL);
}

const struct handler_kind worker_handler_kind = {
    .open = open_kind,
    .slots = count_slots,
    .start = start_step,
    .close = close_kind,
};
