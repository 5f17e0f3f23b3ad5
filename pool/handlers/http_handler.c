/* The handler kind `http`: POST the step context, read a decision. One thread per handler drives
 * all of its requests, and starts with the first. */
#include <stdlib.h>
#include <sys/resource.h>

#include "base/log.h"
#include "base/memory.h"
#include "base/transit.h"
#include "net/http_client.h"
#include "net/spool.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/failure_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/runner_int.h"
#include "schemas/protect/webhook.h"

/* An unreachable service has no slots for PAUSE_US, and one slot until PROBE_US has passed. */
#define PAUSE_US CLOCK_SECOND
#define PROBE_US (3 * CLOCK_SECOND)
#define SPOOLED_POLL_US (5 * CLOCK_MS)
enum { CONNECT_TIMEOUT_MS = 10000 };

struct http_handler {
    struct pool *pool;
    const struct config_handler *config;
    struct http_client *client;
    struct queue *sessions;
    struct queue *spooled; /* calls whose large decision waits until earlier ones are stored */
    _Atomic int64_t unreachable_us; /* monotonic time of the last failed connection; 0: reachable */
    struct lock lock;               /* for starting the thread */
    pthread_t thread;
    bool thread_runs;
};

struct call {
    struct http_handler *handler;
    struct session *session;
    struct text body;
    struct spool decision;
};

static size_t http_slots(const struct pool *p, const struct config_handler *config)
{
    int64_t since_us = atomic_load(&p->http_handlers[config - p->cfg->handlers].unreachable_us);
    int64_t elapsed_us = clock_mono_us() - since_us;
    if (since_us == 0 || elapsed_us >= PROBE_US)
        return (size_t)config->max_in_flight;
    return elapsed_us < PAUSE_US ? 0 : 1;
}

static void read_response(struct call *call, const struct http_answer *answer, struct arena *arena)
{
    struct session *s = call->session;
    struct failure failure = {
        .reason = "output_refused",
        .code_name = answer->status != 0 ? "status" : NULL,
        .code = answer->status,
        .response = answer->body,
    };
    const struct json_value *body = NULL;
    struct json_error error;
    int64_t wait_ms = 0;
    if (answer->fault == HTTP_FAULT_TOO_LARGE) {
        failure.detail = SPAN_LIT("the response exceeds 20 MiB, or its headers are too large");
    } else if (answer->fault != HTTP_FAULT_NONE) {
        bool timeout = answer->fault == HTTP_FAULT_TIMEOUT;
        failure.reason = timeout ? "timeout" : "connection_lost";
        failure.detail = span_of(timeout ? "no response within the handler's timeout_ms"
                                         : "the connection ended without a complete response");
    } else if (answer->status / 100 != 2) {
        failure.reason = "http_status";
        failure.detail = span_of(arena_printf(arena, "the service returned %d", answer->status));
        wait_ms = http_retry_after_ms(answer);
    } else if (answer->body.n > 0 && !json_parse(answer->body, NULL, arena, &body, &error)) {
        failure.detail = error.detail;
    } else if (json_get(body, "decision") == NULL) {
        failure.detail = SPAN_LIT("the response must be a decision: {\"decision\":\"succeed\"}");
    } else if (answer->body.n >= VALUE_LARGE_BYTES) {
        spool_add(&call->decision, answer->body);
        return;
    } else {
        runner_set_decision(s, answer->body);
        return;
    }
    failure_set(s, &failure);
    if (wait_ms > 0) {
        const char *retry =
            arena_printf(arena, "{\"decision\":\"fail\",\"retry_after_ms\":%lld,\"failure\":%.*s}",
                         (long long)wait_ms, SPAN_ARG(s->answer));
        runner_set_decision(s, span_of(retry));
    }
}

static void on_response(void *opaque, const struct http_answer *answer)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct call *call = opaque;
    struct http_handler *h = call->handler;
    bool stopped = answer->fault == HTTP_FAULT_CANCELLED || answer->fault == HTTP_FAULT_DEADLINE;
    if (!stopped && answer->may_have_been_sent) {
        atomic_store(&h->unreachable_us, 0);
        read_response(call, answer, arena);
    } else if (!stopped) {
        /* libcurl's text for a failed connection has a duration, which defeats log deduplication.
         */
        const char *cause =
            answer->fault == HTTP_FAULT_TLS ? answer->detail : http_fault_word(answer->fault);
        const char *why =
            arena_printf(arena, "cannot reach handler.%s.url (%s)", h->config->name, cause);
        atomic_store(&h->unreachable_us, clock_mono_us());
        runner_set_unavailable(call->session, PAUSE_US, span_of(why));
    }
    text_free(&call->body);
    if (call->decision.n > 0) {
        CHECK(queue_force_push(h->spooled, call));
        return;
    }
    step_push(h->pool, call->session);
    free(call);
}

static void pass_spooled(struct http_handler *h, bool all)
{
    while (queue_len(h->spooled) > 0 && (all || !transit_is_full())) {
        struct call *call = queue_pop(h->spooled, 0);
        transit_set(&call->session->live.transit, call->decision.n);
        runner_set_decision(call->session, spool_load(&call->decision));
        spool_free(&call->decision);
        step_push(h->pool, call->session);
        free(call);
    }
}

