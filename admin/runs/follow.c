// Merges a run's stream in Redis with its state and status in PostgreSQL.
#include "admin/runs/live_int.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "fence/streams/reader.h"
#include "schemas/protect/mask.h"

#define POLL_US CLOCK_SECOND
#define FASTEST_POLL_US (25 * CLOCK_MS)
// How long after a commit its chunks may still be on their way to Redis.
#define GRACE_US (2 * CLOCK_SECOND)
// How long after the end of a run its pod may still be stopping a step.
#define CLOSE_GRACE_US (5 * CLOCK_SECOND)
enum { LAST_READ_MS = 50 };

struct admin_follower {
    const struct config *cfg;
    void (*on_event)(void *opaque, const char *position, const char *type, struct span data);
    void *opaque;
    struct stream_position position;
    struct stream_reader *reader;
    char *handler, *ending; // `ending` is the final status, or NULL
    struct uuid next;       // the run that continues this one, or nil
    int64_t link;           // counts the task's continuations from 1
    bool logs;
    struct text state, event;
    struct arena *scratch;
    int64_t revision;
    int64_t polled_us, poll_us;
    // By `expected_us`, the reader should have seen this many streaming steps finish.
    int64_t committed, expected, expected_us;
    int64_t unfinished; // the checkpoint's "$unfinished"
    // By `closing_us`, the reader should have seen the close of this epoch. 0: none is expected.
    int64_t closing, closing_us;
};

static void emit(struct admin_follower *f, const char *type)
{
    char position[STREAM_POSITION_SIZE];
    f->on_event(f->opaque, stream_position_format(&f->position, position), type,
                text_span(&f->event));
    text_reset(&f->event);
}

static void on_stream_event(void *opaque, const struct stream_event *e)
{
    struct admin_follower *f = opaque;
    struct text *t = &f->event;
    if (strcmp(e->type, "log") == 0) {
        text_add_span(t, e->data);
    } else if (strcmp(e->type, "gap") == 0) {
        text_addf(t, "{\"of\":\"%s\",\"detail\":\"", e->of_logs ? "logs" : "chunks");
        text_add_json(t, e->data);
        text_add_str(t, "\"}");
    } else {
        text_add_str(t, "{\"step\":\"");
        text_add_json(t, e->step);
        if (f->link > 1) // a reset must not discard the chunks of an earlier link's step
            text_addf(t, "@%" PRId64, f->link);
        text_add_char(t, '"');
        if (strcmp(e->type, "chunk") == 0) {
            arena_reset(f->scratch);
            text_addf(t, ",\"index\":%" PRId64 ",\"data\":", e->index);
            text_add_span(t, mask_live_value(f->cfg, span_of(f->handler), e->data, f->scratch));
        }
        text_add_char(t, '}');
    }
    emit(f, e->type);
}

static void apply(struct admin_follower *f, struct admin *a, const struct json_value *live)
{
    const struct json_value *checkpoint = json_get(live, "checkpoint");
    struct span status = value_text(live, "status"), state = admin_live_state(a, live);
    f->revision = (int64_t)json_number(json_get(live, "revision"));
    f->link = (int64_t)json_number(json_get(live, "link"));
    if (!uuid_parse(value_text(live, "continued_as"), &f->next))
        f->next = (struct uuid){0};
    if (checkpoint != NULL && !json_integer(json_get(checkpoint, "$streamed"), &f->committed))
        f->committed = 0;
    if (checkpoint != NULL && !json_integer(json_get(checkpoint, "$unfinished"), &f->unfinished))
        f->unfinished = 0;
    int64_t idle_us = (int64_t)json_number(json_get(live, "idle_ms")) * CLOCK_MS;
    idle_us = idle_us > 0 ? idle_us : 0;
    if (!span_eq_text(status, "pending") && !span_eq_text(status, "running")) {
        int64_t epoch = (int64_t)json_number(json_get(live, "epoch"));
        bool interrupted = json_bool(json_get(live, "interrupted")) && f->cfg->redis.url[0] != '\0';
        f->ending = memory_copy_text(status.p);
        f->closing = interrupted || f->unfinished == epoch ? epoch : 0;
        f->closing_us = clock_deadline_us(CLOSE_GRACE_US - idle_us);
    }
    if (f->expected <= f->position.finished || f->ending != NULL) {
        f->expected = f->committed;
        f->expected_us = clock_deadline_us(GRACE_US - idle_us);
    }
    if (!span_is_null(state) && !span_eq(state, text_span(&f->state))) {
        text_reset(&f->state);
        text_add_span(&f->state, state);
        text_addf(&f->event, "{\"state\":%.*s}", SPAN_ARG(state));
        emit(f, "state");
    }
}

