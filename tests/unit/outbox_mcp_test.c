// What an MCP server says, and what it means for the ledger, without a server: case by case, and
// the corpus of tests/fuzz/mcp.h with mutations of it.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "outbox/adapters/mcp/mcp_int.h"
#include "tests/fuzz/mcp.h"

static struct config config = {.dispatch = {.retry_ms = 1000, .retry_max_ms = 60000}};
static struct config_tool tool = {.max_response_bytes = 1 << 20};

static void set(const char *name, const char *value, struct arena *arena)
{
    assert_true(config_tool_set_declared(&tool, name, value, arena));
}

struct given {
    bool sent, whole;
    int status;
    bool no_session;
    const char *message;
};

static struct mcp_reply reply_of(struct arena *arena, const struct given *g)
{
    return (struct mcp_reply){
        .may_have_been_sent = g->sent,
        .whole = g->whole,
        .status = g->status,
        .no_session = g->no_session,
        .message = g->message == NULL ? NULL : mcp_response_in(span_of(g->message), 1, arena),
        .evidence = SPAN_LIT("{\"fault\":\"x\"}"),
    };
}

static struct dispatch judge(struct arena *arena, const struct given *g)
{
    static struct outbox outbox;
    static struct tool now;
    outbox.config = &config;
    now.config = &tool;
    struct dispatch d = {.arena = arena, .outbox = &outbox, .tool = &now};
    d.claim.declaration.text = SPAN_LIT("{}");
    d.claim.attempt = 1;
    const struct mcp_reply reply = reply_of(arena, g);
    mcp_judge(&d, &tool, &reply);
    assert_true(d.evidence.n > 2);
    return d;
}

static void expect(struct arena *arena, const struct given *g, enum verdict want)
{
    struct dispatch d = judge(arena, g);
    if (d.verdict != want)
        fail_msg("%s: %s, not %s", g->message == NULL ? "no message" : g->message,
                 verdict_word(d.verdict), verdict_word(want));
}

#define ANSWER(rest) "{\"jsonrpc\":\"2.0\",\"id\":1," rest "}"
#define RESULT(rest) ANSWER("\"result\":{" rest "}")
#define ERROR(code) ANSWER("\"error\":{\"code\":" code ",\"message\":\"m\"}")

