// outbox/adapters/http_judge.c: what an HTTP answer means for the ledger. Whatever is not certain
// here is unknown.
#include "outbox/dispatch/dispatch_int.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/clock.h"
#include "base/text.h"
#include "schemas/codec/json.h"

enum { RETRY_AFTER_MAX_S = 24 * 3600, REPLAYED_AGAIN_MS = 24 * 3600 * 1000 };

// Seconds, or an HTTP date, which is the remote's clock: reckoned from the answer's own Date. 0:
// absent or nonsense.
int64_t http_retry_after_ms(const struct http_answer *answer)
{
    struct span value = http_answer_header(answer, "retry-after");
    char text[64];
    if (span_is_null(value) || value.n == 0 || value.n >= sizeof text) {
        return 0;
    }
    memcpy(text, value.p, value.n);
    text[value.n] = '\0';
    char *end = NULL;
    long long seconds = strtoll(text, &end, 10);
    if (*end != '\0') {
        long long now;
        if (!http_parse_date(value, &seconds) ||
            !http_parse_date(http_answer_header(answer, "date"), &now)) {
            return 0;
        }
        seconds -= now;
    }
    if (seconds <= 0) {
        return 0;
    }
    return (seconds < RETRY_AFTER_MAX_S ? seconds : RETRY_AFTER_MAX_S) * 1000;
}

// The remote's answer as one JSON value: its JSON, or its text where it is none.
static struct span refusal(const struct http_answer *answer, const struct json_value *body,
                           struct arena *arena)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&t, "{\"status\":%d", answer->status);
    if (body != NULL) {
        text_add_str(&t, ",\"body\":");
        text_add_span(&t, json_write(body, arena));
    }
    text_add_char(&t, '}');
    return arena_dup(arena, text_span(&t));
}

// Other media types may be a captive page or a broken gateway, so they need the option `response`.
// Many servers label JSON as text/plain; a damaged object must not pass as a string.
static bool is_plain_text(const struct http_answer *answer)
{
    struct span type = http_answer_header(answer, "content-type");
    return type.n >= 10 && strncasecmp(type.p, "text/plain", 10) == 0 &&
           !span_starts_with(answer->body, SPAN_LIT("{"));
}

// Taken, and not done yet: 202, or 409 to a key that it still works on. The end is learned by
// asking, by a completion, or under the same key.
static void judge_in_progress(struct dispatch *d, const struct http_answer *answer)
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
        d->verdict = VERDICT_FAILED_FINAL;
        d->for_key = true;
        d->result = refusal(answer, body, d->arena);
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
        judge_in_progress(d, answer);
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

// As with a complete body, a page that is not of the expected format may come from a gateway.
static void judge_oversized_body(struct dispatch *d, const struct http_answer *answer)
{
    enum config_response format = d->declared->response;
    char first = answer->body.p[0];
    if (format == RESPONSE_IGNORE) {
        judge_output(d, d->declared, SPAN_NULL, false);
    } else if (format == RESPONSE_TEXT || format == RESPONSE_BASE64 || first == '{' ||
               first == '[' || first == '"' || (format == RESPONSE_AUTO && is_plain_text(answer))) {
        judge_oversized(d);
    } else {
        judge_unknown(d, 0);
    }
}

void http_judge(struct dispatch *d, const struct http_answer *answer)
{
    d->evidence = evidence_of_answer(answer, d->arena);
    if (!answer->may_have_been_sent) {
        judge_not_sent(d, 0);
        return;
    }
    if (answer->fault == HTTP_FAULT_TOO_LARGE && answer->body.n > 0 && answer->status / 100 == 2 &&
        !config_status_in(&d->declared->in_progress_statuses, answer->status)) {
        judge_oversized_body(d, answer);
        return;
    }
    if (answer->fault != HTTP_FAULT_NONE) {
        judge_unknown(d, 0);
        return;
    }
    const struct config_tool *tool = d->declared;
    int status = answer->status;
    if (status / 100 == 2 && !config_status_in(&tool->in_progress_statuses, status)) {
        judge_output(d, tool, answer->body, is_plain_text(answer));
        return;
    }
    struct json_error error;
    const struct json_value *body = NULL;
    if (!json_parse(answer->body, NULL, d->arena, &body, &error)) {
        body = NULL;
    }
    bool final_error = has_final_error(tool, status, body, d->arena);
    bool repeatable = tool->capability == CAPABILITY_IDEMPOTENCY_KEY ||
                      tool->capability == CAPABILITY_SAFE_TO_REPEAT;
    if (status / 100 == 2) {
        d->remote_id = judge_remote_id(body, d->claim.declaration.text, &d->evidence, d->arena);
        judge_in_progress(d, answer);
    } else if (final_error) {
        d->verdict = VERDICT_FAILED_FINAL;
        d->for_key = is_replayed(answer, tool);
        d->result = refusal(answer, body, d->arena);
    } else if (did_not_act(answer, tool) ||
               (judge_is_turned_away(tool, status, http_retry_after_ms(answer)) &&
                !is_replayed(answer, tool))) {
        judge_not_sent(d, http_retry_after_ms(answer));
    } else if (judge_key(d, answer, tool, body)) {
        return;
    } else if (repeatable && advises(answer, tool, "true")) {
        judge_unknown(d, http_retry_after_ms(answer));
    } else if (is_refusal(answer, tool)) {
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = refusal(answer, body, d->arena);
    } else {
        // Its first error is what the remote will answer to this key again: no use in hurrying.
        judge_unknown(d, tool->replays_errors ? d->outbox->config->dispatch.retry_max_ms
                                              : http_retry_after_ms(answer));
    }
}
