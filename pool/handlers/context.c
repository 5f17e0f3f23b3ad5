/* context: what a handler is told about its step. */
#include "base/clock.h"
#include "pool/handlers/exec_int.h"
#include "pool/handlers/signals_int.h"
#include "pool/ingest/replay_int.h"
#include "pool/run/wide_wait_int.h"
#include "pool/run/saved_progress_int.h"
#include "schemas/codec/json_large.h"
#include "schemas/codec/rfc3339.h"
#include "schemas/messages/entity.h"

static void put_json(struct json_builder *b, struct json_node *o, const char *key, struct span json,
                     const char *absent)
{
    json_put_node(b, o, key, json_new_raw_borrowed(b, span_is_null(json) ? span_of(absent) : json));
}

static void put_run(struct json_builder *b, struct json_node *o, const char *key, struct uuid run)
{
    char text[UUID_TEXT_SIZE];
    json_put_text(b, o, key, span_of(uuid_format(run, text)));
}

static void put_times(struct json_builder *b, struct json_node *o, const struct session *s)
{
    const struct pool *p = s->pool;
    char text[RFC3339_SIZE];
    /* by the database's clock, as last seen */
    int64_t now_us = p != NULL ? pool_database_now_us(p) : clock_wall_us();
    now_us = now_us < s->as_of_us ? s->as_of_us : now_us;
    rfc3339_format(s->as_of_us, text);
    json_put_text(b, o, "as_of", span_of(text));
    rfc3339_format(now_us, text);
    json_put_text(b, o, "now", span_of(text));
    if (s->deadline.is_null)
        return;
    rfc3339_format(s->deadline.us, text);
    json_put_text(b, o, "deadline", span_of(text));
    json_put_integer(b, o, "time_left_ms", (s->deadline.us - now_us) / CLOCK_MS);
}

static struct json_node *describe(const struct session *s, struct json_builder *b,
                                  struct arena *arena)
{
    struct json_node *c = json_new_object(b);
    json_put_text(b, c, "tenant_id", s->tenant);
    json_put_text(b, c, "task_id", s->task);
    json_put_text(b, c, "handler", s->handler);
    put_run(b, c, "run_id", s->run_id);
    put_run(b, c, "first_run_id", s->first_run_id);
    if (!s->prev_run_id.is_null)
        put_run(b, c, "prev_run_id", s->prev_run_id.v);
    const struct pool *p = s->pool;
    if (p != NULL && s->config != NULL && s->config->kind == HANDLER_WORKER)
        json_put_text(b, c, "seed", replay_seed(p->replay, s->run_id, arena));
    json_put_integer(b, c, "epoch", s->epoch);
    json_put_integer(b, c, "revision", s->revision);
    json_put_integer(b, c, "attempt", s->attempt);
    json_put_integer(b, c, "failures", s->failures);
    json_put_integer(b, c, "max_attempts", s->max_attempts);
    json_put_bool(b, c, "takeover", s->takeover);
    if (!s->live.changes_only && !s->live.has_input)
        put_json(b, c, "input", s->input, "{}");
    if (!s->live.changes_only && !span_is_null(s->kafka_record))
        json_put_raw(b, c, "record", s->kafka_record);
    if (!s->live.changes_only && !span_is_null(s->entity_state))
        json_put_raw(b, c, "entity", entity_context(s->entity_state, arena));
    if (s->config == NULL || s->config->kind != HANDLER_WORKER)
        put_json(b, c, "labels", s->labels, "{}");
    if (s->config != NULL && s->config->time_skipping)
        json_put_bool(b, c, "time_skipping", true);
    put_json(b, c, "checkpoint", s->checkpoint, "{}");
    const struct json_value *progress = saved_progress_read(s, arena);
    if (progress != NULL)
        json_put_copy(b, c, "progress", progress);
    put_json(b, c, "operations", s->operations, "[]");
    put_json(b, c, "signals", s->signals, "[]");
    put_json(b, c, "earlier", s->live.changes_only ? SPAN_NULL : s->earlier, "[]");
    if (!span_is_null(s->journal))
        json_put_node(b, c, "journal", json_new_raw_borrowed(b, s->journal));
    if (session_since_epoch(s) != 0)
        json_put_integer(b, c, "since_epoch", session_since_epoch(s));
    /* This step will consume the signal, so it must not be told of a timeout: the signal may have
     * arrived just after one, or the timer may be the back-off of a failed attempt. */
    if (!span_is_null(signals_awaited(s, arena)))
        json_put_text(b, c, "woke_reason", SPAN_LIT("signal"));
    else if (!span_is_null(s->woke_reason))
        json_put_text(b, c, "woke_reason", s->woke_reason);
    put_times(b, c, s);
    if (!span_is_null(s->traceparent))
        json_put_text(b, c, "traceparent", s->traceparent);
    if (!span_is_null(s->tracestate))
        json_put_text(b, c, "tracestate", s->tracestate);
    if (s->config != NULL && s->config->kind == HANDLER_WORKER && !s->live.changes_only)
        json_put_bool(b, c, "can_fail_link", true);
    if (s->config != NULL && s->config->kind == HANDLER_WORKER && s->live.seen.number >= 0)
        json_put_integer(b, c, "wide_wait", WIDE_WAIT_OPERATIONS);
    return c;
}

struct span context_text(const struct session *s, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    return json_build(b, describe(s, b, arena));
}

void context_write(const struct session *s, struct text *t)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *line = json_new_object(b);
    json_put_node(b, line, "context", describe(s, b, arena));
    /* A worker that reads this late would otherwise take "now" for the present. */
    if (s->config != NULL && s->config->kind == HANDLER_WORKER) {
        if (!s->config->worker_is_remote)
            json_put_integer(b, line, "sent_ms", clock_wall_us() / CLOCK_MS);
        json_put_integer(b, line, "timeout_ms", s->config->timeout_ms);
    }
    json_build_into(line, t);
    text_add_char(t, '\n');
}