static void only_a_complete_result_is_a_success(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    config_tool_forget_declared(&tool, arena);
    static const struct {
        struct given given;
        enum verdict verdict;
    } cases[] = {
        {{true, true, 200, false, RESULT("\"content\":[]")}, VERDICT_SUCCEEDED},
        {{true, true, 0, false, RESULT("\"content\":[],\"resultType\":\"complete\"")},
         VERDICT_SUCCEEDED},
        {{true, true, 200, false, RESULT("\"structuredContent\":{\"id\":\"a\"}")},
         VERDICT_SUCCEEDED},
        {{true, true, 200, false, RESULT("\"content\":[],\"isError\":true")}, VERDICT_UNKNOWN},
        {{true, true, 200, false, RESULT("\"content\":[],\"resultType\":\"input_required\"")},
         VERDICT_UNKNOWN},
        {{true, true, 200, false, RESULT("\"content\":[],\"resultType\":\"new\"")},
         VERDICT_UNKNOWN},
        {{true, true, 200, false, RESULT("\"text\":\"done\"")}, VERDICT_UNKNOWN},
        {{true, true, 200, false, ANSWER("\"result\":null")}, VERDICT_UNKNOWN},
        {{true, true, 200, false, RESULT("\"task\":{\"taskId\":\"t\"}")}, VERDICT_UNKNOWN},
        {{true, true, 200, false, ERROR("-32602")}, VERDICT_UNKNOWN},
        {{true, true, 200, false, NULL}, VERDICT_UNKNOWN},
        {{true, true, 500, false, NULL}, VERDICT_UNKNOWN},
        {{true, true, 401, false, NULL}, VERDICT_NOT_SENT},
        {{true, true, 403, false, NULL}, VERDICT_FAILED_FINAL},
        {{true, true, 429, false, NULL}, VERDICT_NOT_SENT},
        {{true, true, 404, true, NULL}, VERDICT_NOT_SENT},
        {{true, true, 404, false, NULL}, VERDICT_FAILED_FINAL},
        // A status is no word of the remote when the answer broke off behind it.
        {{true, false, 404, false, NULL}, VERDICT_UNKNOWN},
        {{true, false, 0, false, NULL}, VERDICT_UNKNOWN},
        {{false, false, 0, false, NULL}, VERDICT_NOT_SENT},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        expect(arena, &cases[i].given, cases[i].verdict);
    struct dispatch d = judge(
        arena, &(struct given){true, true, 200, false, RESULT("\"structuredContent\":{\"id\":7}")});
    assert_true(span_eq_text(d.remote_id, "7") && span_eq_text(d.result, "{\"id\":7}"));
    d = judge(arena, &(struct given){true, true, 200, false,
                                     RESULT("\"resultType\":\"task\",\"taskId\":\"t-1\","
                                            "\"pollIntervalMs\":50")});
    assert_true(d.verdict == VERDICT_UNKNOWN && span_eq_text(d.remote_id, "t-1") &&
                d.retry_ms == 50);
    arena_free(arena);
}

static void other_structured_content_is_kept(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    const struct given list = {true, true, 200, false,
                               RESULT("\"content\":[],\"structuredContent\":[1]")};
    const struct given null = {true, true, 200, false,
                               RESULT("\"content\":[],\"structuredContent\":null")};
    assert_true(span_eq_text(judge(arena, &list).result, "[1]"));
    assert_true(span_eq_text(judge(arena, &null).result, "{\"content\":[]}"));
    tool.structured_content = STRUCTURED_OBJECT;
    assert_true(span_eq_text(judge(arena, &list).result, "{\"content\":[]}"));
    tool.structured_content = STRUCTURED_ANY;
    arena_free(arena);
}

static void errors_count_as_declared(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    config_tool_forget_declared(&tool, arena);
    const struct given failed = {true, true, 200, false, RESULT("\"content\":[],\"isError\":true")};
    set("tool_errors", "final", arena);
    expect(arena, &failed, VERDICT_FAILED_FINAL);
    set("tool_errors", "not_acted", arena);
    expect(arena, &failed, VERDICT_NOT_SENT);
    set("honest_errors", "true", arena);
    expect(arena, &(struct given){true, true, 400, false, ERROR("-32602")}, VERDICT_FAILED_FINAL);
    expect(arena, &(struct given){true, true, 404, false, ERROR("-32601")}, VERDICT_NOT_SENT);
    expect(arena, &(struct given){true, true, 400, false, ERROR("-32022")}, VERDICT_NOT_SENT);
    expect(arena, &(struct given){true, true, 200, false, ERROR("-32603")}, VERDICT_UNKNOWN);
    expect(arena, &(struct given){true, true, 200, false, ERROR("-32000")}, VERDICT_UNKNOWN);
    expect(arena, &(struct given){true, true, 200, false, ERROR("\"-32602\"")}, VERDICT_UNKNOWN);
    // A gateway says 503 too, and after the server acted.
    set("not_acted_statuses", "429,503", arena);
    expect(arena, &(struct given){true, true, 429, false, NULL}, VERDICT_NOT_SENT);
    expect(arena, &(struct given){true, true, 503, false, NULL}, VERDICT_UNKNOWN);
    arena_free(arena);
}

static struct question ask(struct arena *arena, const char *message, bool *ret_more)
{
    struct question q = {.arena = arena, .declared = &tool};
    q.row.remote_id = SPAN_LIT("t-1");
    const struct mcp_reply reply =
        reply_of(arena, &(struct given){true, true, 200, false, message});
    *ret_more = mcp_judge_task(&q, &reply);
    return q;
}

static void what_a_task_says(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    config_tool_forget_declared(&tool, arena);
    static const struct {
        const char *message;
        bool more;
        enum finding finding;
    } cases[] = {
        {RESULT("\"taskId\":\"t-1\",\"status\":\"working\""), false, FOUND_PENDING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"input_required\""), false, FOUND_PENDING},
        {RESULT("\"taskId\":\"t-2\",\"status\":\"working\""), false, FOUND_NOTHING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"completed\""), true, FOUND_NOTHING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"failed\""), true, FOUND_NOTHING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"cancelled\""), false, FOUND_NOTHING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"completed\",\"result\":{\"content\":[]}"), false,
         FOUND_SUCCEEDED},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"completed\",\"result\":{}"), false, FOUND_NOTHING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"completed\",\"result\":{\"content\":[],"
                "\"isError\":true}"),
         false, FOUND_NOTHING},
        {RESULT("\"taskId\":\"t-1\",\"status\":\"failed\",\"error\":{\"code\":1}"), false,
         FOUND_NOTHING},
        {ERROR("-32602"), false, FOUND_NOTHING}, // forgotten is no word about what it did
        {NULL, false, FOUND_NOTHING},
    };
    bool more;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct question q = ask(arena, cases[i].message, &more);
        if (q.finding != cases[i].finding || more != cases[i].more)
            fail_msg("case %zu: %s", i, finding_word(q.finding));
        assert_true(q.evidence.n > 2);
    }
    set("tool_errors", "final", arena);
    assert_int_equal(ask(arena, cases[8].message, &more).finding, FOUND_FAILED);
    assert_int_equal(ask(arena, cases[9].message, &more).finding, FOUND_FAILED);
    arena_free(arena);
}

