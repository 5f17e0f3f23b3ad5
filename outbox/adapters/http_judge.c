// outbox/adapters/http_judge.c: what an HTTP answer means for the ledger. Whatever is not certain
// here is unknown.
#include "outbox/dispatch/dispatch_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/text.h"
#include "base/transit.h"
#include "outbox/adapters/http_response_int.h"

enum { REPLAYED_AGAIN_MS = 24 * 3600 * 1000 };

static void judge_refusal(struct dispatch *d, const struct http_answer *answer,
                          const struct json_value *body)
{
    struct json_error error;
    bool storable = body != NULL && json_check(body, NULL, d->arena, &error);
    d->verdict = VERDICT_FAILED_FINAL;
    d->result = http_result(d->declared, answer, storable ? json_write(body, d->arena) : SPAN_NULL,
                            d->arena);
}

// 409 to a key that the service still works on. It has the request, but has not accepted it.
static void judge_key_in_use(struct dispatch *d, const struct http_answer *answer)
{
    d->evidence = evidence_with(d->evidence, "reading", SPAN_LIT("in_progress"), d->arena);
    d->taken = true;
    judge_unknown(d, http_retry_after_ms(answer));
}

static bool has_mark(const struct http_answer *answer, const char *header)
{
    struct span mark = header[0] != '\0' ? http_answer_header(answer, header) : SPAN_NULL;
    return mark.n > 0 && !span_eq_text(mark, "false");
}

// Its own word that it did not act. What a gateway says too, and may say after the tool acted,
// needs the tool's mark.
static bool did_not_act(const struct http_answer *answer, const struct config_tool *tool)
{
    return config_status_in(&tool->not_acted_statuses, answer->status) &&
           (answer->status < 500 || has_mark(answer, tool->not_acted_header));
}

static bool advises(const struct http_answer *answer, const struct config_tool *tool,
                    const char *advice)
{
    return tool->retry_header != NULL && tool->retry_header[0] != '\0' &&
           span_eq_text(http_answer_header(answer, tool->retry_header), advice);
}

// Advice not to retry a 5xx does not say that the service did nothing.
static bool is_refusal(const struct http_answer *answer, const struct config_tool *tool)
{
    return config_status_in(&tool->final_statuses, answer->status) ||
           (answer->status / 100 == 4 && advises(answer, tool, "false"));
}

// Marked by the remote as its first answer to this key, given once more.
static bool is_replayed(const struct http_answer *answer, const struct config_tool *tool)
{
    return tool->replays_errors && has_mark(answer, tool->replayed_header);
}

// What it said at first it has said about every attempt under the key, and will say as long as it
// remembers it: a refusal settles, and after another error there is no use in sending it again.
static void judge_replayed(struct dispatch *d, const struct http_answer *answer,
                           const struct config_tool *tool, const struct json_value *body)
{
    d->evidence = evidence_with(d->evidence, "reading", SPAN_LIT("replayed"), d->arena);
    if (is_refusal(answer, tool)) {
        judge_refusal(d, answer, body);
        d->for_key = true;
    } else {
        judge_unknown(d,
                      tool->query ? d->outbox->config->dispatch.retry_max_ms : REPLAYED_AGAIN_MS);
    }
}

// What a remote says about a key that it has seen before is not about this request, but about the
// first one under that key. False: it says nothing of that kind.
static bool judge_key(struct dispatch *d, const struct http_answer *answer,
                      const struct config_tool *tool, const struct json_value *body)
{
    int status = answer->status;
    if (tool->capability != CAPABILITY_IDEMPOTENCY_KEY) {
        return false;
    }
    bool first = !judge_is_repeated(d) && !d->key_is_shared;
    if (!first && is_replayed(answer, tool)) {
        judge_replayed(d, answer, tool, body);
        return true;
    }
    if (first && config_status_in(&tool->final_statuses, status)) {
        return false; // nobody has seen this key: it is about the request
    }
    if (config_status_in(&tool->in_progress_statuses, status)) {
        judge_key_in_use(d, answer);
        return true;
    }
    if (config_status_in(&tool->conflict_statuses, status)) {
        d->evidence = evidence_with(d->evidence, "reading", SPAN_LIT("key_conflict"), d->arena);
        judge_alarm(d, "the remote has already seen this key with different parameters");
        judge_unknown(d, d->outbox->config->dispatch.retry_max_ms);
        return true;
    }
    return false;
}

static bool has_final_error(const struct config_tool *tool, int status,
                            const struct json_value *body, struct arena *arena)
{
    if (status / 100 != 4 || tool->final_errors == NULL || tool->final_errors[0] == '\0') {
        return false;
    }
    const struct json_value *code = json_pointer(body, span_of(tool->error_code), NULL);
    return judge_is_listed(tool->final_errors,
                           json_is(code, JSON_NUMBER) ? json_write(code, arena) : json_text(code));
}

static bool is_in_progress(const struct config_tool *tool, int status)
{
    return config_status_in(&tool->in_progress_statuses, status) &&
           !config_status_in(&tool->success_statuses, status);
}

// As with a complete body, a page that is not of the expected format may come from a gateway.
static void judge_oversized_body(struct dispatch *d, const struct http_answer *answer)
{
    enum config_response format = d->declared->response;
    char first = answer->body.p[0];
    if (format == RESPONSE_IGNORE) {
        judge_output(d, judge_read(format, SPAN_NULL, false, d->arena));
    } else if (format == RESPONSE_TEXT || format == RESPONSE_BASE64 || first == '{' ||
               first == '[' || first == '"' ||
               (format == RESPONSE_AUTO && http_is_plain_text(answer))) {
        judge_oversized(d);
    } else {
        judge_unknown(d, 0);
    }
}

