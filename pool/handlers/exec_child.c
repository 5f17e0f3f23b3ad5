#include "pool/handlers/exec_child_int.h"

#include <errno.h>

#include "base/clock.h"
#include "base/environment.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/shell.h"
#include "pool/handlers/replan_int.h"
#include "pool/handlers/runner_int.h"

#define LINE_MAX_BYTES ((size_t)20 << 20)
#define REPLIES_MAX_BYTES ((size_t)4 << 20)
#define STOP_GRACE_US (5 * CLOCK_SECOND)
#define DRAIN_GRACE_US CLOCK_SECOND
#define LEAVE_US (10 * CLOCK_SECOND)
#define RECEIPT_POLL_US (50 * CLOCK_MS)

static const char timeout_detail[] =
    "no line within the handler's timeout_ms. Write the decision as one line of JSON and flush "
    "standard output. Read one line at a time: standard input stays open between steps. For a "
    "program that reads to the end of its input, set kind = command";

/* ---- life of the process ---- */

void child_fini(struct exec_child *c)
{
    CHECK(c->session == NULL);
    text_free(&c->stderr_tail);
    text_free(&c->stray.text);
    arena_free(c->line);
}

static bool spawn(struct exec_child *c)
{
    const char *const argv[] = {"/bin/sh", "-c", shell_command(c->handler->command, c->line), NULL};
    return supervised_start(&c->process, argv,
                            environment_inherited(c->handler->env, 0, c->line, NULL), -1);
}

bool child_ready(struct exec_child *c, struct arena *arena, struct span *ret_why)
{
    if (child_is_running(c))
        return true;
    arena_reset(c->line);
    if (!spawn(c)) {
        *ret_why = span_of(
            arena_printf(arena, "cannot start \"%s\": %s", c->handler->command, strerror(errno)));
        return false;
    }
    c->steps = 0;
    c->spoke = false;
    text_reset(&c->stderr_tail);
    metric_add(METRIC_CHILD_RESTARTS, LABELS(c->handler->name), 1);
    log_event(LOG_INFO, "handler.started", LOG_TEXT("handler", c->handler->name),
              LOG_INT("pid", c->process.pid));
    return true;
}

/* ---- sessions ---- */

static struct session *take_session(struct exec_child *c)
{
    struct session *s = c->session;
    c->session = NULL;
    c->told = false;
    c->process.deadline_us = CLOCK_FOREVER;
    c->process.work_since_us = 0;
    s->child = NULL;
    s->handler_us = clock_mono_us() - c->began_us + 1;
    return s;
}

/* Its step is over without an answer. Told to stop, that is no failure: a worker looks at the
 * reason, and goes on if it is gone. */
static void fail(struct exec_child *c, const char *reason, struct span detail)
{
    bool was_told = c->told;
    struct session *s = take_session(c);
    const struct failure failure = {.reason = reason,
                                    .detail = detail,
                                    .stderr_text = text_span(&c->stderr_tail),
                                    .stdout_text = text_span(&c->stray.text)};
    s->answer = failure_json(s, &failure, session_step(s));
    s->phase = was_told ? SESSION_START : SESSION_FAILED;
    step_push(c->pool, s);
}

/* No process can be had here: that is no failure of the handler's, and another pod may have one. */
void child_cannot_start(struct session *s, struct span why)
{
    runner_set_unavailable(s, LEAVE_US, why);
    step_push(s->pool, s);
}

/* The process has not received its step while the whole context is still in the pipe or in our
 * buffer. */
static void check_receipt(struct exec_child *c)
{
    if (supervised_unread(&c->process) < c->unread_bytes)
        c->unread_bytes = 0;
}

/* The process ended during a step. The attempt counts only if the step reached it. A new process
 * that exits with status 0 may have done its work without reading, so that counts too. */
static void process_ended(struct exec_child *c, int status, const char *how)
{
    bool like_script = status == 0 && !c->spoke && !c->told;
    if (like_script) {
        const char *hint = "and no decision; for an ordinary program, set kind = command";
        fail(c, "process_ended", span_of(arena_printf(c->line, "%s %s", how, hint)));
    } else if (c->unread_bytes == 0 || c->told) {
        fail(c, "process_ended", span_of(how));
    } else if (c->steps > 0) {
        step_push(c->pool, take_session(c));
    } else {
        c->failed_to_start = true;
        const char *why = arena_printf(c->line,
                                       "%s before reading its first step; check handler.%s.command "
                                       "and the handler.stderr log events. For an ordinary "
                                       "program, set kind = command",
                                       how, c->handler->name);
        child_cannot_start(take_session(c), span_of(why));
    }
}