static void schedule_poll(struct admin_follower *f)
{
    f->polled_us = clock_mono_us();
    f->poll_us = f->polled_us + POLL_US;
}

// Finds the run. A position names its own, which need not be the task's latest any more.
static struct admin_reply locate(struct admin *a, const struct admin_follow_options *o,
                                 struct stream_position *ret)
{
    char text[UUID_TEXT_SIZE];
    if (!span_is_null(o->after) && !stream_position_parse(o->after, ret))
        return admin_fail(a, OUTCOME_INVALID, NULL, "the position is not the ID of a stream event");
    struct admin_reply live = admin_live(a, o->tenant, o->task, o->run, -1);
    if (live.error != NULL)
        return live;
    struct uuid found;
    CHECK(uuid_parse(value_text(live.value, "run"), &found));
    if (span_is_null(o->after))
        ret->run_id = found;
    if (uuid_eq(found, ret->run_id))
        return live;
    struct admin_reply named =
        admin_live(a, SPAN_NULL, SPAN_NULL, span_of(uuid_format(ret->run_id, text)), -1);
    if (named.error != NULL && outcome_class(named.outcome) != CLASS_REFUSED)
        return named;
    if (named.error == NULL && // another link of the same submission
        span_eq(value_text(named.value, "origin_run_id"),
                value_text(live.value, "origin_run_id")) &&
        json_number(json_get(named.value, "link")) > json_number(json_get(live.value, "link")))
        return named;
    if (!span_is_null(o->run) || !span_eq(value_text(named.value, "task_id"), o->task) ||
        !span_eq(value_text(named.value, "tenant_id"), value_text(live.value, "tenant_id")))
        return admin_fail(a, OUTCOME_INVALID, NULL, "the position belongs to another stream");
    return named;
}

// Redis may still have the chunks of an erased run.
static struct admin_reply unless_erased(struct admin *a, struct admin_reply live)
{
    return json_bool(json_get(live.value, "erased"))
               ? admin_fail(a, OUTCOME_NOT_ALLOWED, NULL, "the run's payloads were erased")
               : live;
}

struct admin_follower *admin_follow_open(struct admin *a, const struct config *cfg,
                                         const struct admin_follow_options *options)
{
    struct stream_position position = {0};
    struct admin_reply live = unless_erased(a, locate(a, options, &position));
    if (live.error != NULL)
        return NULL;
    struct admin_follower *f = memory_new(1, sizeof *f);
    *f = (struct admin_follower){.cfg = cfg,
                                 .on_event = options->on_event,
                                 .opaque = options->opaque,
                                 .position = position,
                                 .logs = options->logs,
                                 .handler = memory_copy_text(value_text(live.value, "handler").p),
                                 .scratch = arena_new()};
    f->reader = stream_reader_new(cfg, &f->position, options->logs, on_stream_event, f);
    schedule_poll(f);
    if (!admin_follow_has_ended(f))
        apply(f, a, live.value);
    return f;
}

void admin_follow_close(struct admin_follower *f)
{
    if (f == NULL)
        return;
    stream_reader_free(f->reader);
    text_free(&f->state);
    text_free(&f->event);
    arena_free(f->scratch);
    free(f->handler);
    free(f->ending);
    free(f);
}

bool admin_follow_needs_poll(const struct admin_follower *f)
{
    // Also after the end of the run, which may be erased while a slow reader catches up.
    return clock_mono_us() >= f->poll_us;
}

