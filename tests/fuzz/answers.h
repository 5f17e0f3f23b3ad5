#ifndef HOLDFAST_TESTS_FUZZ_ANSWERS_H
#define HOLDFAST_TESTS_FUZZ_ANSWERS_H

/* What remotes answer, and what they say later. What must hold for any bytes: it is judged, its
 * evidence and its result are JSON that the ledger can hold, and only what was declared is a fact.
 * tests/unit/outbox_fuzz_test.c replays the corpus. */

#include <strings.h>

#include "net/http_exchange_int.h"
#include "outbox/reconcile/reconcile_int.h"
#include "schemas/messages/completion.h"
#include "schemas/protect/tool_key.h"

static struct config fuzz_config_of = {.dispatch = {.retry_ms = 1000, .retry_max_ms = 60000}};
static struct outbox fuzz_outbox = {.config = &fuzz_config_of};
static struct config_tool fuzz_declared = {.name = "pay"};
static struct tool fuzz_tool = {.config = &fuzz_declared};

/* Two bytes: how the answer came; then its head, an empty line, and its body. */
static inline struct http_answer fuzz_answer(struct span bytes, struct http_exchange *x,
                                             struct arena *arena)
{
    static const int statuses[] = {0, 200, 201, 204, 302, 400, 404, 409, 422, 429, 500, 503};
    unsigned char how = bytes.n > 0 ? (unsigned char)bytes.p[0] : 0;
    struct span rest = bytes.n > 1 ? (struct span){bytes.p + 1, bytes.n - 1} : SPAN_LIT("");
    const char *end = rest.n >= 2 ? memmem(rest.p, rest.n, "\n\n", 2) : NULL;
    size_t head_n = end == NULL ? 0 : (size_t)(end - rest.p) + 1;
    struct span head = arena_dup(arena, (struct span){rest.p, head_n});
    struct span body = end == NULL ? rest : (struct span){end + 2, rest.n - head_n - 1};
    *x = (struct http_exchange){.head_n = head.n};
    memcpy(&x->head, &head.p, sizeof(x->head));
    return (struct http_answer){.may_have_been_sent = (how & 1) == 0,
                                .fault = how % 7 == 6 ? HTTP_FAULT_TIMEOUT : HTTP_FAULT_NONE,
                                .status = statuses[how % COUNT_OF(statuses)],
                                .detail = "",
                                .body = arena_dup(arena, body),
                                .exchange = x};
}

static inline void fuzz_is_storable(struct span text, struct arena *arena)
{
    const struct json_value *v;
    struct json_error error;
    CHECK(span_is_null(text) || json_parse(text, NULL, arena, &v, &error));
}

static inline void fuzz_http(struct span bytes, struct arena *arena)
{
    static const char *const declarations[] = {
        "{}",
        "{\"capability\":\"idempotency_key\",\"retention_ms\":3600000,\"replays_errors\":true,"
        "\"replayed_header\":\"X-Replayed\",\"remote_id\":\"/id\",\"in_progress_statuses\":\"409\","
        "\"conflict_statuses\":\"422\",\"final_statuses\":\"400-410,422\",\"not_acted_statuses\":"
        "\"429,503\",\"not_acted_header\":\"Retry-After\"}",
        ("{\"declared\":true,\"state\":\"/status\",\"result_headers\":\"Link,Date\","
         "\"poll_header\":\"Location\"}")};
    struct http_exchange x;
    const struct http_answer answer = fuzz_answer(bytes, &x, arena);
    struct dispatch d = {.arena = arena, .outbox = &fuzz_outbox, .tool = &fuzz_tool};
    fuzz_declared.response = (enum config_response)(bytes.n % 5);
    d.claim.declaration.text = span_of(declarations[bytes.n % 4 == 2 ? 2 : bytes.n % 2]);
    d.url = "https://bank.example/payments";
    d.declared = tool_declared(&fuzz_declared, d.claim.declaration.text, arena);
    d.claim.capability = bytes.n % 2 ? SPAN_LIT("idempotency_key") : SPAN_LIT("none");
    d.claim.attempt = 1 + (int32_t)(bytes.n % 3);
    http_judge(&d, &answer);
    CHECK(
        d.verdict != VERDICT_SUCCEEDED ||
        (answer.may_have_been_sent && answer.fault == HTTP_FAULT_NONE && answer.status / 100 == 2));
    CHECK(span_is_null(d.poll_url) ||
          strncasecmp(d.poll_url.p, "https://bank.example", strlen("https://bank.example")) == 0);
    CHECK(answer.may_have_been_sent || d.verdict == VERDICT_NOT_SENT);
    CHECK(d.retry_ms >= 0 && http_retry_after_ms(&answer) >= 0);
    fuzz_is_storable(d.evidence, arena);
    fuzz_is_storable(d.result, arena);
}

static inline void fuzz_query(struct span bytes, struct arena *arena)
{
    static struct config_tool tool = {.capability = CAPABILITY_QUERY, .name = "pay"};
    static struct arena *kept;
    if (kept == NULL) {
        kept = arena_new();
        config_tool_forget_declared(&tool, kept);
        CHECK(config_tool_set_declared(&tool, "capability", "deterministic_id", kept) &&
              config_tool_set_declared(&tool, "tag", "/tag", kept) &&
              config_tool_set_declared(&tool, "owner", "/owner", kept) &&
              config_tool_set_declared(&tool, "owner_is", "holdfast", kept) &&
              config_tool_set_declared(&tool, "spec", "/spec", kept));
    }
    struct http_exchange x;
    const struct http_answer answer = fuzz_answer(bytes, &x, arena);
    struct question q = {.arena = arena, .declared = &tool};
    q.row.external_key = SPAN_LIT("default/r/pay/1");
    q.row.request_body.text = SPAN_LIT("{\"spec\":{\"amount\":7}}");
    q.row.declaration.text = SPAN_LIT("{}");
    query_judge(&q, &answer);
    CHECK(finding_word(q.finding) != NULL);
    CHECK((q.finding != FOUND_SUCCEEDED && q.finding != FOUND_FAILED) ||
          answer.fault == HTTP_FAULT_NONE);
    fuzz_is_storable(q.evidence, arena);
    fuzz_is_storable(q.result, arena);
}

static inline void fuzz_completion(struct span bytes, struct arena *arena)
{
    struct completion c;
    struct span why = SPAN_NULL;
    if (!completion_decode(bytes, arena, &c, &why)) {
        CHECK(why.n > 0);
        return;
    }
    CHECK(c.operation_id.n > 0 && c.request_digest.n > 0 && c.attempt >= 0);
    CHECK(span_eq_text(c.verdict, "succeeded") || span_eq_text(c.verdict, "failed_final"));
    fuzz_is_storable(c.result, arena);
    fuzz_is_storable(c.said, arena);
}

#endif