/* ---- its end: nothing waits for it, for it may sleep where no signal reaches it ---- */

/* True: it has a step that nobody has answered. While something it saved is under way, that answer
 * brings the session back. */
static bool has_step(const struct exec_child *c)
{
    return c->session != NULL && !c->session->saving;
}

static void on_ended(struct supervised *process)
{
    struct exec_child *c = (struct exec_child *)process;
    const char *how = describe_exit(process->status, c->line);
    log_event(LOG_INFO, "handler.ended", LOG_TEXT("handler", c->handler->name),
              LOG_INT("pid", process->pid), LOG_TEXT("detail", how));
    c->retiring = false;
    check_receipt(c);
    if (has_step(c))
        process_ended(c, process->status, how);
}

static void on_stuck(struct supervised *process)
{
    struct exec_child *c = (struct exec_child *)process;
    log_event(LOG_ERROR, "handler.does_not_die", LOG_TEXT("handler", c->handler->name),
              LOG_INT("pid", process->pid));
    if (has_step(c))
        fail(c, "process_ended", SPAN_LIT("the process did not exit after it was killed"));
}

/* The child breaks the rules, or its time is over: it goes, and a fresh one starts when there is
 * work. */
static void kill_and_fail(struct exec_child *c, const char *reason, struct span detail)
{
    log_event(LOG_WARN, "handler.killed", LOG_TEXT("handler", c->handler->name),
              LOG_INT("pid", c->process.pid), LOG_TEXT("reason", reason));
    supervised_kill(&c->process);
    if (has_step(c))
        fail(c, reason, arena_dup(c->line, detail));
}

static void restart_clock(struct exec_child *c)
{
    if (!c->told)
        c->process.deadline_us = c->handler->timeout_ms > 0
                                     ? clock_deadline_us(c->handler->timeout_ms * CLOCK_MS)
                                     : CLOCK_FOREVER;
}

/* ---- writing ---- */

static void say_revision(struct exec_child *c)
{
    text_addf(&c->process.input, "{\"revision\":%lld}\n", (long long)c->session->revision);
    supervised_flush(&c->process);
}

static void say_stop(struct exec_child *c)
{
    text_addf(&c->process.input, "{\"stop\":\"%s\"}\n", session_stop_word(session_stopped(c->session)));
    if (!c->told) {
        bool drain = session_stopped(c->session) == SESSION_DRAIN;
        c->told = true;
        c->process.deadline_us = clock_deadline_us(drain ? DRAIN_GRACE_US : STOP_GRACE_US);
    }
    supervised_flush(&c->process);
}

static void say_conflict(struct exec_child *c)
{
    struct session *s = c->session;
    struct span stored = span_is_null(s->checkpoint) ? SPAN_LIT("{}") : s->checkpoint;
    text_addf(&c->process.input, "{\"conflict\":{\"revision\":%lld,\"checkpoint\":", (long long)s->revision);
    text_add_span(&c->process.input, stored);
    text_add_str(&c->process.input, "}}\n");
    supervised_flush(&c->process);
}

void child_begin(struct exec_child *c, struct session *s)
{
    if (c->steps > 0) { /* output of the previous run must not end up in this run's failure */
        supervised_read_errors(&c->process);
        text_reset(&c->stderr_tail);
    }
    text_reset(&c->stray.text);
    c->stray.total = 0;
    c->session = s;
    s->child = c;
    size_t before = c->process.input.n;
    context_write(s, &c->process.input);
    c->unread_bytes = c->process.input.n - before;
    c->input_limit = c->unread_bytes + REPLIES_MAX_BYTES;
    c->began_us = clock_mono_us();
    /* A new process may have begun without reading its step. */
    c->process.work_since_us = c->steps == 0 ? 1 : c->began_us;
    restart_clock(c);
    supervised_flush(&c->process);
}

/* ---- intermediate checkpoints ---- */

static void saved(struct commit_request *r);

