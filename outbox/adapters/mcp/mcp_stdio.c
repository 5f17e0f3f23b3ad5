// outbox/adapters/mcp/mcp_stdio.c: MCP over the standard input and output of a child process: one
// JSON text a line, answers in any order. What the first byte of was written may have been
// executed; the rest was not sent. A child that floods, writes a line without end, or takes no more
// input in the middle of a line is killed.
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/shell.h"
#include "base/transit.h"
#include "outbox/adapters/exec_int.h"
#include "outbox/adapters/mcp/mcp_int.h"
#include "base/redact.h"
#include "outbox/adapters/tool_stderr_int.h"

enum {
    READ_BYTES = 65536,
    FLOOD_BYTES = 8 * 1024 * 1024, // without an answer to anything
    ANSWERS_BYTES = 65536,         // of ours that wait to be written
    REAP_US = 5000000,
    EXTENDED_MAX_US = 600000000,
};

// ---- the end of an exchange ----

static void finish(struct mcp_exchange *x, const char *fault, const char *detail,
                   struct span answer)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct arena *parsed = x->copies_reply ? scratch : x->arena;
    bool whole = answer.n > 0 || x->id == 0;
    const struct evidence_output seen = {
        .fault = whole ? "none" : fault,
        .may_have_been_sent = x->written > 0,
        .took_us = clock_mono_us() - x->started_us,
        .exit_code = -1,
        .detail = detail,
        .output = answer,
        .bytes_sent = (int64_t)x->written,
        .sent_late = x->written_us > x->late_after_us,
    };
    const struct mcp_reply reply = {
        .may_have_been_sent = x->written > 0,
        .whole = whole,
        .message = answer.n > 0 ? mcp_response_in(answer, x->id, parsed) : NULL,
        .took_us = seen.took_us,
        .bytes = answer.n,
        .evidence = evidence_of_output(&seen, x->arena),
        .fault = seen.fault,
        .detail = detail,
    };
    x->server->engine->flying--;
    x->done(x, &reply);
}

static struct mcp_exchange *take_first(struct mcp_stdio *s)
{
    struct mcp_exchange *x = s->first;
    if (x != NULL) {
        s->first = x->next;
        s->last = s->first == NULL ? NULL : s->last;
    }
    return x;
}

void mcp_stdio_stop_sending(struct mcp_server *server)
{
    struct mcp_stdio *s = &server->stdio;
    struct mcp_exchange *begun = s->first != NULL && s->first->written > 0 ? take_first(s) : NULL;
    for (struct mcp_exchange *x; (x = take_first(s)) != NULL;) {
        finish(x, "stopped", "the request had not been written yet", SPAN_NULL);
    }
    if (begun != NULL) {
        begun->next = NULL;
        s->first = s->last = begun;
    }
}

void mcp_stdio_end(struct mcp_server *server, const char *fault, const char *detail)
{
    struct mcp_stdio s = server->stdio;
    server->stdio = (struct mcp_stdio){0};
    (void)supervised_end(&server->process, 0, REAP_US);
    text_free(&s.answers);
    mcp_late_free(&s);
    while (s.flying != NULL) {
        struct mcp_exchange *x = s.flying;
        s.flying = x->next;
        finish(x, fault, detail, SPAN_NULL);
    }
    for (struct mcp_exchange *x; (x = take_first(&s)) != NULL;) {
        finish(x, fault, detail, SPAN_NULL);
    }
    mcp_server_lost(server, server->session);
}

// ---- out ----

void mcp_stdio_send(struct mcp_exchange *x)
{
    struct mcp_stdio *s = &x->server->stdio;
    x->server->engine->flying++;
    x->busy_us = http_client_busy_us(x->server->engine->http);
    x->next = NULL;
    if (s->last == NULL) {
        s->first = x;
    } else {
        s->last->next = x;
    }
    s->last = x;
}

static enum stream_status write_first(struct mcp_stdio *s, int fd, struct mcp_exchange *x)
{
    size_t newline = 0;
    bool begun = x->written > 0;
    enum stream_status status = stream_write(fd, x->text, &x->written);
    if (!begun && x->written > 0) { // a timeout in the middle of a line ends all calls of the server
        int64_t queued_us = clock_mono_us() - x->started_us;
        x->deadline_us = MAX(x->deadline_us, MIN(x->late_after_us, x->deadline_us + queued_us));
    }
    if (status == STREAM_DONE) {
        status = stream_write(fd, SPAN_LIT("\n"), &newline);
    }
    if (status != STREAM_DONE) {
        return status;
    }
    x->written += newline;
    x->written_us = clock_mono_us();
    (void)take_first(s);
    if (x->id == 0) {
        finish(x, "none", "", SPAN_NULL);
    } else {
        x->next = s->flying;
        s->flying = x;
    }
    return STREAM_DONE;
}

