// The thread that sends batches of spans to the collector.
#include "net/trace/otlp_int.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "base/queue.h"

enum { ATTEMPTS = 5, POLL_MS = 100, SHUTDOWN_MS = 2000, RETRY_MS = 500, RETRY_MAX_MS = 30000 };

struct otlp_exporter {
    const struct otlp_settings *settings;
    struct queue *spans; // of struct text
    struct http_client *http;
    pthread_t thread;
    _Atomic int64_t give_up_us; // monotonic; CLOCK_FOREVER until shutdown
    bool failing;               // an outage is logged once
    bool rejecting;             // so is a series of partial successes
};

struct response {
    int status; // 0: none
    const char *fault;
    bool retry;
    int64_t retry_after_ms;
    size_t rejected; // spans
};

static bool out_of_time(struct otlp_exporter *e)
{
    return clock_mono_us() >= atomic_load(&e->give_up_us);
}

static void on_response(void *opaque, const struct http_answer *answer)
{
    int64_t after_ms = http_retry_after_ms(answer);
    int status = answer->status;
    *(struct response *)opaque = (struct response){
        .status = status,
        .fault = status == 0 ? http_fault_word(answer->fault) : NULL,
        .retry = status == 0 || status == 429 || (status >= 502 && status <= 504),
        .retry_after_ms = after_ms < RETRY_MAX_MS ? after_ms : RETRY_MAX_MS,
        .rejected = status / 100 == 2 ? otlp_rejected_spans(answer->body) : 0,
    };
}

static struct response post(struct otlp_exporter *e, struct span body)
{
    const struct otlp_settings *s = e->settings;
    const struct http_request request = {
        .method = "POST",
        .url = s->url,
        .headers = s->headers.v,
        .headers_n = s->headers.n,
        .body = body,
        .connect_timeout_ms = s->timeout_ms,
        .timeout_ms = s->timeout_ms,
        .send_before_us = clock_deadline_us(s->timeout_ms * CLOCK_MS),
        .late_after_us = CLOCK_FOREVER,
        .max_response_bytes = 64 * 1024,
        .ca_file = s->ca_file,
        .allow_private = true,
    };
    struct response response = {0};
    if (http_client_start(e->http, &request, on_response, &response) != OUTCOME_OK)
        return (struct response){.fault = "invalid endpoint or header"};
    while (http_client_in_flight(e->http) > 0) {
        http_client_poll(e->http, POLL_MS * CLOCK_MS);
        if (out_of_time(e))
            http_client_cancel(e->http);
    }
    return response;
}

static bool deliver(struct otlp_exporter *e, struct span body, size_t *ret_rejected)
{
    for (int attempt = 1; !out_of_time(e); attempt++) {
        struct response r = post(e, body);
        bool failed = r.status / 100 != 2;
        if (failed && !e->failing)
            log_event(LOG_WARN, "trace.export_failed", LOG_INT("status", r.status),
                      LOG_TEXT("fault", r.fault));
        else if (!failed && e->failing)
            log_event(LOG_INFO, "trace.export_recovered");
        if (failed)
            problem_note("trace.export_failed", LOG_INT("status", r.status),
                         LOG_TEXT("fault", r.fault));
        else
            problem_end("trace.export_failed", "");
        e->failing = failed;
        *ret_rejected = r.rejected;
        if (!r.retry || attempt == ATTEMPTS)
            return !failed;
        int64_t wait_ms = r.retry_after_ms + clock_backoff_ms(attempt - 1, RETRY_MS, RETRY_MAX_MS);
        int64_t until_us = clock_deadline_us(wait_ms * CLOCK_MS);
        while (clock_mono_us() < until_us && !out_of_time(e))
            http_client_poll(e->http, POLL_MS * CLOCK_MS);
    }
    return false;
}

// Returns the number of spans appended; 0 once the queue is closed and empty.
static size_t collect(struct otlp_exporter *e, struct text *batch)
{
    size_t n = 0;
    int64_t due_us = 0;
    for (; n < e->settings->batch_size; n++) {
        struct text *span = queue_pop(e->spans, n == 0 ? CLOCK_FOREVER : due_us - clock_mono_us());
        if (span == NULL)
            break;
        if (n == 0)
            due_us = clock_deadline_us(e->settings->delay_ms * CLOCK_MS);
        text_add_span(batch, text_span(span));
        text_free(span);
        free(span);
    }
    return n;
}

static void *export_batches(void *opaque)
{
    struct otlp_exporter *e = opaque;
    for (;;) {
        struct text batch CLEANUP(text_free) = TEXT_EMPTY, body CLEANUP(text_free) = TEXT_EMPTY;
        size_t n = collect(e, &batch);
        if (n == 0)
            return NULL;
        otlp_encode_request(&body, e->settings->resource, text_span(&batch));
        size_t rejected = 0;
        bool delivered = deliver(e, text_span(&body), &rejected);
        rejected = rejected < n ? rejected : n;
        metric_add(METRIC_SPANS, LABELS(delivered ? "exported" : "failed"), n - rejected);
        if (rejected > 0) {
            metric_add(METRIC_SPANS, LABELS("rejected"), rejected);
            problem_note("trace.spans_rejected");
        }
        if (rejected > 0 && !e->rejecting)
            log_event(LOG_WARN, "trace.spans_rejected", LOG_INT("count", rejected));
        e->rejecting = rejected > 0;
    }
}

static void exporter_free(struct otlp_exporter *e)
{
    http_client_close(e->http);
    queue_free(e->spans);
    free(e);
}

struct otlp_exporter *otlp_exporter_start(const struct otlp_settings *settings)
{
    struct otlp_exporter *e = memory_new(1, sizeof *e);
    e->settings = settings;
    e->spans = queue_new(settings->queue_size);
    atomic_init(&e->give_up_us, CLOCK_FOREVER);
    if (http_client_open(1, &e->http) == OUTCOME_OK &&
        thread_start(&e->thread, "traces", export_batches, e))
        return e;
    exporter_free(e);
    return NULL;
}

void otlp_exporter_add(struct otlp_exporter *e, struct text span)
{
    struct text *queued = memory_new(1, sizeof *queued);
    *queued = span;
    if (queue_room(e->spans) > 0 && queue_force_push(e->spans, queued))
        return;
    metric_add(METRIC_SPANS, LABELS("dropped"), 1);
    text_free(queued);
    free(queued);
}

void otlp_exporter_stop(struct otlp_exporter *e)
{
    atomic_store(&e->give_up_us, clock_deadline_us(SHUTDOWN_MS * CLOCK_MS));
    queue_close(e->spans);
    thread_join(e->thread);
    exporter_free(e);
}
