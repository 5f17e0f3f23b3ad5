// outbox/adapters/mcp/mcp_stdio.c: MCP over the standard input and output of a child process: one
// JSON text a line, answers in any order. What the first byte of was written may have been
// executed; the rest was not sent. A child that floods, writes a line without end, or takes no more
// input in the middle of a line is killed.
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>

#include "base/clock.h"
#include "base/shell.h"
#include "outbox/adapters/exec_int.h"
#include "outbox/adapters/mcp/mcp_int.h"
#include "outbox/adapters/tool_stderr_int.h"

enum {
    READ_BYTES = 65536,
    FLOOD_BYTES = 8 * 1024 * 1024, // without an answer to anything
    ANSWERS_BYTES = 65536,         // of ours that wait to be written
    REAP_US = 1000000,
};

bool mcp_stdio_start(struct mcp_server *server)
{
    struct mcp_stdio *s = &server->stdio;
    *s = (struct mcp_stdio){.child = CHILD_NONE};
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const char *const argv[] = {"/bin/sh", "-c", shell_command(server->tool->command, arena), NULL};
    return tool_spawn(argv, exec_server_environment(server->tool, server->arena), &s->child);
}

// ---- the end of an exchange ----

static void finish(struct mcp_exchange *x, const char *fault, const char *detail,
                   struct span answer)
{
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
        .message = answer.n > 0 ? mcp_response_in(answer, x->id, x->arena) : NULL,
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

void mcp_stdio_end(struct mcp_server *server, const char *fault, const char *detail,
                   int64_t grace_us)
{
    struct mcp_stdio s = server->stdio;
    server->stdio = (struct mcp_stdio){.child = CHILD_NONE};
    int status = 0;
    child_close_in(&s.child);
    if (s.child.pid > 0 && !child_reap(&s.child, grace_us, &status)) {
        child_kill(&s.child, grace_us > 0 ? SIGTERM : SIGKILL);
        if (!child_reap(&s.child, grace_us > 0 ? grace_us : REAP_US, &status)) {
            child_end(&s.child, 0);
        }
    }
    line_stream_free(&s.in);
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
    x->next = NULL;
    if (s->last == NULL) {
        s->first = x;
    } else {
        s->last->next = x;
    }
    s->last = x;
}

static enum stream_status write_first(struct mcp_stdio *s, struct mcp_exchange *x)
{
    size_t newline = 0;
    enum stream_status status = stream_write(s->child.in, x->text, &x->written);
    if (status == STREAM_DONE) {
        status = stream_write(s->child.in, SPAN_LIT("\n"), &newline);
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
static bool feed(struct mcp_stdio *s)
{
    for (;;) {
        struct mcp_exchange *x = s->first;
        if (x == NULL || x->written == 0) {
            enum stream_status said = stream_flush(s->child.in, &s->answers, &s->answered);
            if (said != STREAM_DONE || x == NULL) {
                return said != STREAM_CLOSED;
            }
            if (clock_mono_us() >= x->send_before_us) {
                (void)take_first(s);
                finish(x, "deadline", "too little of the claim remained to start the program", SPAN_NULL);
                continue;
            }
        }
        enum stream_status wrote = write_first(s, x);
        if (wrote != STREAM_DONE) {
            return wrote == STREAM_FULL;
        }
    }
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
    if (!json_integer(json_get(message, "id"), &id) || mcp_response_in(line, id, arena) == NULL) {
        return;
    }
    for (struct mcp_exchange **at = &s->flying; *at != NULL; at = &(*at)->next) {
        struct mcp_exchange *x = *at;
        if (x->id == id) {
            *at = x->next;
            s->unanswered_bytes = 0;
            finish(x, "none", "", arena_dup(x->arena, line));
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
    size_t most = (size_t)server->tool->max_response_bytes;
    most = most > READ_BYTES ? most : READ_BYTES;
    for (const struct mcp_exchange *x = server->stdio.flying; x != NULL; x = x->next) {
        most = x->max_bytes > most ? x->max_bytes : most;
    }
    return most;
}

// A fault that ends the child, or NULL.
static const char *drink(struct mcp_server *server)
{
    struct mcp_stdio *s = &server->stdio;
    size_t before = line_stream_pending(&s->in).n;
    if (!line_stream_read(&s->in, s->child.out, 0)) {
        return "closed";
    }
    s->unanswered_bytes += line_stream_pending(&s->in).n - before;
    for (struct span line; line_stream_next(&s->in, &line);) {
        if (line.n > longest_line(server)) {
            return "too_large";
        }
        s->heard_us = clock_mono_us();
        s->suspect_us = 0;
        take_line(s, line);
        if (server->stdio.child.pid <= 0) { // what was answered has ended it
            return NULL;
        }
    }
    if (line_stream_pending(&s->in).n > longest_line(server)) {
        return "too_large";
    }
    return s->unanswered_bytes > FLOOD_BYTES ? "flood" : NULL;
}

// ---- time ----

// Nothing more is sent to a child that let a request pass without a sound, until it gives a sign.
static void suspect(struct mcp_stdio *s, const struct mcp_exchange *x, int64_t now)
{
    if (s->suspect_us == 0 && s->heard_us <= x->written_us) {
        s->suspect_us = now;
        text_add_str(&s->answers,
                     "{\"jsonrpc\":\"2.0\",\"id\":\"holdfast-alive\",\"method\":\"ping\"}\n");
    }
}

// False: it is given up.
static bool expire(struct mcp_server *server)
{
    struct mcp_stdio *s = &server->stdio;
    int64_t now = clock_mono_us();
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

int64_t mcp_stdio_next_us(const struct mcp_server *server)
{
    const struct mcp_stdio *s = &server->stdio;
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
    struct mcp_stdio *s = &server->stdio;
    if (s->child.pid <= 0) {
        return;
    }
    const char *fault = drink(server);
    if (s->child.pid <= 0) {
        return;
    }
    if (fault == NULL && !feed(s)) {
        fault = "closed";
    }
    if (s->child.pid > 0 && fault == NULL && !expire(server)) {
        fault = "timeout";
    }
    if (fault != NULL && s->child.pid > 0) {
        mcp_stdio_end(server, fault, "the server process exited or was killed", 0);
    }
}
