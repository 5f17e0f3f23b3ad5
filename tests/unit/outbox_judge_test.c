// What an answer means for the ledger, without a network: the rule of protocol section 9, case by
// case.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "net/http_exchange_int.h"
#include "outbox/adapters/worker_reply_int.h"
#include "outbox/dispatch/dispatch_int.h"
#include "schemas/codec/json.h"
#include "schemas/protect/tool_key.h"

static struct config config = {.dispatch = {.retry_ms = 1000, .retry_max_ms = 60000}};
static struct config_tool declared = {.name = "pay", .not_acted_header = ""};

struct given {
    bool sent;
    enum http_fault fault;
    int status;
    const char *body, *head, *declaration;
};

static bool key_is_shared;

#define MARKED_503                                                                                 \
    "{\"declared\":true,\"not_acted_statuses\":[503],\"not_acted_header\":\"Not-Acted\"}"

static struct dispatch judge(struct arena *arena, const struct given *g)
{
    static struct outbox outbox;
    static struct tool tool;
    outbox.config = &config;
    tool.config = &declared;
    declared.final_statuses.bits[422 / 64] |= UINT64_C(1) << (422 % 64);
    declared.not_acted_statuses.bits[429 / 64] |= UINT64_C(1) << (429 % 64);
    struct dispatch d = {.arena = arena, .outbox = &outbox, .tool = &tool};
    d.claim.declaration.text = span_of(g->declaration == NULL ? "{}" : g->declaration);
    d.declared = tool_declared(tool.config, d.claim.declaration.text, arena);
    d.claim.attempt = 1;
    d.key_is_shared = key_is_shared;
    char head[512] = "";
    struct http_exchange x = {.head = head};
    if (g->head != NULL) {
        x.head_n =
            (size_t)snprintf(head, sizeof head, "HTTP/1.1 %d x\r\n%s\r\n\r\n", g->status, g->head);
    }
    const struct http_answer answer = {.may_have_been_sent = g->sent,
                                       .fault = g->fault,
                                       .status = g->status,
                                       .detail = "",
                                       .body = span_of(g->body == NULL ? "" : g->body),
                                       .exchange = &x};
    http_judge(&d, &answer);
    return d;
}

static void test_verdicts(void **state)
{
    (void)state;
    static const struct {
        struct given given;
        enum verdict verdict;
    } cases[] = {
        {{true, HTTP_FAULT_NONE, 200, "{\"id\":\"p-1\"}", NULL, NULL}, VERDICT_SUCCEEDED},
        {{true, HTTP_FAULT_NONE, 204, "", NULL, NULL}, VERDICT_SUCCEEDED},
        {{true, HTTP_FAULT_NONE, 200, "<html>", NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 302, "", NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 422, "{}", NULL, NULL}, VERDICT_FAILED_FINAL},
        {{true, HTTP_FAULT_NONE, 500, "{}", NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 503, "{}", NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 429, "", NULL, NULL}, VERDICT_NOT_SENT},
        // A status that was read is no word of the remote when the answer broke off behind it.
        {{true, HTTP_FAULT_CLOSED, 200, "{\"id\":", NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_TOO_LARGE, 422, "{", NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_CLOSED, 429, "", NULL, NULL}, VERDICT_UNKNOWN},
        // Only the hook decides about "sent", whatever the fault is called.
        {{true, HTTP_FAULT_CONNECT, 0, NULL, NULL, NULL}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_RESEND, 0, NULL, NULL, NULL}, VERDICT_UNKNOWN},
        {{false, HTTP_FAULT_TIMEOUT, 0, NULL, NULL, NULL}, VERDICT_NOT_SENT},
        {{false, HTTP_FAULT_DEADLINE, 0, NULL, NULL, NULL}, VERDICT_NOT_SENT},
        // Taken is not done, unless the tool declares that it is.
        {{true, HTTP_FAULT_NONE, 202, "{}", NULL, "{\"in_progress_statuses\":[202]}"},
         VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 202, "", NULL, "{\"in_progress_statuses\":[409]}"},
         VERDICT_SUCCEEDED},
        // The declaration stored at registration is stronger than today's configuration.
        {{true, HTTP_FAULT_NONE, 422, "{}", NULL, "{\"final_statuses\":[400]}"}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 400, "{}", NULL, "{\"final_statuses\":[400]}"},
         VERDICT_FAILED_FINAL},
        {{true, HTTP_FAULT_NONE, 429, "", NULL, "{\"not_acted_statuses\":[]}"}, VERDICT_UNKNOWN},
        // A gateway says 503 too, and after the tool acted: only what the tool marks is its word.
        {{true, HTTP_FAULT_NONE, 503, "", "Not-Acted: true", "{\"not_acted_statuses\":[503]}"},
         VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 503, "", "Server: gateway", MARKED_503}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 503, "", "Not-Acted: false", MARKED_503}, VERDICT_UNKNOWN},
        {{true, HTTP_FAULT_NONE, 503, "", "Not-Acted: true", MARKED_503}, VERDICT_NOT_SENT},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena = arena_new();
        struct dispatch d = judge(arena, &cases[i].given);
        if (d.verdict != cases[i].verdict) {
            fail_msg("case %zu: %s, not %s", i, verdict_word(d.verdict),
                     verdict_word(cases[i].verdict));
        }
        assert_true(d.evidence.n > 2);
        arena_free(arena);
    }
}