static void post(struct http_handler *h, struct session *s)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct call *call = memory_new(1, sizeof(*call));
    *call = (struct call){.handler = h, .session = s};
    context_write(s, &call->body);
    struct span body = text_span(&call->body);
    char id[UUID_TEXT_SIZE];
    (void)uuid_format(uuid_v4(), id);
    const char *now = arena_printf(arena, "%lld", (long long)(clock_wall_us() / CLOCK_SECOND));
    const char *traceparent = arena_dup_text(arena, s->traceparent);
    /* A malformed trace header must not make the request unsendable. */
    bool traced =
        s->traceparent.n > 0 && strspn(traceparent, "0123456789abcdef-") == s->traceparent.n;
    const struct http_header headers[] = {
        {"Content-Type", "application/json"},
        {"webhook-id", id},
        {"webhook-timestamp", now},
        {"webhook-signature", webhook_signature(h->config->secret, id, now, body, arena)},
        {"traceparent", traceparent},
    };
    const struct http_request request = {
        .method = "POST",
        .url = h->config->url,
        .headers = headers,
        .headers_n = COUNT_OF(headers) - (traced ? 0 : 1),
        .body = body,
        .connect_timeout_ms = CONNECT_TIMEOUT_MS,
        .timeout_ms = h->config->timeout_ms,
        .send_before_us = atomic_load(&s->valid_until_us),
        .late_after_us = CLOCK_FOREVER,
        .max_response_bytes = DECISION_MAX_BYTES,
        .ca_file = h->config->ca_file,
        .allow_private = h->config->allow_private,
    };
    if (http_client_start(h->client, &request, on_response, call) != OUTCOME_OK)
        on_response(call, &(struct http_answer){.fault = HTTP_FAULT_OTHER});
}

static bool must_stop(void *opaque)
{
    return runner_must_stop(((struct call *)opaque)->session);
}

static void *serve(void *argument)
{
    struct http_handler *h = argument;
    int64_t check_us = 0;
    size_t slots = http_slots(h->pool, h->config);
    while (!queue_is_closed(h->sessions)) {
        for (struct session *s; (s = queue_pop(h->sessions, 0)) != NULL;) {
            if (runner_may_start(s))
                post(h, s);
            else
                step_push(h->pool, s);
        }
        http_client_poll(h->client, queue_len(h->spooled) > 0 ? SPOOLED_POLL_US : STOP_POLL_US);
        pass_spooled(h, false);
        if (clock_mono_us() >= check_us) {
            http_client_cancel_if(h->client, must_stop);
            check_us = clock_deadline_us(STOP_POLL_US);
        }
        size_t before = slots;
        slots = http_slots(h->pool, h->config);
        if (slots > before)
            hints_nudge(h->pool->hints);
    }
    return NULL;
}

/* Each request needs a socket, and the usual soft limit is 1,024 descriptors. */
static void reserve_descriptors(rlim_t count)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) != 0)
        return;
    rlim_t spare = files.rlim_max - files.rlim_cur;
    files.rlim_cur += count < spare ? count : spare;
    (void)setrlimit(RLIMIT_NOFILE, &files);
}

static enum outcome http_open(struct pool *p)
{
    p->http_handlers = memory_new(p->cfg->n_handlers, sizeof(*p->http_handlers));
    for (size_t i = 0; i < p->cfg->n_handlers && p->cfg->pool.enabled; i++) {
        struct http_handler *h = &p->http_handlers[i];
        h->pool = p;
        h->config = &p->cfg->handlers[i];
        if (h->config->kind != HANDLER_HTTP)
            continue;
        size_t limit = (size_t)h->config->max_in_flight;
        reserve_descriptors(limit);
        h->sessions = queue_new(limit);
        h->spooled = queue_new(limit);
        lock_init(&h->lock);
        if (http_client_open(limit, &h->client) != OUTCOME_OK) {
            log_event(LOG_ERROR, "handler.cannot_start", LOG_TEXT("handler", h->config->name),
                      LOG_TEXT("detail", "out of threads or file descriptors"));
            return OUTCOME_INVALID;
        }
    }
    return OUTCOME_OK;
}

static bool ensure_thread(struct http_handler *h)
{
    LOCK_SCOPE(&h->lock);
    h->thread_runs = h->thread_runs || thread_start(&h->thread, "http-handler", serve, h);
    return h->thread_runs;
}

static void http_start(struct pool *p, struct session *s)
{
    struct http_handler *h = &p->http_handlers[s->config - p->cfg->handlers];
    if (!ensure_thread(h)) {
        runner_refuse(s);
        return;
    }
    CHECK(queue_force_push(h->sessions, s));
    http_client_wake(h->client);
}

static void http_close(struct pool *p)
{
    for (size_t i = 0; p->http_handlers != NULL && i < p->cfg->n_handlers; i++) {
        struct http_handler *h = &p->http_handlers[i];
        if (h->sessions == NULL)
            continue;
        queue_close(h->sessions);
        if (h->thread_runs) {
            http_client_wake(h->client);
            thread_join(h->thread);
        }
        http_client_close(h->client);
        pass_spooled(h, true);
        queue_free(h->spooled);
        queue_free(h->sessions);
        lock_destroy(&h->lock);
    }
    free(p->http_handlers);
}

const struct handler_kind http_handler_kind = {
    .open = http_open,
    .slots = http_slots,
    .start = http_start,
    .close = http_close,
};
