#ifndef HOLDFAST_TESTS_FUZZ_MCP_H
#define HOLDFAST_TESTS_FUZZ_MCP_H

/* What MCP servers send. What must hold for any bytes: however they are cut, the same answer is
 * found in them; it is ours; and what goes into a header is printable. tests/unit/outbox_mcp_test.c
 * replays the corpus. */

#include "outbox/adapters/mcp/mcp_message_int.h"

static inline bool fuzz_mcp_found(struct span body, size_t stride, struct arena *arena,
                                  struct span *ret)
{
    struct mcp_stream s = {0};
    bool found = false;
    for (size_t at = 0; !found && at < body.n; at += stride)
        found = mcp_stream_read(
            &s, (struct span){body.p + at, stride < body.n - at ? stride : body.n - at}, 1);
    CHECK(found == s.found && s.at <= body.n && (!found || s.is_events));
    *ret = found ? arena_dup(arena, spool_load(&s.data)) : SPAN_NULL;
    mcp_stream_free(&s);
    return found;
}

/* The first byte is the size of the pieces, the rest the body of an answer to request 1. */
static inline void fuzz_mcp(struct span bytes, struct arena *arena)
{
    static const struct config_tool tool = {
        .name = "pay", .mcp_tool = "", .operation_argument = "k"};
    const struct json_limits any_number = {.any_number = true};
    const struct json_value *v = NULL;
    struct json_error error;
    struct mcp_facts facts = {0};
    struct span whole, pieces, cursor;
    if (bytes.n < 2)
        return;
    struct span body = {bytes.p + 1, bytes.n - 1};
    bool found = fuzz_mcp_found(body, body.n, arena, &whole);
    CHECK(found == fuzz_mcp_found(body, 1 + (unsigned char)bytes.p[0] % 16, arena, &pieces));
    CHECK(span_eq(whole, pieces));
    const struct json_value *ours = mcp_response_in(found ? whole : body, 1, arena);
    CHECK(!found || ours != NULL);
    if (ours != NULL) {
        int64_t id = 0;
        CHECK(json_integer(json_get(ours, "id"), &id) && id == 1);
        CHECK((json_get(ours, "result") == NULL) == json_is(json_get(ours, "error"), JSON_OBJECT));
    }
    if (json_parse(body, &any_number, arena, &v, &error)) {
        (void)mcp_client_answer(v, arena);
        if (mcp_facts_read(v, &tool, arena, &facts, &cursor))
            CHECK(facts.mirrored_n <= MCP_MIRRORED_MAX);
    }
    for (const char *c = mcp_header_value(body, arena); *c != '\0'; c++)
        CHECK(*c >= 0x20 && *c <= 0x7e);
}

#endif