static void test_remote_id_and_retry_after(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    struct dispatch d =
        judge(arena, &(struct given){true, HTTP_FAULT_NONE, 201,
                                     "{\"data\":{\"ref\":7},\"id\":\"x\"}", NULL, NULL});
    assert_true(span_eq_text(d.remote_id, "x"));
    d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 201, "{\"data\":{\"ref\":7}}", NULL,
                                     "{\"remote_id\":\"/data/ref\"}"});
    assert_true(span_eq_text(d.remote_id, "7"));
    d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 429, "", "Retry-After: 30", NULL});
    assert_true(d.retry_ms == 30000);
    // A date is the remote's: its clock may be years behind ours.
    static const char dated[] = "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n"
                                "Retry-After: Sun, 06 Nov 1994 08:50:00 GMT";
    d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 429, "", dated, NULL});
    assert_true(d.retry_ms == 23000);
    static const char obsolete[] = "Date: Sunday, 06-Nov-94 08:49:37 GMT\r\n"
                                   "Retry-After: Sun Nov  6 08:50:00 1994";
    d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 429, "", obsolete, NULL});
    assert_true(d.retry_ms == 23000);
    d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 429, "",
                                     "Retry-After: Sun, 06 Nov 2094 08:50:00 GMT", NULL});
    assert_true(d.retry_ms >= 500 && d.retry_ms <= 1000);
    d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 429, "", "Retry-After: soon", NULL});
    assert_true(d.retry_ms >= 500 && d.retry_ms <= 1000);
    d = judge(arena,
              &(struct given){true, HTTP_FAULT_NONE, 429, "", "Retry-After: 99999999999", NULL});
    assert_true(d.retry_ms == INT64_C(86400000));
    static const char *const unusable[] = {"Retry-After: -5", "Retry-After: NaN",
                                           "Retry-After: 1e15"};
    for (size_t i = 0; i < COUNT_OF(unusable); i++) {
        d = judge(arena, &(struct given){true, HTTP_FAULT_NONE, 429, "", unusable[i], NULL});
        assert_true(d.retry_ms >= 500 && d.retry_ms <= 1000);
    }
    arena_free(arena);
}

static void test_a_workers_delay_is_between_zero_and_a_day(void **state)
{
    (void)state;
    static const struct {
        const char *written;
        int64_t ms;
    } cases[] = {{"1500.5", 1500}, {"1000000000000000000", 86400000}, {"1e300", 86400000},
                 {"-1e300", 0},    {"\"NaN\"", 0},                    {"null", 0}};
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const char *text = arena_printf(arena, "{\"retry_after_ms\":%s}", cases[i].written);
        const struct json_value *reply;
        struct json_error error;
        assert_true(json_parse(span_of(text), NULL, arena, &reply, &error));
        assert_int_equal(worker_reply_delay_ms(reply), cases[i].ms);
    }
}

