// How the responses of ordinary APIs are judged: states, charsets, headers, statuses and poll URLs.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/redact.h"
#include "net/http_exchange_int.h"
#include "outbox/adapters/adapter.h"
#include "outbox/reconcile/reconcile_int.h"
#include "schemas/protect/tool_key.h"

#define STATE "\"state\":\"/status\""
#define FOUND "\"state_succeeded\":\"found\""
#define OK_FLAG "\"state\":\"/ok\",\"state_succeeded\":\"true\",\"state_failed\":\"false\""
#define PHRASE STATE ",\"state_failed\":\"\\\"Processing Failed\\\", Returned\""
#define KEY "\"capability\":\"idempotency_key\""
#define PLAIN "Content-Type: text/plain"
#define LATIN1 "Content-Type: application/json; charset=ISO-8859-1"

static struct arena *arena;
static struct config config = {.dispatch = {.retry_ms = 1000, .retry_max_ms = 600000}};
static struct outbox outbox = {.config = &config};
static struct config_tool section;
static struct tool tool = {.config = &section};

struct exchange {
    const char *options; // fields of the stored declaration
    int status;
    const char *head, *body;
    size_t body_bytes; // 0: up to the NUL
    int32_t resends;
    enum http_fault fault;
};

static struct http_answer answer_of(const struct exchange *e)
{
    struct http_exchange *x = arena_alloc(arena, sizeof *x);
    x->head = arena_printf(arena, "HTTP/1.1 %d x\r\n%s\r\n\r\n", e->status, e->head ? e->head : "");
    x->head_n = strlen(x->head);
    return (struct http_answer){.may_have_been_sent = true,
                                .fault = e->fault,
                                .status = e->status,
                                .detail = "",
                                .body = e->body_bytes > 0 ? (struct span){e->body, e->body_bytes}
                                                          : span_of(e->body),
                                .exchange = x};
}

static struct span declaration_of(const struct exchange *e)
{
    return span_of(arena_printf(arena, "{\"declared\":true%s%s}", e->options ? "," : "",
                                e->options ? e->options : ""));
}

static struct dispatch call(const struct exchange *e)
{
    struct dispatch d = {.arena = arena, .outbox = &outbox, .tool = &tool, .url = section.url};
    d.claim.declaration.text = declaration_of(e);
    d.claim.attempt = 1 + e->resends;
    d.declared = tool_declared(&section, d.claim.declaration.text, arena);
    const struct http_answer answer = answer_of(e);
    http_judge(&d, &answer);
    return d;
}

static struct question query(const struct exchange *e)
{
    struct question q = {.arena = arena};
    q.row.declaration.text = declaration_of(e);
    q.declared = tool_declared(&section, q.row.declaration.text, arena);
    const struct http_answer answer = answer_of(e);
    query_judge(&q, &answer);
    return q;
}

#define CALL(...) call(&(struct exchange){__VA_ARGS__})
#define QUERY(...) query(&(struct exchange){__VA_ARGS__})
#define assert_span(actual, expected) assert_string_equal(arena_dup_text(arena, actual), expected)

static const char *outcome_of(struct dispatch d)
{
    return d.accepted ? "pending" : verdict_word(d.verdict);
}