static void save(struct exec_child *c, const struct json_value *checkpoint)
{
    struct session *s = c->session;
    struct decision d = decision_empty("save");
    struct arena *arena = session_step(s);
    d.by_pool = true;
    d.checkpoint.text = json_write(checkpoint, arena);
    if (d.checkpoint.text.n > CHECKPOINT_MAX_BYTES) {
        fail(c, "output_refused", SPAN_LIT("the checkpoint exceeds 2 MiB; use the journal"));
        return;
    }
    s->has_saved |= replan_changes_checkpoint(s, d.checkpoint.text, arena);
    s->saving = true;
    supervised_pause(&c->process, true); /* its next line waits for this answer */
    step_commit(c->pool, s, &d, saved);
}

/* Thread: commit. The answer goes to the exec thread, which has the child. */
static void saved(struct commit_request *r)
{
    struct session *s = r->opaque;
    exec_saved(((struct pool *)s->pool)->exec, s);
}

static enum session_stop stop_of(enum outcome o)
{
    return o == OUTCOME_NOT_RUNNING ? SESSION_CANCELLED : SESSION_LOST;
}

/* True: the child may go on reading answers. */
static bool answer_save(struct exec_child *c, const struct commit_request *r)
{
    struct session *s = c->session;
    struct pool *p = c->pool;
    if (outcome_class(r->outcome) == CLASS_DONE) {
        session_advance(s, r->new_revision, r->decision.checkpoint.text);
        if (child_is_running(c))
            say_revision(c);
        return true;
    }
    enum outcome_class class = outcome_class(r->outcome);
    bool refused = class == CLASS_REFUSED || class == CLASS_BUG;
    if (refused)
        step_refused(s, r);
    if (r->outcome == OUTCOME_REVISION_CONFLICT) {
        session_advance(s, r->new_revision, r->stored.text);
        if (child_is_running(c))
            say_conflict(c);
        return true;
    }
    bool lost = !refused || r->outcome == OUTCOME_LEASE_LOST || r->outcome == OUTCOME_SUPERSEDED ||
                r->outcome == OUTCOME_NOT_RUNNING;
    if (!lost)
        return false;
    struct fence_lease lease = {s->run_id, s->owner, s->epoch};
    (void)sessions_stop(p->sessions, &lease, stop_of(r->outcome), p->steps);
    if (child_is_running(c))
        say_stop(c);
    return true;
}

void child_saved(struct exec_child *c)
{
    struct session *s = c->session;
    struct commit_request *r = &s->commit;
    s->saving = false;
    struct span why = arena_dup(
        c->line, span_is_null(r->detail) ? span_of(outcome_sentence(r->outcome)) : r->detail);
    bool fine = answer_save(c, r);
    if (!child_is_running(c)) { /* it has gone meanwhile */
        fail(c, "process_ended",
             SPAN_LIT("the process ended while its checkpoint was being saved"));
        return;
    }
    if (!fine) {
        kill_and_fail(c, outcome_word(r->outcome), why);
        return;
    }
    restart_clock(c);
    supervised_pause(&c->process, false);
}

/* ---- reading ---- */

/* End of input lets the process clean up; it is killed if it takes too long. */
static void retire(struct exec_child *c)
{
    supervised_close_input(&c->process);
    c->retiring = true;
    c->process.deadline_us = clock_deadline_us(DRAIN_GRACE_US);
}

static bool contains(struct span line, const char *text)
{
    return memmem(line.p, line.n, text, strlen(text)) != NULL;
}

/* `v` is NULL for invalid JSON. A malformed protocol line must fail at once, because the handler
 * would otherwise wait until its timeout. */
static bool is_protocol(struct span line, const struct json_value *v)
{
    if (v == NULL)
        return (span_starts_with(line, SPAN_LIT("{")) && contains(line, "\"decision\"")) ||
               span_starts_with(line, SPAN_LIT("{\"save\"")) ||
               span_starts_with(line, SPAN_LIT("{\"progress\""));
    return json_get(v, "decision") != NULL || json_is(json_get(v, "save"), JSON_OBJECT) ||
           (json_count(v) == 1 && (json_get(v, "progress") != NULL || json_get(v, "save") != NULL));
}

