// outbox/adapters/mcp/mcp_message.c: JSON-RPC texts of the Model Context Protocol, out and in.
#include "outbox/adapters/mcp/mcp_message_int.h"
#include "schemas/protect/seal.h"

#include <string.h>

#define META "io.modelcontextprotocol/"
#define TASKS_EXTENSION "io.modelcontextprotocol/tasks"

static const char *const revisions[] = {
    [MCP_2024_11_05] = "2024-11-05",
    [MCP_2025_03_26] = "2025-03-26",
    [MCP_2025_06_18] = "2025-06-18",
    [MCP_2025_11_25] = "2025-11-25",
    [MCP_2026_07_28] = "2026-07-28",
};

const char *mcp_revision_word(enum mcp_revision revision)
{
    return revisions[revision];
}

bool mcp_revision_of(struct span word, enum mcp_revision *ret)
{
    for (size_t i = 0; i < COUNT_OF(revisions); i++) {
        if (span_eq_text(word, revisions[i])) {
            *ret = (enum mcp_revision)i;
            return true;
        }
    }
    return false;
}

// ---- out ----

static struct json_node *client_info(struct json_builder *b)
{
    struct json_node *info = json_new_object(b);
    json_put_text(b, info, "name", SPAN_LIT("holdfast"));
    json_put_text(b, info, "version", SPAN_LIT(HOLDFAST_VERSION));
    return info;
}

struct mcp_draft mcp_draft(enum mcp_revision revision, bool tasks, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct mcp_draft d = {.b = b, .params = json_new_object(b), .meta = json_new_object(b)};
    if (revision == MCP_2026_07_28) {
        struct json_node *capabilities = json_new_object(b);
        if (tasks) {
            struct json_node *extensions = json_new_object(b);
            json_put_node(b, extensions, TASKS_EXTENSION, json_new_object(b));
            json_put_node(b, capabilities, "extensions", extensions);
        }
        json_put_text(b, d.meta, META "protocolVersion", span_of(revisions[revision]));
        json_put_node(b, d.meta, META "clientCapabilities", capabilities);
        json_put_node(b, d.meta, META "clientInfo", client_info(b));
    }
    return d;
}

static struct json_node *envelope(struct json_builder *b, int64_t id, const char *method)
{
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "jsonrpc", SPAN_LIT("2.0"));
    if (id != 0) {
        json_put_integer(b, o, "id", id);
    }
    json_put_text(b, o, "method", span_of(method));
    return o;
}

struct span mcp_request_text(struct mcp_draft *draft, int64_t id, const char *method,
                             struct arena *arena)
{
    struct json_node *o = envelope(draft->b, id, method);
    json_put_node(draft->b, draft->params, "_meta", draft->meta);
    json_put_node(draft->b, o, "params", draft->params);
    return arena_dup(arena, json_build(draft->b, o));
}

struct span mcp_initialize_text(int64_t id, enum mcp_revision offered, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = envelope(b, id, "initialize");
    struct json_node *params = json_new_object(b);
    json_put_text(b, params, "protocolVersion", span_of(revisions[offered]));
    json_put_node(b, params, "capabilities", json_new_object(b));
    json_put_node(b, params, "clientInfo", client_info(b));
    json_put_node(b, o, "params", params);
    return json_build(b, o);
}

struct span mcp_client_answer(const struct json_value *request, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "jsonrpc", SPAN_LIT("2.0"));
    json_put_copy(b, o, "id", json_get(request, "id"));
    struct json_node *content = json_new_object(b);
    if (span_eq_text(json_text(json_get(request, "method")), "ping")) {
        json_put_node(b, o, "result", content);
    } else {
        json_put_integer(b, content, "code", -32601);
        json_put_text(b, content, "message", SPAN_LIT("this client supports only ping"));
        json_put_node(b, o, "error", content);
    }
    return json_build(b, o);
}

static bool is_plain(struct span value)
{
    if (value.n == 0 || value.p[0] == ' ' || value.p[value.n - 1] == ' ' ||
        span_starts_with(value, SPAN_LIT("=?base64?"))) {
        return false;
    }
    for (size_t i = 0; i < value.n; i++) {
        if (value.p[i] < 0x20 || value.p[i] > 0x7e) {
            return false;
        }
    }
    return true;
}

const char *mcp_header_value(struct span value, struct arena *arena)
{
    if (is_plain(value)) {
        return arena_dup_text(arena, value);
    }
    return arena_printf(arena, "=?base64?%s?=", to_base64(value, arena).p);
}

// ---- in ----