static void a_state_means_the_same_for_a_call_and_a_query(void **state)
{
    (void)state;
    static const struct {
        const char *options, *body, *outcome;
    } cases[] = {
        {STATE, "{\"status\":\"succeeded\"}", "succeeded"},
        {STATE, "{\"status\":\"failed\"}", "failed_final"},
        {STATE, "{\"status\":\"requires_action\"}", "pending"},
        {STATE, "{\"status\":null}", "pending"},
        {PHRASE, "{\"status\":\"Processing\"}", "pending"},
        {PHRASE, "{\"status\":\"Processing Failed\"}", "failed_final"},
        {PHRASE, "{\"status\":\"Returned\"}", "failed_final"},
        {STATE ",\"state_failed\":\"stored earlier\"", "{\"status\":\"earlier\"}", "failed_final"},
        {OK_FLAG, "{\"ok\":true}", "succeeded"},
        {OK_FLAG, "{\"ok\":false}", "failed_final"},
        {"\"state\":\"/code\",\"state_succeeded\":\"0\"", "{\"code\":0}", "succeeded"},
        {STATE ",\"query_found\":\"/payment\"", "{\"payment\":{\"status\":\"failed\"}}",
         "failed_final"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct exchange e = {
            .options = cases[i].options, .status = 201, .body = cases[i].body};
        assert_string_equal(outcome_of(call(&e)), cases[i].outcome);
        assert_string_equal(finding_word(query(&e).finding), cases[i].outcome);
    }
}

static void a_state_judges_only_a_whole_2xx_that_has_it(void **state)
{
    (void)state;
    assert_string_equal(outcome_of(CALL(.options = STATE, .status = 200, .body = "{}")),
                        "succeeded");
    assert_string_equal(outcome_of(CALL(.options = STATE, .status = 204)), "succeeded");
    assert_string_equal(outcome_of(CALL(.options = STATE, .status = 202, .body = "{}")), "pending");
    assert_int_equal(QUERY(.options = STATE, .status = 200, .body = "{}").finding, FOUND_NOTHING);
    const char *failed = "{\"id\":\"p\",\"status\":\"failed\"}";
    assert_string_equal(outcome_of(CALL(.status = 201, .body = failed)), "succeeded");
    assert_string_equal(outcome_of(CALL(.options = STATE, .status = 500, .body = failed)),
                        "unknown");
    section.response = RESPONSE_IGNORE;
    struct dispatch d = CALL(.options = STATE, .status = 202, .body = failed);
    assert_span(d.result, "{\"status\":202,\"body\":{\"id\":\"p\",\"status\":\"failed\"}}");
    assert_span(d.remote_id, "p");
    d = CALL(.options = STATE, .status = 200, .body = "{\"id", .fault = HTTP_FAULT_TOO_LARGE);
    assert_true(d.verdict == VERDICT_UNKNOWN && !d.oversized);
}

static void only_a_replayed_failure_speaks_for_earlier_attempts(void **state)
{
    (void)state;
    struct exchange e = {.options =
                             STATE "," KEY ",\"replays_errors\":true,\"replayed_header\":\"Again\"",
                         .status = 201,
                         .body = "{\"status\":\"failed\"}",
                         .resends = 1};
    assert_false(call(&e).for_key);
    e.head = "Again: true";
    assert_true(call(&e).for_key);
}

static void a_running_call_is_resent_at_the_pace_of_polls(void **state)
{
    (void)state;
    assert_int_equal(CALL(.options = KEY, .status = 202, .resends = 20).retry_ms, 30000);
    assert_int_equal(CALL(.options = "\"poll_max_ms\":5000", .status = 202, .resends = 20).retry_ms,
                     5000);
    assert_int_equal(CALL(.status = 202, .head = "Retry-After: 2", .resends = 20).retry_ms, 2000);
    assert_int_equal(CALL(.status = 202, .head = "Retry-After: 90").retry_ms, 90000);
    struct question q = QUERY(.options = STATE, .status = 200, .head = "Retry-After: 1",
                              .body = "{\"status\":\"busy\"}");
    assert_true(!q.retry_ms.is_null && q.retry_ms.v == 1000);
    struct dispatch d = CALL(.options = KEY, .status = 409);
    assert_true(d.taken && !d.accepted);
}

static void retry_after_may_have_a_fraction(void **state)
{
    (void)state;
    static const struct {
        const char *value;
        int64_t ms;
    } cases[] = {
        {"10.0", 10000}, {"10.", 10000}, {"2.5", 3000}, {"0.001", 1000},
        {"0.0", 0},      {"1.2.3", 0},   {"-1.5", 0},   {"99999999999999999999.9", 86400000}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct dispatch d =
            CALL(.status = 403, .head = arena_printf(arena, "Retry-After: %s", cases[i].value));
        assert_int_equal(d.retry_after_ms, cases[i].ms);
        assert_int_equal(d.verdict, cases[i].ms > 0 ? VERDICT_NOT_SENT : VERDICT_FAILED_FINAL);
    }
}

static void a_body_is_decoded_by_its_declared_charset(void **state)
{
    (void)state;
    const char *latin1 = "[\"K\xf6ln\"]", *utf8 = "[\"Köln\"]";
    assert_span(CALL(.status = 200, .head = LATIN1, .body = latin1).result, utf8);
    assert_span(CALL(.status = 200, .head = LATIN1, .body = utf8).result, utf8);
    assert_span(QUERY(.status = 200, .head = LATIN1, .body = latin1).result, utf8);
    assert_span(CALL(.status = 400, .head = LATIN1, .body = latin1).result,
                "{\"status\":400,\"body\":[\"Köln\"]}");
    assert_span(CALL(.status = 200, .head = "content-type: text/plain;Charset=\"windows-1252\"",
                     .body = "007 \x80")
                    .result,
                "\"007 €\"");
    assert_span(CALL(.status = 200, .head = "Content-Type: application/json; charset=utf-16",
                     .body = "\xff\xfe[\0]\0", .body_bytes = 6)
                    .result,
                "[]");
    assert_span(CALL(.status = 200, .head = "Content-Type: application/json; charset=UTF-16",
                     .body = "[\0]\0", .body_bytes = 4)
                    .result,
                "[]");
    // The second byte of the third letter is also 0x5C.
    assert_span(CALL(.status = 200, .head = "Content-Type: application/json; charset=Shift_JIS",
                     .body = "[\"\x8e\x52\x93\x63\x95\x5c\\n\\/~\"]")
                    .result,
                "[\"山田表\\n/~\"]");
    static const char *const unusable[] = {"", "; charset=utf-8", "; charset=nonsense",
                                           "; charset=ascii//IGNORE"};
    for (size_t i = 0; i < COUNT_OF(unusable); i++) {
        const char *head = arena_printf(arena, "Content-Type: application/json%s", unusable[i]);
        assert_int_equal(CALL(.status = 200, .head = head, .body = latin1).verdict,
                         VERDICT_UNKNOWN);
    }
    section.response = RESPONSE_BASE64;
    assert_span(CALL(.status = 200, .head = LATIN1, .body = "\xf6").result, "\"9g==\"");
}

static void plain_text_is_parsed_only_as_an_object_or_array(void **)
{
    static const char *const cases[][2] = {
        {"4521e10", "\"4521e10\""},
        {"4521010\n", "\"4521010\\n\""},
        {"true", "\"true\""},
        {"\"a\"", "\"\\\"a\\\"\""},
        {"[ok] done", "\"[ok] done\""},
        {" [1]", "[1]"},
        {"\uFEFF{}", "{}"},
        {"", "null"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct exchange e = {
            .options = FOUND, .status = 200, .head = PLAIN, .body = cases[i][0]};
        assert_span(call(&e).result, cases[i][1]);
        assert_span(query(&e).result, cases[i][1]);
    }
    assert_int_equal(CALL(.status = 200, .head = PLAIN, .body = "\n{\"a\"").verdict,
                     VERDICT_UNKNOWN);
    assert_int_equal(QUERY(.options = FOUND, .status = 200, .head = PLAIN, .body = "false").finding,
                     FOUND_ABSENT);
    assert_span(CALL(.status = 400, .head = PLAIN, .body = "4521e10").result, "{\"status\":400}");
    assert_span(
        CALL(.options = "\"success_statuses\":\"409\"", .status = 409, .head = PLAIN, .body = "1e3")
            .result,
        "null");
    section.response = RESPONSE_JSON;
    assert_span(CALL(.status = 200, .head = PLAIN, .body = "12").result, "12");
}

static void a_state_that_cannot_be_read_is_never_a_success(void **)
{
    static const char *const bodies[] = {"{\"status\":\"failed\",\"holder\":\"Ann \\ud83d\"}",
                                         "[{\"status\":\"failed\"", "status=failed"};
    static const enum config_response formats[] = {RESPONSE_AUTO, RESPONSE_JSON, RESPONSE_TEXT,
                                                   RESPONSE_BASE64, RESPONSE_IGNORE};
    for (size_t i = 0; i < COUNT_OF(bodies) * COUNT_OF(formats); i++) {
        section.response = formats[i / COUNT_OF(bodies)];
        struct exchange e = {
            .options = STATE, .status = 201, .head = PLAIN, .body = bodies[i % COUNT_OF(bodies)]};
        assert_string_equal(outcome_of(call(&e)), "unknown");
        assert_int_equal(query(&e).finding, FOUND_NOTHING);
        e.status = 202;
        assert_string_equal(outcome_of(call(&e)), "pending");
    }
}

static void a_poll_reads_a_body_as_a_call_does(void **)
{
    static const struct {
        enum config_response format;
        const char *body, *result;
    } cases[] = {
        {RESPONSE_TEXT, "a,b\n", "\"a,b\\n\""},
        {RESPONSE_TEXT, "[7]", "\"[7]\""},
        {RESPONSE_TEXT, "", "\"\""},
        {RESPONSE_BASE64, "\xf6", "\"9g==\""},
        {RESPONSE_IGNORE, "<p>", "null"},
        {RESPONSE_JSON, "[7]", "[7]"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        section.response = cases[i].format;
        const struct exchange e = {
            .options = FOUND, .status = 200, .head = LATIN1, .body = cases[i].body};
        assert_span(call(&e).result, cases[i].result);
        assert_span(query(&e).result, cases[i].result);
        assert_int_equal(query(&e).finding, FOUND_SUCCEEDED);
    }
    section.response = RESPONSE_TEXT;
    assert_int_equal(QUERY(.options = FOUND, .status = 200, .body = "\xff").finding, FOUND_NOTHING);
    assert_int_equal(
        QUERY(.options = FOUND ",\"query_found\":\"/0\"", .status = 200, .body = "a,b").finding,
        FOUND_NOTHING);
}

static void named_headers_come_with_every_result(void **state)
{
    (void)state;
    struct exchange e = {.options = "\"result_headers\":\"Link, ETag\"",
                         .status = 200,
                         .head = "LINK: <a>\r\nSet-Cookie: secret\r\nLink: <\xf6\">",
                         .body = "{\"id\":7}"};
    const char *result = "{\"status\":200,\"headers\":{\"link\":\"<a>, "
                         "<ö\\\">\",\"etag\":null},\"body\":{\"id\":7}}";
    struct dispatch d = call(&e);
    assert_span(d.result, result);
    assert_span(d.remote_id, "7");
    assert_false(d.result_is_body);
    assert_span(query(&e).result, result);
    e = (struct exchange){
        .options = "\"result_headers\":\"ETag\"", .status = 412, .head = "ETag: 1"};
    assert_span(call(&e).result, "{\"status\":412,\"headers\":{\"etag\":\"1\"}}");
}

static void named_statuses_mean_success(void **state)
{
    (void)state;
    const char *options = KEY "," STATE ",\"success_statuses\":\"202,303,404,409\"";
    assert_span(CALL(.options = options, .status = 303, .body = "<a>See other</a>").result, "null");
    assert_span(CALL(.options = options, .status = 409, .body = "{\"status\":409}").result,
                "{\"status\":409}");
    static const int statuses[] = {200, 202, 303, 404, 409};
    for (size_t i = 0; i < COUNT_OF(statuses); i++)
        assert_int_equal(CALL(.options = options, .status = statuses[i]).verdict,
                         VERDICT_SUCCEEDED);
    assert_int_equal(CALL(.options = options, .status = 302).verdict, VERDICT_UNKNOWN);
}

static void a_finished_job_may_have_no_document(void **state)
{
    (void)state;
    assert_int_equal(QUERY(.options = FOUND, .status = 204).finding, FOUND_SUCCEEDED);
    assert_int_equal(QUERY(.options = FOUND, .status = 202).finding, FOUND_PENDING);
    assert_int_equal(QUERY(.options = FOUND, .status = 200, .body = "<p>").finding, FOUND_NOTHING);
    assert_int_equal(QUERY(.options = STATE, .status = 204).finding, FOUND_NOTHING);
    assert_int_equal(QUERY(.status = 204).finding, FOUND_NOTHING);
    assert_int_equal(QUERY(.options = STATE, .status = 303).finding, FOUND_NOTHING);
    assert_int_equal(
        QUERY(.options = STATE ",\"query_found_statuses\":\"200,303\"", .status = 303).finding,
        FOUND_SUCCEEDED);
}

static void only_the_tools_origin_is_polled(void **state)
{
    (void)state;
    static const struct {
        const char *location, *url;
    } cases[] = {
        {"/jobs/7?a=b", "https://cloud.example/jobs/7?a=b"},
        {"../jobs/7", "https://cloud.example/jobs/7"},
        {"/jobs/a b", "https://cloud.example/jobs/a%20b"},
        {"https://CLOUD.example:443/j", "https://CLOUD.example:443/j"},
        {"http://cloud.example/j", NULL},
        {"https://cloud.example:8443/j", NULL},
        {"https://cloud.example.other.example/j", NULL},
        {"https://cloud.example@other.example/j", NULL},
        {"https://user@cloud.example/j", NULL},
        {"//other.example/j", NULL},
        {"", NULL},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct dispatch d = CALL(.options = "\"poll_header\":\"Location\"", .status = 202,
                                 .head = arena_printf(arena, "Location: %s", cases[i].location));
        assert_true(d.accepted);
        if (!span_eq(d.poll_url, span_of(cases[i].url)))
            fail_msg("%s became %.*s", cases[i].location, SPAN_ARG(d.poll_url));
    }
    assert_true(span_is_null(CALL(.status = 202, .head = "Location: /j").poll_url));
    const char *polls = "\"poll_header\":\"Location\"";
    assert_true(CALL(.options = polls, .status = 201, .head = "Location: /j").accepted);
    assert_int_equal(CALL(.options = polls, .status = 201).verdict, VERDICT_SUCCEEDED);
    const struct ledger_question row = {.poll_url = SPAN_LIT("https://cloud.example/j")};
    assert_string_equal(query_url(&section, &row, arena), "https://cloud.example/j");
    section.url = "https://moved.example/";
    assert_null(query_url(&section, &row, arena));
}

static void a_poll_has_the_key_that_the_ledger_lacks(void **)
{
    const char *key = "key/0123456789";
    struct span head =
        redact(SPAN_LIT("Location: /j/key%2F0123456789?k=key/0123456789&n=1"), key, arena);
    struct dispatch d =
        CALL(.options = "\"poll_header\":\"Location\"", .status = 202, .head = head.p);
    assert_span(d.poll_url, "https://cloud.example/j/[masked]?k=[masked]&n=1");
    section.credential_header = "Authorization";
    section.credential_prefix = "Bearer ";
    const struct http_header header = {"Authorization", arena_printf(arena, "Bearer %s", key)};
    const struct http_request poll = {
        .url = query_url(&section, &(struct ledger_question){.poll_url = d.poll_url}, arena),
        .headers = &header,
        .headers_n = 1};
    assert_string_equal(http_tool_unmasked_url(&section, &poll, arena),
                        "https://cloud.example/j/key%2F0123456789?k=key%2F0123456789&n=1");
}

static void no_request_goes_out_before_the_credential_file_is_filled(void **)
{
    int fd = memfd_create("credential", 0);
    section.credential_file = arena_printf(arena, "/proc/self/fd/%d", fd);
    section.credential = section.credential_prefix = section.oauth_token_url = "";
    section.credential_header = "Api-Key";
    const struct http_identities nobody = {};
    assert_non_null(strstr(http_tool_headers(nullptr, &section, &nobody, arena).no_token,
                           "(credential_file) is empty"));
    assert_int_equal(write(fd, "t-1\n", 4), 4);
    struct http_header_list list = http_tool_headers(nullptr, &section, &nobody, arena);
    close(fd);
    assert_null(list.no_token);
    assert_string_equal(list.headers[list.n - 1].value, "t-1");
}

static int begin(void **state)
{
    (void)state;
    arena = arena_new();
    section = (struct config_tool){
        .name = "pay", .url = "https://cloud.example/v1/machines", .query_url = ""};
    return 0;
}

static int end(void **state)
{
    (void)state;
    arena_drop(&arena);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_state_means_the_same_for_a_call_and_a_query),
        TEST(a_state_judges_only_a_whole_2xx_that_has_it),
        TEST(only_a_replayed_failure_speaks_for_earlier_attempts),
        TEST(a_running_call_is_resent_at_the_pace_of_polls),
        TEST(retry_after_may_have_a_fraction),
        TEST(a_body_is_decoded_by_its_declared_charset),
        TEST(plain_text_is_parsed_only_as_an_object_or_array),
        TEST(a_state_that_cannot_be_read_is_never_a_success),
        TEST(a_poll_reads_a_body_as_a_call_does),
        TEST(named_headers_come_with_every_result),
        TEST(named_statuses_mean_success),
        TEST(a_finished_job_may_have_no_document),
        TEST(only_the_tools_origin_is_polled),
        TEST(a_poll_has_the_key_that_the_ledger_lacks),
        TEST(no_request_goes_out_before_the_credential_file_is_filled),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
