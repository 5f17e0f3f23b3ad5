// A run's stream as server-sent events.
#include "console/api/api_int.h"

#include <poll.h>
#include <stdlib.h>

#include "admin/live.h"
#include "base/clock.h"
#include "base/memory.h"

#define KEEP_ALIVE_US (3 * CLOCK_SECOND)
#define TASK_WAIT_US (5 * CLOCK_SECOND) // its submission may still be in Kafka
enum { FIRST_RETRY_MS = 10, LAST_RETRY_MS = 200, PROXY_BUFFER_BYTES = 4096 };
#define PADDING_INTERVAL_US (CLOCK_SECOND / 4)

struct subscriber {
    struct api_readers *readers;
    unsigned generation;
    struct admin_follower *follower;
    struct text pending;
    int64_t keep_alive_us;
    bool pads, needs_padding;
    int64_t next_padding_us;
};

static void on_event(void *opaque, const char *position, const char *type, struct span data)
{
    struct subscriber *s = opaque;
    text_addf(&s->pending, "id: %s\nevent: %s\ndata: %.*s\n\n", position, type, SPAN_ARG(data));
}

static bool poll_database(const struct subscriber *s)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct admin *admin =
        api_sessions_acquire(s->readers->sessions, &(struct api_call){.arena = arena});
    if (admin == NULL)
        return true;
    bool goes_on = admin_follow_poll(s->follower, admin);
    api_sessions_release(s->readers->sessions, admin);
    return goes_on;
}

// The nearest nginx removes X-Accel-Buffering, so a second one forwards only full buffers.
static bool may_be_buffered(const struct http_server_request *request)
{
    const char *hops = http_server_header(request, "X-Forwarded-For");
    return http_server_is_http10(request) || (hops != NULL && strchr(hops, ',') != NULL);
}

// Fills a proxy's buffer with a comment: when the stream pauses, and at intervals while it flows.
static void add_padding(struct subscriber *s)
{
    s->needs_padding |= s->pads && s->pending.n > 0;
    if (!s->needs_padding || (s->pending.n > 0 && clock_mono_us() < s->next_padding_us))
        return;
    text_addf(&s->pending, ":%*s\n\n", PROXY_BUFFER_BYTES, "");
    s->needs_padding = false;
    s->next_padding_us = clock_deadline_us(PADDING_INTERVAL_US);
}

static bool next_part(void *opaque, struct text *ret)
{
    struct subscriber *s = opaque;
    // After a reload the client reconnects, which checks its token again.
    bool goes_on = !atomic_load(&s->readers->stopping) &&
                   atomic_load(&s->readers->generation) == s->generation;
    if (goes_on && s->pending.n == 0 && admin_follow_needs_poll(s->follower))
        goes_on = poll_database(s);
    if (goes_on && s->pending.n == 0)
        admin_follow_read(s->follower);
    if (s->pending.n == 0 && clock_mono_us() >= s->keep_alive_us)
        text_add_str(&s->pending, ":\n\n");
    add_padding(s);
    if (s->pending.n > 0)
        s->keep_alive_us = clock_deadline_us(KEEP_ALIVE_US);
    text_add_span(ret, text_span(&s->pending));
    text_reset(&s->pending);
    return goes_on && !admin_follow_has_ended(s->follower);
}

static void close_subscriber(void *opaque)
{
    struct subscriber *s = opaque;
    admin_follow_close(s->follower);
    text_free(&s->pending);
    atomic_fetch_sub(&s->readers->open, 1);
    free(s);
}

// Sets s->follower, or returns why not.
static struct admin_reply follow(struct api_call *call, struct subscriber *s)
{
    struct span last_seen = span_of(http_server_header(call->request, "Last-Event-ID"));
    const struct admin_follow_options options = {
        .tenant = value_text(call->params, "tenant"),
        .task = value_text(call->params, "task_id"),
        .run = value_text(call->params, "run_id"),
        .after = last_seen.n > 0 ? last_seen : value_text(call->params, "after"),
        .logs = json_bool(json_get(call->params, "logs")),
        .on_event = on_event,
        .opaque = s};
    int64_t deadline_us = clock_deadline_us(span_is_null(options.run) ? TASK_WAIT_US : 0);
    for (int32_t tries = 0;; tries++) {
        struct admin *admin = api_sessions_acquire(s->readers->sessions, call);
        if (admin == NULL)
            return (struct admin_reply){.outcome = OUTCOME_BUSY,
                                        .error = "all database sessions are busy; retry"};
        s->follower = admin_follow_open(admin, s->readers->cfg, &options);
        struct admin_reply failure = admin->failure;
        api_sessions_release(s->readers->sessions, admin);
        if (s->follower != NULL || failure.outcome != OUTCOME_MISSING ||
            clock_mono_us() >= deadline_us || atomic_load(&s->readers->stopping))
            return failure;
        poll(NULL, 0, (int)clock_backoff_ms(tries, FIRST_RETRY_MS, LAST_RETRY_MS));
    }
}

void api_stream(struct api_call *call, struct api_readers *readers)
{
    struct subscriber *s = memory_new(1, sizeof *s);
    *s = (struct subscriber){.readers = readers, .generation = call->generation};
    s->pads = may_be_buffered(call->request);
    text_add_str(&s->pending, "retry: 1000\n\n"); // also makes proxies pass on the headers
    call->then = NULL;
    struct admin_reply failure = {
        .outcome = OUTCOME_BUSY, .error = "too many open streams; retry, or raise api.max_readers"};
    if (atomic_fetch_add(&readers->open, 1) < readers->cfg->api.max_readers)
        failure = follow(call, s);
    if (s->follower != NULL && !admin_follow_has_ended(s->follower)) {
        call->answer->content_type = "text/event-stream";
        call->answer->feed = (struct http_server_feed){next_part, close_subscriber, s};
        return;
    }
    if (s->follower != NULL)
        call->answer->status = 204; // stops an EventSource from reconnecting
    else
        api_respond(call, failure);
    close_subscriber(s);
}