static bool answers(const struct json_value *message, int64_t id)
{
    int64_t got = 0;
    bool has_result = json_get(message, "result") != NULL;
    return json_is(message, JSON_OBJECT) &&
           span_eq_text(json_text(json_get(message, "jsonrpc")), "2.0") &&
           json_integer(json_get(message, "id"), &got) && got == id &&
           json_get(message, "method") == NULL &&
           has_result != json_is(json_get(message, "error"), JSON_OBJECT);
}

static const struct json_value *parsed(struct span text, struct arena *arena)
{
    const struct json_limits any_number = {.any_number = true};
    const struct json_value *root = NULL;
    struct json_error error;
    return json_parse(text, &any_number, arena, &root, &error) ? root : NULL;
}

const struct json_value *mcp_response_of(const struct json_value *root, int64_t id)
{
    if (!json_is(root, JSON_ARRAY)) {
        return answers(root, id) ? root : NULL;
    }
    for (struct json_iter it = json_iter(root); json_next(&it);) {
        if (answers(it.value, id)) {
            return it.value;
        }
    }
    return NULL;
}

const struct json_value *mcp_response_in(struct span text, int64_t id, struct arena *arena)
{
    const struct json_value *root = parsed(text, arena);
    return root == NULL ? NULL : mcp_response_of(root, id);
}

// ---- a body, piece by piece ----

// What the server asks of us gets a short answer, and not without end.
static void note_request(struct mcp_stream *s, const struct json_value *message,
                         struct arena *arena)
{
    int64_t number = 0;
    const struct json_value *id = json_get(message, "id");
    bool short_id = json_integer(id, &number) ||
                    (json_is(id, JSON_STRING) && json_text(id).n <= MCP_ASKED_ID_MAX);
    if (!json_is(json_get(message, "method"), JSON_STRING) || !short_id ||
        s->asked++ >= MCP_ASKED_MAX) {
        return;
    }
    struct span answer = mcp_client_answer(message, arena);
    text_add(&s->answers, answer.p, answer.n);
    text_add_char(&s->answers, '\n');
}

// An event ends: is the response in it?
static void end_event(struct mcp_stream *s, int64_t id)
{
    if (s->has_data) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        const struct json_value *root = parsed(spool_load(&s->data), arena);
        s->found = root != NULL && mcp_response_of(root, id) != NULL;
        if (!s->found && json_is(root, JSON_OBJECT)) {
            note_request(s, root, arena);
        }
    }
    if (!s->found) {
        spool_reset(&s->data);
    }
    spool_unload(&s->data);
    s->has_data = false;
}

static void end_line(struct mcp_stream *s, int64_t id)
{
    struct span line = spool_load(&s->line);
    if (line.n == 0) {
        end_event(s, id);
    } else if (span_starts_with(line, SPAN_LIT("data:")) || span_eq_text(line, "data")) {
        size_t skip = line.n > 5 && line.p[5] == ' ' ? 6 : line.n > 4 ? 5 : 4;
        if (s->has_data) {
            spool_add(&s->data, SPAN_LIT("\n"));
        }
        spool_add(&s->data, (struct span){line.p + skip, line.n - skip});
        s->has_data = true;
    } // event, id, retry and comments say nothing about the operation
    spool_reset(&s->line);
}

static void look_at_kind(struct mcp_stream *s, struct span body)
{
    while (s->at < body.n && strchr(" \t\r\n", body.p[s->at]) != NULL && body.p[s->at] != '\0') {
        s->at++;
    }
    if (s->at < body.n) {
        s->is_json = body.p[s->at] == '{' || body.p[s->at] == '[';
        s->is_events = !s->is_json;
    }
}

bool mcp_stream_read(struct mcp_stream *s, struct span body, int64_t id)
{
    s->at = 0;
    if (!s->is_json && !s->is_events) {
        look_at_kind(s, body);
    }
    while (s->is_events && !s->found && s->at < body.n) {
        const char *from = body.p + s->at;
        size_t left = body.n - s->at;
        if (s->after_cr && from[0] == '\n') {
            s->after_cr = false;
            s->at++;
            continue;
        }
        s->after_cr = false;
        const char *lf = memchr(from, '\n', left);
        const char *cr = memchr(from, '\r', lf == NULL ? left : (size_t)(lf - from));
        const char *end = cr != NULL ? cr : lf;
        size_t n = end == NULL ? left : (size_t)(end - from);
        spool_add(&s->line, (struct span){from, n});
        s->at += n;
        if (end != NULL) {
            s->at++;
            s->after_cr = *end == '\r';
            end_line(s, id);
        }
    }
    return s->found;
}

void mcp_stream_free(struct mcp_stream *s)
{
    spool_free(&s->line);
    spool_free(&s->data);
    text_free(&s->answers);
}
