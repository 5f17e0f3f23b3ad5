// outbox/adapters/http_tool.c: makes the request of a tool of kind http out of a claim, and hands
// its answer to the judge.
#include "outbox/adapters/adapter.h"

#include "base/clock.h"
#include "base/metric.h"
#include "outbox/adapters/http_encode_int.h"

static const char *method_word(enum config_method method)
{
    static const char *const words[] = {[METHOD_POST] = "POST",
                                        [METHOD_PUT] = "PUT",
                                        [METHOD_PATCH] = "PATCH",
                                        [METHOD_DELETE] = "DELETE",
                                        [METHOD_GET] = "GET"};
    return words[method];
}

static void on_answer(void *opaque, const struct http_answer *answer)
{
    struct dispatch *d = opaque;
    const char *tool = d->tool->config->name;
    struct arena *own = judge_begin(d);
    http_judge(d, answer);
    judge_end(d, own);
    oauth_note_response(d->outbox->oauth, d->declared, answer->status, answer->took_us);
    if (answer->may_have_been_sent) {
        metric_add(METRIC_OPERATIONS_SENT, LABELS(tool), 1);
        metric_observe(METRIC_TOOL_SECONDS, LABELS(tool), (double)answer->took_us / 1e6);
    }
    CHECK(queue_force_push(d->outbox->to_settle, d));
}

static void http_tool_send(struct dispatch *d)
{
    const struct config_tool *tool = d->declared;
    if (!adapter_make_body(d, tool)) {
        return;
    }
    struct http_encoded encoded;
    const char *problem = http_encode(tool, d->body, d->arena, &encoded);
    if (problem != NULL) {
        dispatch_refuse(d, "request_refused", problem);
        return;
    }
    d->url = encoded.url;
    const struct ledger_claimed *c = &d->claim;
    const struct http_identities who = {.key = c->external_key,
                                        .operation_id = d->shown_id,
                                        .run_id = c->run_id,
                                        .epoch = c->epoch,
                                        .request_digest = c->request_digest,
                                        .attempt = c->attempt,
                                        .traceparent = c->traceparent,
                                        .tracestate = c->tracestate};
    struct http_header_list list = http_tool_headers(d->outbox->oauth, tool, &who, d->arena);
    if (list.no_token != NULL) {
        dispatch_not_sent(d, "unauthorized", list.no_token);
        return;
    }
    const struct http_request request = {
        .method = method_word(tool->method),
        .url = encoded.url,
        .headers = list.headers,
        .headers_n = list.n,
        .body = encoded.body,
        .connect_timeout_ms = tool->connect_timeout_ms,
        .timeout_ms = tool->timeout_ms,
        .send_before_us = dispatch_send_before_us(d),
        .late_after_us = dispatch_until_us(d),
        .max_response_bytes = (size_t)tool->max_response_bytes,
        .own_connection = span_eq_text(d->claim.capability, "none"),
    };
    if (http_tool_start(d->outbox->http, tool, &request, on_answer, d) != OUTCOME_OK) {
        dispatch_not_sent(d, "not_a_request", "the tool's URL or headers cannot be used");
    }
}

const struct adapter http_adapter = {.kind = "http", .send = http_tool_send};