static void add_result_headers(struct dispatch *d, const struct http_answer *answer)
{
    if (d->verdict != VERDICT_SUCCEEDED || !http_has_result_headers(d->declared)) {
        return;
    }
    d->result = http_result(d->declared, answer, d->result, d->arena);
    d->result_is_body = false;
    if (d->result.n > VALUE_MAX_BYTES) {
        judge_oversized(d);
    }
}

// A service may wrap the resource as it does for a status query.
static const struct json_value *resource_in(const struct config_tool *tool,
                                            const struct json_value *body, struct arena *arena)
{
    const struct json_value *wrapped = json_pointer(body, span_of(tool->query_found), NULL);
    return resource_state_of(tool, wrapped, arena) != STATE_MISSING ? wrapped : body;
}

// Whatever `response` is, a body that was not parsed may hold a failed state.
static void judge_unread_state(struct dispatch *d)
{
    d->evidence = evidence_with(d->evidence, "detail",
                                SPAN_LIT("the response's state cannot be read, because its body is not "
                                         "JSON, or has NaN, U+0000 or a lone surrogate"),
                                d->arena);
    judge_unknown(d, 0);
}

static void judge_2xx(struct dispatch *d, const struct http_answer *answer, struct span raw)
{
    const struct config_tool *tool = d->declared;
    bool in_progress = is_in_progress(tool, answer->status);
    const struct json_value *body =
        in_progress || span_of(tool->state).n > 0 ? http_body_json(answer, d->arena) : NULL;
    const struct json_value *resource = body != NULL ? resource_in(tool, body, d->arena) : NULL;
    enum resource_state state = resource_state_of(tool, resource, d->arena);
    bool names_job = span_of(tool->poll_header).n > 0 &&
                     http_answer_header(answer, tool->poll_header).n > 0;
    if (state == STATE_SUCCEEDED || (state == STATE_MISSING && !in_progress && !names_job)) {
        if (span_of(tool->state).n > 0 && body == NULL && answer->body.n > 0) {
            judge_unread_state(d);
        } else {
            judge_output(d, http_read_body(tool, answer, raw, d->arena));
        }
        return;
    }
    d->remote_id = judge_remote_id(body, d->claim.declaration.text, &d->evidence, d->arena);
    if (state == STATE_FAILED) {
        judge_refusal(d, answer, body);
        d->for_key = is_replayed(answer, tool);
    } else {
        d->poll_url = http_poll_url(tool, d->url, answer, &d->evidence, d->arena);
        if (state == STATE_RUNNING) {
            d->evidence = evidence_with_state(d->evidence, d->outbox, tool, resource, d->arena);
        }
        judge_accepted(d, http_retry_after_ms(answer));
    }
}

// The body of a redirect or an error is often a page, which says nothing against the status.
static void judge_named_success(struct dispatch *d, const struct http_answer *answer,
                                struct span raw)
{
    enum config_response format = d->declared->response;
    bool is_page = (format == RESPONSE_AUTO || format == RESPONSE_JSON) &&
                   http_body_document(d->declared, answer, d->arena) == NULL;
    judge_output(d, is_page ? judge_read(format, SPAN_NULL, false, d->arena)
                            : http_read_body(d->declared, answer, raw, d->arena));
}

static void judge_error(struct dispatch *d, const struct http_answer *answer)
{
    const struct config_tool *tool = d->declared;
    const struct json_value *body = http_body_document(tool, answer, d->arena);
    bool repeatable = tool->capability == CAPABILITY_IDEMPOTENCY_KEY ||
                      tool->capability == CAPABILITY_SAFE_TO_REPEAT;
    if (has_final_error(tool, answer->status, body, d->arena)) {
        judge_refusal(d, answer, body);
        d->for_key = is_replayed(answer, tool);
    } else if (did_not_act(answer, tool) ||
               (judge_is_turned_away(tool, answer->status, http_retry_after_ms(answer)) &&
                !is_replayed(answer, tool))) {
        judge_not_sent(d, http_retry_after_ms(answer));
    } else if (judge_key(d, answer, tool, body)) {
        return;
    } else if (repeatable && advises(answer, tool, "true")) {
        judge_unknown(d, http_retry_after_ms(answer));
    } else if (is_refusal(answer, tool)) {
        judge_refusal(d, answer, body);
    } else {
        // Its first error is what the remote will answer to this key again: no use in hurrying.
        judge_unknown(d, tool->replays_errors ? d->outbox->config->dispatch.retry_max_ms
                                              : http_retry_after_ms(answer));
    }
}

static void judge_complete(struct dispatch *d, const struct http_answer *received)
{
    const struct config_tool *tool = d->declared;
    const struct http_answer answer = http_in_utf8(received, d->arena);
    if (answer.status / 100 == 2) {
        judge_2xx(d, &answer, received->body);
    } else if (config_status_in(&tool->success_statuses, answer.status)) {
        judge_named_success(d, &answer, received->body);
    } else {
        judge_error(d, &answer);
    }
}

void http_judge(struct dispatch *d, const struct http_answer *answer)
{
    const struct config_tool *tool = d->declared;
    d->evidence = evidence_of_answer(answer, d->arena);
    // The part of a body that was not read may hold a failed state.
    bool oversized_success = answer->fault == HTTP_FAULT_TOO_LARGE && answer->body.n > 0 &&
                             answer->status / 100 == 2 && !is_in_progress(tool, answer->status) &&
                             span_of(tool->state).n == 0;
    if (!answer->may_have_been_sent) {
        judge_not_sent(d, 0);
    } else if (oversized_success) {
        judge_oversized_body(d, answer);
    } else if (answer->fault != HTTP_FAULT_NONE) {
        judge_unknown(d, 0);
    } else {
        judge_complete(d, answer);
    }
    add_result_headers(d, answer);
}
