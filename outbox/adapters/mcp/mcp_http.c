// outbox/adapters/mcp/mcp_http.c: MCP over streamable HTTP: one POST a message, answered by JSON or
// by an event stream, of which nothing is read behind the response. What a server asks in a stream
// is answered by a POST of its own.
#include "outbox/adapters/mcp/mcp_int.h"

#include <string.h>

#include "base/clock.h"

static const char *header_text(const struct json_value *v, struct arena *arena)
{
    int64_t number = 0;
    if (json_is(v, JSON_STRING)) {
        return mcp_header_value(json_text(v), arena);
    }
    if (json_is(v, JSON_BOOL)) {
        return json_bool(v) ? "true" : "false";
    }
    return json_integer(v, &number) ? arena_printf(arena, "%lld", (long long)number) : NULL;
}

static void add(struct http_header_list *list, const char *name, const char *value)
{
    if (value != NULL) {
        list->headers[list->n++] = (struct http_header){.name = name, .value = value};
    }
}

static void add_mirrored(struct http_header_list *list, const struct mcp_facts *facts,
                         const struct json_value *arguments, struct arena *arena)
{
    for (size_t i = 0; arguments != NULL && i < facts->mirrored_n; i++) {
        const struct json_value *v =
            json_pointer(arguments, span_of(facts->mirrored[i].pointer), NULL);
        add(list, facts->mirrored[i].header, header_text(v, arena));
    }
}

struct span mcp_http_mirrored(const struct mcp_server *server, const struct json_value *arguments,
                              struct arena *arena)
{
    struct http_header headers[MCP_MIRRORED_MAX];
    struct http_header_list list = {.headers = headers};
    add_mirrored(&list, &server->facts, arguments, arena);
    struct text all CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&all, mcp_revision_word(server->revision));
    for (size_t i = 0; i < list.n; i++) {
        text_addf(&all, "\n%s: %s", headers[i].name, headers[i].value);
    }
    return arena_dup(arena, text_span(&all));
}

static struct http_header_list headers_of(const struct mcp_exchange *x)
{
    const struct mcp_server *server = x->server;
    bool modern = x->revision == MCP_2026_07_28;
    struct http_header_list list =
        http_tool_headers(server->engine->oauth, server->tool, &x->who, x->arena);
    bool handshake = span_eq_text(span_of(x->method), "initialize");
    if (!handshake) {
        add(&list, "MCP-Protocol-Version", mcp_revision_word(x->revision));
        add(&list, "Mcp-Session-Id", x->session_id);
    }
    if (modern && !handshake) {
        add(&list, "Mcp-Method", x->method);
        add(&list, "Mcp-Name",
            x->name == NULL ? NULL : mcp_header_value(span_of(x->name), x->arena));
        add_mirrored(&list, &server->facts, x->arguments, x->arena);
    }
    return list;
}

static bool is_enough(void *opaque, struct span body)
{
    struct mcp_exchange *x = opaque;
    bool found = x->id != 0 && mcp_stream_read(&x->stream, body, x->id);
    if (x->server->revision != MCP_2026_07_28) { // its streams carry no requests
        // Sent from the engine's turn: not from inside of libcurl.
        text_add(&x->server->answers, x->stream.answers.p, x->stream.answers.n);
    }
    text_reset(&x->stream.answers);
    return found;
}

// ---- a session that may be over ----

struct mcp_exchange *mcp_http_probe(struct mcp_server *server, enum mcp_revision revision,
                                    struct arena *arena)
{
    enum { PROBE_MS = 2000, PROBE_BYTES = 65536 };
    struct mcp_exchange *probe = arena_alloc(arena, sizeof *probe);
    int64_t until_us = clock_deadline_us(PROBE_MS * CLOCK_MS);
    *probe = (struct mcp_exchange){
        .server = server,
        .arena = arena,
        .id = ++server->last_id,
        .revision = revision,
        .method = revision == MCP_2026_07_28 ? "server/discover" : "ping",
        .deadline_us = until_us,
        .send_before_us = until_us,
        .late_after_us = until_us,
        .max_bytes = PROBE_BYTES,
    };
    struct mcp_draft draft = mcp_draft(revision, false, arena);
    probe->text = mcp_request_text(&draft, probe->id, probe->method, arena);
    return probe;
}