// False: the pipe is broken.
static bool feed(struct mcp_server *server)
{
    struct mcp_stdio *s = &server->stdio;
    while (supervised_running(&server->process)) {
        struct mcp_exchange *x = s->first;
        if (x == NULL || x->written == 0) {
            enum stream_status said =
                stream_flush(server->process.child.in, &s->answers, &s->answered);
            if (said != STREAM_DONE || x == NULL) {
                return said != STREAM_CLOSED;
            }
            if (clock_mono_us() >= x->send_before_us) {
                (void)take_first(s);
                finish(x, "deadline", "too little of the claim remained to start the program", SPAN_NULL);
                continue;
            }
        }
        enum stream_status wrote = write_first(s, server->process.child.in, x);
        if (wrote != STREAM_DONE) {
            return wrote == STREAM_FULL;
        }
    }
    return true;
}

// ---- in ----

static void answer_request(struct mcp_stdio *s, const struct json_value *request,
                           struct arena *arena)
{
    struct span text = mcp_client_answer(request, arena);
    if (s->answers.n + text.n < ANSWERS_BYTES) {
        text_add_span(&s->answers, text);
        text_add_char(&s->answers, '\n');
    }
}

static void take_line(struct mcp_stdio *s, struct span line)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    line = arena_dup(arena, line); // a callback may end the server and free the stream
    const struct json_limits any_number = {.any_number = true};
    const struct json_value *message = NULL;
    struct json_error error;
    if (!json_parse(line, &any_number, arena, &message, &error)) {
        return; // its own chatter: not for us
    }
    if (json_get(message, "method") != NULL) {
        if (json_get(message, "id") != NULL) {
            answer_request(s, message, arena);
        }
        return;
    }
    int64_t id = 0;
    if (!json_integer(json_get(message, "id"), &id) || mcp_response_of(message, id) == NULL) {
        return;
    }
    for (struct mcp_exchange **at = &s->flying; *at != NULL; at = &(*at)->next) {
        struct mcp_exchange *x = *at;
        if (x->id == id) {
            *at = x->next;
            s->unanswered_bytes = 0;
            finish(x, "none", "", line);
            return;
        }
    }
    if (mcp_late_hear(s, id, line)) {
        s->unanswered_bytes = 0;
    }
}

// Also of an answer that comes when nobody waits for it any more.
static size_t longest_line(const struct mcp_server *server)
{
    size_t most = judge_envelope_bytes(server->tool);
    most = most > READ_BYTES ? most : READ_BYTES;
    for (const struct mcp_exchange *x = server->stdio.flying; x != NULL; x = x->next) {
        most = x->max_bytes > most ? x->max_bytes : most;
    }
    return most;
}

static void give_up(struct mcp_server *server, const char *fault)
{
    if (supervised_running(&server->process)) {
        mcp_stdio_end(server, fault, "the server process exited or was killed");
    }
}

static void on_too_long(struct supervised *process)
{
    give_up((struct mcp_server *)process, "too_large");
}

static void on_line(struct supervised *process, struct span line)
{
    struct mcp_server *server = (struct mcp_server *)process;
    struct mcp_stdio *s = &server->stdio;
    if (line.n > longest_line(server)) {
        on_too_long(process);
        return;
    }
    s->unanswered_bytes += line.n + 1;
    s->heard_us = clock_mono_us();
    s->suspect_us = 0;
    int64_t began_us = s->heard_us;
    struct arena *masking CLEANUP(arena_drop) = arena_new();
    take_line(s, redact(line, config_tool_credential(server->tool, masking), masking));
    if (line.n >= VALUE_LARGE_BYTES) {
        http_client_add_busy(server->engine->http, clock_mono_us() - began_us);
    }
}

// No further call is sent until the server has written something.
static void probe(struct mcp_stdio *s, int64_t now)
{
    if (s->suspect_us == 0) {
        s->suspect_us = now;
        text_add_str(&s->answers,
                     "{\"jsonrpc\":\"2.0\",\"id\":\"holdfast-alive\",\"method\":\"ping\"}\n");
    }
}