static struct mcp_facts facts_of(struct arena *arena, const char *described)
{
    const struct json_value *v = NULL;
    struct json_error error;
    struct mcp_facts facts = {0};
    struct span cursor;
    const char *page =
        arena_printf(arena, "{\"tools\":[{\"name\":\"other\"},{\"name\":\"pay\",%s}]}", described);
    assert_true(json_parse(span_of(page), NULL, arena, &v, &error));
    assert_true(mcp_facts_read(v, &tool, arena, &facts, &cursor) && facts.found);
    return facts;
}

static void hints_lower_and_never_raise(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    config_tool_forget_declared(&tool, arena);
    tool.mcp_tool = "pay";
    struct mcp_facts not = facts_of(arena, "\"annotations\":{\"idempotentHint\":false}");
    struct mcp_facts is = facts_of(arena, "\"annotations\":{\"idempotentHint\":true}");
    struct mcp_facts reads =
        facts_of(arena, "\"annotations\":{\"idempotentHint\":false,\"readOnlyHint\":true}");
    struct mcp_facts silent = facts_of(arena, "\"annotations\":{\"idempotentHint\":\"no\"}");
    assert_false(mcp_facts_lower(&not, &tool)); // none: nothing to take away
    set("capability", "idempotency_key", arena);
    assert_true(mcp_facts_lower(&not, &tool));
    assert_false(mcp_facts_lower(&is, &tool));
    assert_false(mcp_facts_lower(&reads, &tool));
    assert_false(mcp_facts_lower(&silent, &tool));
    set("operation_argument", "k", arena);
    struct mcp_facts schema = facts_of(
        arena, "\"inputSchema\":{\"properties\":{\"k\":{\"x-mcp-header\":\"Key\"},\"bad\":{"
               "\"x-mcp-header\":\"a b\"},\"in\":{\"properties\":{\"a/b\":{\"x-mcp-header\":"
               "\"Deep\"}}}}}");
    assert_true(schema.takes_argument);
    assert_int_equal(schema.mirrored_n, 2);
    assert_string_equal(schema.mirrored[0].header, "Mcp-Param-Key");
    assert_string_equal(schema.mirrored[1].pointer, "/in/a~1b");
    schema = facts_of(arena, "\"inputSchema\":{\"properties\":{}}");
    assert_false(schema.takes_argument);
    schema = facts_of(arena, "\"inputSchema\":{\"additionalProperties\":true}");
    assert_true(schema.takes_argument);
    arena_free(arena);
}