// What a remote says about a key that an earlier run of the submission used, it says about that.
static void test_a_first_attempt_under_a_shared_key_is_none(void **state)
{
    (void)state;
    static const char keyed[] =
        "{\"capability\":\"idempotency_key\",\"retention_ms\":1000,\"conflict_statuses\":[422],"
        "\"final_statuses\":[402,422],\"replays_errors\":true,\"replayed_header\":\"Replayed\"}";
    const struct given conflict = {true, HTTP_FAULT_NONE, 422, "{}", NULL, keyed};
    const struct given replay = {true, HTTP_FAULT_NONE, 402, "{}", "Replayed: true", keyed};
    for (int shared = 0; shared < 2; shared++) {
        struct arena *arena = arena_new();
        key_is_shared = shared == 1;
        struct dispatch d = judge(arena, &conflict);
        assert_int_equal(d.verdict, key_is_shared ? VERDICT_UNKNOWN : VERDICT_FAILED_FINAL);
        d = judge(arena, &replay);
        assert_true(d.verdict == VERDICT_FAILED_FINAL && d.for_key == key_is_shared);
        arena_free(arena);
    }
    key_is_shared = false;
}

// What the ledger takes: 1,000 characters, whatever their bytes.
static void test_a_name_that_is_too_long_is_none(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    for (int n = 1000; n <= 1001; n++) {
        char body[2100] = "{\"id\":\"";
        for (int i = 0; i < n; i++) {
            strcat(body, "\xC3\xA9");
        }
        strcat(body, "\"}");
        struct dispatch d =
            judge(arena, &(struct given){true, HTTP_FAULT_NONE, 200, body, NULL, NULL});
        assert_int_equal(d.verdict, VERDICT_SUCCEEDED);
        assert_true(d.remote_id.n == (n == 1000 ? 2000U : 0U));
        assert_true((strstr(d.evidence.p, "remote_id_not_storable") != NULL) == (n == 1001));
    }
    arena_free(arena);
}

static void test_back_off_doubles_within_bounds(void **state)
{
    (void)state;
    for (int32_t attempts = 1; attempts < 40; attempts++) {
        int64_t full = attempts > 6 ? 60000 : INT64_C(1000) << (attempts - 1);
        int64_t ms = dispatch_back_off_ms(&config.dispatch, attempts);
        assert_true(ms >= full / 2 && ms <= full);
    }
}

// What a remote sends must neither break jsonb nor forge a line.
static void test_evidence_is_harmless(void **state)
{
    (void)state;
    struct arena *arena = arena_new();
    struct http_exchange x = {.head = NULL};
    const char body[] = "a\0b\"\\\n\xff";
    const struct http_answer answer = {.may_have_been_sent = true,
                                       .fault = HTTP_FAULT_NONE,
                                       .status = 500,
                                       .detail = "",
                                       .body = {.p = body, .n = sizeof body - 1},
                                       .exchange = &x};
    struct span evidence = evidence_of_answer(&answer, arena);
    const struct json_value *value = NULL;
    struct json_error error;
    assert_true(json_parse(evidence, NULL, arena, &value, &error));
    assert_true(span_eq_text(json_text(json_get(value, "body")), "a?b\"\\\n\xef\xbf\xbd"));
    arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_verdicts),
        cmocka_unit_test(test_remote_id_and_retry_after),
        cmocka_unit_test(test_a_workers_delay_is_between_zero_and_a_day),
        cmocka_unit_test(test_a_first_attempt_under_a_shared_key_is_none),
        cmocka_unit_test(test_a_name_that_is_too_long_is_none),
        cmocka_unit_test(test_back_off_doubles_within_bounds),
        cmocka_unit_test(test_evidence_is_harmless),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