// After an exit, the pipes may be held by a server that was launched, or by a dead server's helper.
static void on_closed(struct supervised *process)
{
    struct mcp_server *server = (struct mcp_server *)process;
    if (process->output_closed || supervised_failed(process)) {
        give_up(server, "closed");
    } else if (process->exited && server->stdio.heard_us != 0) {
        probe(&server->stdio, clock_mono_us());
    }
}

bool mcp_stdio_start(struct mcp_server *server)
{
    static const struct supervised_ops ops = {
        .output = on_line, .too_long = on_too_long, .closed = on_closed};
    struct supervised *process = &server->process;
    server->stdio = (struct mcp_stdio){0};
    process->supervisor = &server->engine->supervisor;
    process->ops = &ops;
    process->max_line = longest_line(server);
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const char *const argv[] = {"/bin/sh", "-c", shell_command(server->tool->command, arena), NULL};
    bool started = tool_spawn(argv, exec_server_environment(server->tool, server->arena), process);
    process->waits_for_output = true; // a launcher may exit and leave the server running
    return started;
}

// ---- time ----

// Nothing more is sent to a child that let a request pass without a sound, until it gives a sign.
static void suspect(struct mcp_stdio *s, const struct mcp_exchange *x, int64_t now)
{
    if (s->heard_us <= x->written_us) {
        probe(s, now);
    }
}

// Time that this thread has spent on large responses is not the server's; see http_client_busy_us().
static void extend(struct mcp_exchange *x, int64_t busy_us)
{
    for (; x != NULL; x = x->next) {
        int64_t latest_us = x->written_us == 0 ? x->late_after_us : x->written_us + EXTENDED_MAX_US;
        x->deadline_us = MAX(x->deadline_us, MIN(latest_us, x->deadline_us + busy_us - x->busy_us));
        x->busy_us = busy_us;
    }
}

// False: it is given up.
static bool expire(struct mcp_server *server)
{
    struct mcp_stdio *s = &server->stdio;
    int64_t now = clock_mono_us();
    extend(s->first, http_client_busy_us(server->engine->http));
    extend(s->flying, http_client_busy_us(server->engine->http));
    if (s->first != NULL && s->first->written > 0 && now >= s->first->deadline_us) {
        return false; // in the middle of a line: nothing can follow it
    }
    if (s->suspect_us != 0 && now >= s->suspect_us + server->tool->timeout_ms * CLOCK_MS) {
        return false;
    }
    while (s->first != NULL && s->first->written == 0 && now >= s->first->deadline_us) {
        finish(take_first(s), "deadline", "the server is not reading its input", SPAN_NULL);
    }
    for (struct mcp_exchange **at = &s->flying; *at != NULL;) {
        struct mcp_exchange *x = *at;
        if (now < x->deadline_us) {
            at = &x->next;
            continue;
        }
        *at = x->next;
        suspect(s, x, now);
        finish(x, "timeout", "no response within timeout_ms", SPAN_NULL);
        at = &s->flying; // who was told may have changed the list
    }
    return true;
}

int64_t mcp_stdio_prepare(struct mcp_server *server)
{
    const struct mcp_stdio *s = &server->stdio;
    server->process.max_line = longest_line(server);
    if (s->first != NULL || s->answers.n > 0) {
        supervised_await_writable(&server->process);
    }
    int64_t next =
        s->suspect_us == 0 ? CLOCK_FOREVER : s->suspect_us + server->tool->timeout_ms * CLOCK_MS;
    for (const struct mcp_exchange *x = s->flying; x != NULL; x = x->next) {
        next = x->deadline_us < next ? x->deadline_us : next;
    }
    for (const struct mcp_exchange *x = s->first; x != NULL; x = x->next) {
        next = x->deadline_us < next ? x->deadline_us : next;
    }
    return next;
}

void mcp_stdio_turn(struct mcp_server *server)
{
    const struct supervised *process = &server->process;
    if (server->stdio.unanswered_bytes > FLOOD_BYTES) { // max_line limits an unfinished line
        give_up(server, "flood");
    } else if (!feed(server)) {
        give_up(server, "closed");
    } else if (supervised_running(process) && !expire(server)) {
        give_up(server, "timeout");
    }
}