static void headers_carry_anything(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    assert_string_equal(mcp_header_value(SPAN_LIT("task-1"), arena), "task-1");
    assert_string_equal(mcp_header_value(SPAN_LIT("a\r\nX: 1"), arena), "=?base64?YQ0KWDogMQ==?=");
    assert_string_equal(mcp_header_value(SPAN_LIT(" a"), arena), "=?base64?IGE=?=");
    assert_string_equal(mcp_header_value(SPAN_LIT("=?base64?YQ==?="), arena),
                        "=?base64?PT9iYXNlNjQ/WVE9PT89?=");
    arena_free(arena);
}

static void the_answer_is_found_where_it_is(void **state)
{
    (void)state;
    static const char events[] =
        "data: {\"jsonrpc\":\"2.0\",\"id\":2,\"result\":{}}\n\n: x\r\n"
        "data: {\"jsonrpc\":\"2.0\",\r\ndata: \"id\":1,\"result\":{}}\r\n\r\n";
    struct arena *arena = arena_new();
    for (size_t stride = 1; stride < sizeof events; stride++) {
        struct span found;
        assert_true(fuzz_mcp_found(SPAN_LIT(""), 1, arena, &found) == false);
        assert_true(fuzz_mcp_found(span_of(events), stride, arena, &found));
        assert_true(span_eq_text(found, "{\"jsonrpc\":\"2.0\",\n\"id\":1,\"result\":{}}"));
    }
    arena_free(arena);
}

static void what_a_server_asks_is_answered_and_not_without_end(void **state)
{
    (void)state;
    struct mcp_stream stream = {0};
    struct text body = TEXT_EMPTY;
    text_add_str(&body, "data: {\"jsonrpc\":\"2.0\",\"id\":\"p\",\"method\":\"ping\"}\n\n"
                        "data: {\"jsonrpc\":\"2.0\",\"id\":4,\"method\":\"roots/list\"}\n\n"
                        "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/message\"}\n\n"
                        "data: {\"jsonrpc\":\"2.0\",\"id\":{},\"method\":\"ping\"}\n\n");
    assert_false(mcp_stream_read(&stream, text_span(&body), 1));
    assert_true(span_eq_text(text_span(&stream.answers),
                             "{\"jsonrpc\":\"2.0\",\"id\":\"p\",\"result\":{}}\n"
                             "{\"jsonrpc\":\"2.0\",\"id\":4,\"error\":{\"code\":-32601,\"message\":"
                             "\"this client supports only ping\"}}\n"));
    text_reset(&body);
    for (int i = 0; i < 100; i++) {
        text_add_str(&body, "data: {\"jsonrpc\":\"2.0\",\"id\":9,\"method\":\"ping\"}\n\n");
    }
    assert_false(mcp_stream_read(&stream, text_span(&body), 1));
    int lines = 0;
    for (size_t i = 0; i < stream.answers.n; i++) {
        lines += stream.answers.p[i] == '\n';
    }
    assert_int_equal(lines, MCP_ASKED_MAX);
    mcp_stream_free(&stream);
    text_free(&body);
}

int main(void)
{
    tool.name = "pay";
    tool.mcp_tool = "";
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_complete_result_is_a_success),
        cmocka_unit_test(other_structured_content_is_kept),
        cmocka_unit_test(errors_count_as_declared),
        cmocka_unit_test(what_a_task_says),
        cmocka_unit_test(hints_lower_and_never_raise),
        cmocka_unit_test(headers_carry_anything),
        cmocka_unit_test(the_answer_is_found_where_it_is),
        cmocka_unit_test(what_a_server_asks_is_answered_and_not_without_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