static void take_line(struct supervised *process, struct span line)
{
    struct exec_child *c = (struct exec_child *)process;
    struct session *s = c->session;
    const struct json_value *v, *part;
    struct json_error error;
    arena_reset(c->line);
    bool valid = json_parse(line, NULL, c->line, &v, &error);
    if (!is_protocol(line, valid ? v : NULL)) {
        handler_log_line("handler.stdout", c->handler, c->process.pid, s, line);
        command_output_add(&c->stray, line);
        command_output_add(&c->stray, SPAN_LIT("\n"));
        return;
    }
    c->spoke = true;
    c->unread_bytes = 0;
    if (s == NULL) {
        kill_and_fail(c, "output_without_step",
                      SPAN_LIT("the process wrote to standard output between steps"));
    } else if (!valid) {
        kill_and_fail(c, "output_refused", error.detail);
    } else if (json_get(v, "decision") != NULL) {
        struct arena *arena = session_step(s);
        s->answer = arena_dup(arena, line);
        s->phase = SESSION_ANSWERED;
        (void)take_session(c);
        if (++c->steps == c->handler->max_steps)
            retire(c);
        step_push(c->pool, s);
    } else if (c->process.input.n > c->input_limit) {
        kill_and_fail(c, "output_refused",
                      SPAN_LIT("the process left 4 MiB of replies unread; read one line after "
                               "each \"progress\" or \"save\""));
    } else if (json_get(v, "progress") != NULL && json_count(v) == 1) {
        restart_clock(c);
        if (session_stopped(s) != SESSION_GOES)
            say_stop(c);
        else
            say_revision(c);
    } else if (json_is(part = json_get(v, "save"), JSON_OBJECT) && json_count(v) == 1) {
        save(c, part);
    } else {
        kill_and_fail(
            c, "output_refused",
            SPAN_LIT("a line must be {\"progress\":…}, {\"save\":{…}} or {\"decision\":…}"));
    }
}

static void on_too_long(struct supervised *process)
{
    kill_and_fail((struct exec_child *)process, "output_refused",
                  SPAN_LIT("an output line exceeds 20 MiB"));
}

static void on_error_line(struct supervised *process, struct span line)
{
    struct exec_child *c = (struct exec_child *)process;
    handler_note_stderr(c->handler, process->pid, c->session, line, &c->stderr_tail);
}

static void on_closed(struct supervised *process)
{
    struct exec_child *c = (struct exec_child *)process;
    if (process->output_closed && !has_step(c)) {
        supervised_kill(process);
    } else if (process->output_closed && !c->retiring) {
        /* Killing it now would lose its exit status and the end of its traceback. */
        c->retiring = true;
        if (c->spoke) /* a script that redirected its output gets the full timeout */
            process->deadline_us = clock_deadline_us(DRAIN_GRACE_US);
    } else if (process->input_closed && has_step(c) && c->steps > 0 && !c->retiring) {
        check_receipt(c);
        if (c->unread_bytes > 0) /* it can never read this step, so another process gets it */
            retire(c);
    }
}

static void on_expired(struct supervised *process)
{
    struct exec_child *c = (struct exec_child *)process;
    if (c->retiring)
        supervised_kill(process);
    else
        kill_and_fail(c, c->told ? "stopped" : "timeout",
                      c->told ? SPAN_LIT("the process did not finish its step after a stop request")
                              : span_of(timeout_detail));
}

void child_init(struct exec_child *c, struct pool *p, const struct config_handler *handler,
                struct supervisor *supervisor)
{
    static const struct supervised_ops ops = {
        .output = take_line,
        .accepts_unterminated = true,
        .too_long = on_too_long,
        .error_line = on_error_line,
        .max_error_line = LOG_LINE_BYTES,
        .closed = on_closed,
        .expired = on_expired,
        .stuck = on_stuck,
        .ended = on_ended,
    };
    *c = (struct exec_child){
        .process = {.supervisor = supervisor, .ops = &ops, .max_line = LINE_MAX_BYTES},
        .pool = p,
        .handler = handler,
        .line = arena_new(),
    };
}

int64_t child_look(struct exec_child *c)
{
    if (!child_is_running(c) || !has_step(c))
        return CLOCK_FOREVER;
    if (!c->told && session_stopped(c->session) != SESSION_GOES)
        say_stop(c);
    if (c->session->attempt <= 1 || c->unread_bytes == 0)
        return CLOCK_FOREVER;
    isolation_extend(c->pool->isolation); /* it has not read its crash retry yet */
    check_receipt(c);
    return clock_deadline_us(RECEIPT_POLL_US);
}