struct doubt {
    struct mcp_exchange *of;
    struct mcp_reply reply;
};

// A refused probe is always a reason to negotiate again, which is harmless. It proves that the call
// was not executed only if the server used to answer it and has not answered the call itself.
static void on_probe(struct mcp_exchange *probe, const struct mcp_reply *reply)
{
    struct doubt *doubt = probe->opaque;
    struct mcp_exchange *call = doubt->of;
    if (reply->whole && (reply->status == 400 || reply->status == 404)) {
        mcp_server_lost(call->server, call->session);
        doubt->reply.no_session = call->probe_succeeded && doubt->reply.message == NULL;
    }
    call->done(call, &doubt->reply);
}

// Servers answer 400 to a session that they do not know (npm's SDK: "Server not initialized"), to a
// revision that they do not speak, and to a call that failed, possibly after its effect.
static void probe_session(struct mcp_exchange *x, const struct mcp_reply *reply)
{
    struct doubt *doubt = arena_alloc(x->arena, sizeof *doubt);
    *doubt = (struct doubt){.of = x, .reply = *reply};
    if (reply->message != NULL) { // its arena ends before the probe is answered
        struct json_builder *b = json_builder_new(x->arena);
        doubt->reply.message = json_seal(b, json_new_copy(b, reply->message));
    }
    struct mcp_exchange *probe = mcp_http_probe(x->server, x->revision, x->arena);
    probe->session = x->session;
    probe->session_id = x->session_id;
    probe->done = on_probe;
    probe->opaque = doubt;
    mcp_http_send(probe);
}

// A server says so before it looks at the request. During a rollout, a probe could reach a server
// that still speaks the revision.
static bool refuses_revision(const struct mcp_reply *reply, struct span body, struct arena *arena)
{
    enum { UNSUPPORTED_REVISION = -32022, WORDS_MAX = 1024 };
    int64_t code = 0;
    if (reply->message != NULL) {
        return json_integer(json_get(json_get(reply->message, "error"), "code"), &code) &&
               code == UNSUPPORTED_REVISION;
    }
    return body.n > 0 && body.n <= WORDS_MAX &&
           strcasestr(arena_dup_text(arena, body), "unsupported protocol version") != NULL;
}

// A server may check the headers before it reads the request's ID. Before revision 2026-07-28, the
// code was free for a server's own errors.
static bool refuses_headers(const struct mcp_exchange *x, const struct mcp_reply *reply,
                            struct span body)
{
    enum { HEADER_MISMATCH = -32020 };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *message = reply->message;
    struct json_error error;
    int64_t code = 0;
    return x->revision == MCP_2026_07_28 &&
           (message != NULL || json_parse(body, NULL, arena, &message, &error)) &&
           json_get(message, "result") == NULL &&
           json_integer(json_get(json_get(message, "error"), "code"), &code) &&
           code == HEADER_MISMATCH;
}

static void judge_session(struct mcp_exchange *x, struct mcp_reply *reply, struct span body)
{
    bool is_call_or_query = x->name != NULL;
    if (reply->whole && reply->status == 404 && x->session_id != NULL) {
        // An error with the request's ID shows that the server has read the request.
        reply->no_session = reply->message == NULL;
        if (is_call_or_query) {
            mcp_server_lost(x->server, x->session);
        }
    } else if (reply->whole && reply->status == 400 && is_call_or_query) {
        reply->no_session = refuses_revision(reply, body, x->arena);
        reply->wrong_headers = refuses_headers(x, reply, body);
        if (!reply->no_session && !reply->wrong_headers) {
            probe_session(x, reply);
            return;
        }
    }
    x->done(x, reply);
}