bool admin_follow_poll(struct admin_follower *f, struct admin *a)
{
    char run[UUID_TEXT_SIZE];
    struct admin_reply live = admin_live(
        a, SPAN_NULL, SPAN_NULL, span_of(uuid_format(f->position.run_id, run)), f->revision);
    live = unless_erased(a, live);
    schedule_poll(f);
    if (live.error == NULL && f->ending == NULL)
        apply(f, a, live.value);
    return live.error == NULL || outcome_class(live.outcome) == CLASS_RETRY ||
           outcome_class(live.outcome) == CLASS_UNKNOWN;
}

// Whether the run has ended and its stream lacks the pod's confirmation that it is complete.
static bool lacks_close(const struct admin_follower *f)
{
    const struct stream_position *p = &f->position;
    return f->ending != NULL &&
           (p->phase == STREAM_BUSY ||
            (f->closing > 0 && (p->phase != STREAM_CLOSED || p->epoch < f->closing)));
}

static void report_loss(struct admin_follower *f, bool available)
{
    struct stream_position *p = &f->position;
    bool wrote_chunks =
        p->finished < f->expected || p->phase == STREAM_BUSY || f->unfinished == f->closing;
    p->finished = p->finished > f->expected ? p->finished : f->expected;
    if (f->ending != NULL) { // a reader that resumes here is not told again
        p->phase = STREAM_CLOSED;
        p->epoch = p->epoch > f->closing ? p->epoch : f->closing;
    }
    const char *why =
        !wrote_chunks
            ? "the run was stopped, and Redis has no record of whether its last step wrote chunks"
        : available                    ? "chunks are no longer in Redis, or never reached it"
        : f->cfg->redis.url[0] == '\0' ? "streams need redis.url, which is not set"
                                       : "Redis is unavailable";
    text_addf(&f->event, "{\"of\":\"chunks\",\"detail\":\"%s\"%s}", why,
              wrote_chunks ? "" : ",\"uncertain\":true");
    emit(f, "gap");
}

// Moves to the start of the next link. The poll that this makes due reads its status.
static void follow_next(struct admin_follower *f)
{
    stream_reader_free(f->reader);
    f->position = (struct stream_position){.run_id = f->next};
    f->reader = stream_reader_new(f->cfg, &f->position, f->logs, on_stream_event, f);
    free(f->ending);
    f->ending = NULL;
    f->next = (struct uuid){0};
    f->link++;
    f->revision = -1;
    f->committed = f->expected = f->unfinished = f->closing = f->poll_us = 0;
}

// The reader has seen all that Redis has, or all that it will get to see.
static void settle(struct admin_follower *f, bool available)
{
    bool lacks_steps = f->position.finished < f->expected;
    if (lacks_steps || lacks_close(f)) {
        if (clock_mono_us() < (lacks_steps ? f->expected_us : f->closing_us))
            return;
        report_loss(f, available);
    }
    if (f->ending == NULL)
        return;
    if (!uuid_is_nil(f->next)) {
        follow_next(f);
        return;
    }
    char run[UUID_TEXT_SIZE];
    f->position.phase = STREAM_ENDED;
    text_addf(&f->event, "{\"run_id\":\"%s\",\"status\":\"%s\"}",
              uuid_format(f->position.run_id, run), f->ending);
    emit(f, "end");
}

void admin_follow_read(struct admin_follower *f)
{
    int wait_ms = f->ending != NULL ? LAST_READ_MS : clock_poll_ms(f->poll_us);
    switch (stream_read(f->reader, wait_ms > 0 ? wait_ms : 1)) {
    case STREAM_MORE:
        break;
    case STREAM_COMMITTED:
        f->poll_us = f->polled_us + FASTEST_POLL_US;
        break;
    case STREAM_CAUGHT_UP:
        settle(f, true);
        break;
    case STREAM_UNAVAILABLE: // while the run goes on, Redis may come back with the chunks
        if (f->ending != NULL || f->cfg->redis.url[0] == '\0')
            settle(f, false);
        break;
    }
}

bool admin_follow_has_ended(const struct admin_follower *f)
{
    return f->position.phase == STREAM_ENDED;
}
