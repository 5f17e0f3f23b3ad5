// outbox/adapters/mcp/mcp_message_int.h: what is said to MCP servers and read from them, byte for
// byte. Pure but for the arena. Private to outbox.
#ifndef HOLDFAST_OUTBOX_ADAPTERS_MCP_MCP_MESSAGE_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_MCP_MCP_MESSAGE_INT_H

#include "base/arena.h"
#include "base/span.h"
#include "base/text.h"
#include "config/config.h"
#include "net/spool.h"
#include "schemas/codec/json.h"

// Protocol revisions that are spoken; all but the last begin with `initialize`.
enum mcp_revision {
    MCP_2024_11_05, // stdio only: its HTTP transport is a different one
    MCP_2025_03_26,
    MCP_2025_06_18,
    MCP_2025_11_25, // the newest that is offered by `initialize`
    MCP_2026_07_28, // no session: every request says all
};
const char *mcp_revision_word(enum mcp_revision revision);
// False: one that is not spoken here.
MUST_CHECK bool mcp_revision_of(struct span word, enum mcp_revision *ret);

// ---- out ----

// A request under construction: params, and the _meta in it.
struct mcp_draft {
    struct json_builder *b;
    struct json_node *params, *meta;
};
// With what that revision wants in every request's _meta. tasks: this client understands them.
struct mcp_draft mcp_draft(enum mcp_revision revision, bool tasks, struct arena *arena);
// One line of text. id 0: a notification.
struct span mcp_request_text(struct mcp_draft *draft, int64_t id, const char *method,
                             struct arena *arena);
struct span mcp_initialize_text(int64_t id, enum mcp_revision offered, struct arena *arena);
// An answer to what a server asks of its client: {} to a ping, "no such method" to all else.
struct span mcp_client_answer(const struct json_value *request, struct arena *arena);

// As a header's value: as it is, or as =?base64?…?= where HTTP could not carry it.
const char *mcp_header_value(struct span value, struct arena *arena);

// ---- in ----

// The response with that id in a text (a message, or a list of them); NULL: there is none.
const struct json_value *mcp_response_in(struct span text, int64_t id, struct arena *arena);
const struct json_value *mcp_response_of(const struct json_value *root, int64_t id); // once parsed

// A body read piece by piece: event stream (text/event-stream) until the response is in it, or one
// JSON text, which is whole at the body's end. Start zeroed.
struct mcp_stream {
    size_t at;        // bytes of the piece that were looked at
    bool is_json;     // known as soon as one byte that is no blank was there
    bool is_events;   //
    bool after_cr;    // a LF that comes now belongs to it
    bool has_data;    // of the event that is being read
    struct spool line; // of it
    struct spool data; // of the event; once found, the response's text
    bool found;
    struct text answers; // ours to what the server asks of its client meanwhile: a line each
    int asked;           // such requests; behind MCP_ASKED_MAX of them they get no answer
};
enum { MCP_ASKED_MAX = 8, MCP_ASKED_ID_MAX = 200 };
// Reads the next piece of a body. True: the response is in it (data), nothing more is needed.
bool mcp_stream_read(struct mcp_stream *s, struct span body, int64_t id);
void mcp_stream_free(struct mcp_stream *s);

// ---- what a server says of a tool ----

enum mcp_hint { MCP_HINT_ABSENT, MCP_HINT_FALSE, MCP_HINT_TRUE };
enum { MCP_MIRRORED_MAX = 16, MCP_MIRRORED_DEPTH = 8 };
struct mcp_facts {
    bool found;
    bool takes_argument; // the declared operation_argument, or anything
    bool may_make_tasks; // execution.taskSupport
    bool needs_task;
    enum mcp_hint read_only, destructive, idempotent; // hints: they lower, they never raise
    struct {
        const char *header, *pointer; // x-mcp-header: the argument there goes along as that header
    } mirrored[MCP_MIRRORED_MAX];
    size_t mirrored_n;
};
// One page of tools/list. False: it is none. *ret_cursor: of the next page; null: there is none.
MUST_CHECK bool mcp_facts_read(const struct json_value *result, const struct config_tool *tool,
                               struct arena *arena, struct mcp_facts *ret, struct span *ret_cursor);
// An explicit "not idempotent" of the server takes a declared idempotency_key away.
bool mcp_facts_lower(const struct mcp_facts *facts, const struct config_tool *tool);
const char *mcp_tool_name(const struct config_tool *tool); // at the server

#endif