static void on_answer(void *opaque, const struct http_answer *answer)
{
    struct mcp_exchange *x = opaque;
    x->server->unauthorized = answer->status == 401;
    oauth_note_response(x->server->engine->oauth, x->server->tool, answer->status, answer->took_us);
    bool whole = answer->fault == HTTP_FAULT_NONE;
    struct mcp_reply reply = {
        .may_have_been_sent = answer->may_have_been_sent,
        .whole = whole,
        .status = answer->status,
        .retry_after_ms = whole ? http_retry_after_ms(answer) : 0,
        .took_us = answer->took_us,
        .bytes = answer->body.n,
        .session_id = http_answer_header(answer, "mcp-session-id"),
        .evidence = evidence_of_answer(answer, x->arena),
        .fault = http_fault_word(answer->fault),
        .detail = answer->detail,
    };
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct arena *parsed = x->copies_reply ? scratch : x->arena;
    if (whole && x->stream.found) {
        struct span data = http_answer_redact(answer, spool_load(&x->stream.data), parsed);
        reply.message = mcp_response_in(data, x->id, parsed);
    } else if (whole && !x->stream.is_events && x->id != 0) {
        reply.message = mcp_response_in(answer->body, x->id, parsed);
    }
    mcp_stream_free(&x->stream);
    x->server->engine->flying--;
    judge_session(x, &reply, answer->body);
}

void mcp_http_send(struct mcp_exchange *x)
{
    const struct config_tool *tool = x->server->tool;
    struct http_header_list list = headers_of(x);
    int64_t left_ms = (x->deadline_us - clock_mono_us()) / CLOCK_MS;
    const struct http_request request = {
        .method = "POST",
        .url = tool->url,
        .headers = list.headers,
        .headers_n = list.n,
        .body = x->text,
        .connect_timeout_ms = tool->connect_timeout_ms,
        .timeout_ms = left_ms > 1 ? left_ms : 1,
        .send_before_us = x->send_before_us,
        .late_after_us = x->late_after_us,
        .max_response_bytes = x->max_bytes,
        .own_connection = x->own_connection,
        .enough = is_enough,
    };
    x->server->engine->flying++;
    if (list.no_token != NULL ||
        http_tool_start(x->server->engine->http, tool, &request, on_answer, x) != OUTCOME_OK) {
        x->server->engine->flying--;
        x->server->unauthorized = list.no_token != NULL;
        const char *fault = list.no_token != NULL ? "unauthorized" : "not_a_request";
        const char *why =
            list.no_token != NULL ? list.no_token : "the tool's URL or headers cannot be used";
        const struct mcp_reply reply = {
            .fault = fault,
            .detail = why,
            .evidence = evidence_of_fault(fault, why, x->arena),
        };
        x->done(x, &reply);
    }
}

enum { ASIDE_MS = 1000, ASIDE_BYTES = 4096 }; // what is said beside calls

static void forget(void *opaque, const struct http_answer *answer)
{
    (void)answer;
    arena_free(opaque);
}

static void say_aside(struct mcp_server *server, struct http_client *http, const char *method,
                      struct span body)
{
    struct arena *arena = arena_new();
    const struct mcp_exchange x = {.server = server,
                                   .arena = arena,
                                   .session_id = server->session_id,
                                   .revision = server->revision,
                                   .method = method};
    struct http_header_list list = headers_of(&x);
    int64_t until_us = clock_deadline_us(ASIDE_MS * CLOCK_MS);
    const struct http_request request = {
        .method = method,
        .url = server->tool->url,
        .headers = list.headers,
        .headers_n = list.n,
        .body = arena_dup(arena, body),
        .connect_timeout_ms = ASIDE_MS,
        .timeout_ms = ASIDE_MS,
        .send_before_us = until_us,
        .late_after_us = until_us,
        .max_response_bytes = ASIDE_BYTES,
    };
    if (list.no_token != NULL ||
        http_tool_start(http, server->tool, &request, forget, arena) != OUTCOME_OK) {
        arena_free(arena);
    }
}

void mcp_http_answer(struct mcp_server *server)
{
    struct span left = text_span(&server->answers);
    while (left.n > 0 && server->state != MCP_CLOSED) {
        size_t n = (size_t)((const char *)memchr(left.p, '\n', left.n) - left.p);
        say_aside(server, server->engine->http, "POST", (struct span){left.p, n});
        left = (struct span){left.p + n + 1, left.n - n - 1};
    }
    text_reset(&server->answers);
}

void mcp_http_delete(struct mcp_server *server, struct http_client *http)
{
    say_aside(server, http, "DELETE", SPAN_LIT(""));
}
