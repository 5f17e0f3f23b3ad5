#include "fence/calls/keyed_events.h"

#include "fence/fence_int.h"

/* For functions that return one row per item, in order. */
static enum outcome call_batch(struct fence *f, const struct db_call *call, const void *scalars,
                               const void *items, size_t n, struct arena *arena, void *ret_rows)
{
    const struct db_group group = {items, n};
    size_t row_n = 0;
    enum outcome o = fence_call(f, call, scalars, &group, arena, ret_rows, &row_n);
    return o == OUTCOME_OK && row_n != n ? OUTCOME_DB_BUG : o;
}

struct start_item {
    struct fence_signal_item signal;
    struct fence_submit_item start;
    bool is_input; /* which the database cannot tell from encrypted values */
};
#define RECORD(name) DB_ITEM_AS(#name, 0, struct start_item, signal.of.name)
#define SIGNAL(name) DB_ITEM_AS(#name, 0, struct start_item, signal.name)
#define START(name) DB_ITEM_AS(#name, 0, struct start_item, start.name)
static const struct db_param start_params[] = {
    RECORD(tenant),
    RECORD(task),
    RECORD(key),
    RECORD(own_key),
    RECORD(digest),
    RECORD(source),
    RECORD(by),
    SIGNAL(signal_id),
    SIGNAL(name),
    SIGNAL(payload),
    SIGNAL(signal_record),
    START(handler),
    START(run_id),
    START(input),
    START(input_digest),
    START(priority),
    START(not_before),
    START(deadline),
    START(max_attempts),
    START(labels),
    START(kafka_record),
    START(reply),
    START(traceparent),
    START(tracestate),
    START(concurrency_key),
    START(concurrency_limit),
    DB_ITEM(0, struct start_item, is_input),
    DB_SCALAR(struct fence_session, task_wait_ms),
};
#define STARTED(name) DB_COLUMN(struct fence_signal_result, name)
static const struct db_column start_columns[] = {
    STARTED(item),   STARTED(outcome), STARTED(first_outcome),
    STARTED(run_id), STARTED(woke),    STARTED(epoch),
};
static const struct db_call call_start = DB_CALL("signal_or_start", start_params, start_columns, 0);

enum outcome fence_signal_or_start(struct fence *f, const struct fence_start_item *items, size_t n,
                                   struct arena *arena, struct fence_signal_result **ret_results)
{
    struct start_item *sealed = arena_array(arena, n + 1, sizeof(*sealed));
    for (size_t i = 0; i < n; i++) {
        struct fence_signal_item signal = items[i].signal;
        signal.record.text = SPAN_NULL; /* it never waits for its task */
        sealed[i].signal = *sealed_signal(fence_seal(f), &signal, 1, arena);
        sealed[i].start = *sealed_submit(fence_seal(f), &items[i].start, 1, arena);
        sealed[i].is_input = span_eq(items[i].start.input.text, signal.payload.text);
    }
    const struct fence_session in = {.task_wait_ms = fence_task_wait_ms(f, n)};
    return call_batch(f, &call_start, &in, sealed, n, arena, (void *)ret_results);
}

struct event_item {
    struct fence_signal_item signal;
    struct span verdict;
};
#define EVENT(name, member) DB_ITEM_AS(name, 0, struct event_item, signal.member)
static const struct db_param store_params[] = {
    EVENT("tenant", of.tenant),
    EVENT("key", of.key),
    EVENT("own_key", of.own_key),
    EVENT("digest", of.digest),
    EVENT("source", of.source),
    EVENT("by", of.by),
    EVENT("signal_id", signal_id),
    EVENT("name", name),
    EVENT("event_key", of.task),
    EVENT("payload", payload),
    DB_ITEM(0, struct event_item, verdict),
    EVENT("keep_ms", keep_ms),
    EVENT("signal_record", signal_record),
};
#define STORED(name) DB_COLUMN(struct fence_stored_event, name)
static const struct db_column store_columns[] = {STORED(item), STORED(outcome),
                                                 STORED(first_outcome), STORED(followups)};
static const struct db_call call_store = DB_CALL("store_events", store_params, store_columns, 0);

enum outcome fence_store_events(struct fence *f, const struct message *const *messages, size_t n,
                                struct arena *arena, struct fence_stored_event **ret_results)
{
    struct event_item *items = arena_array(arena, n + 1, sizeof(*items));
    for (size_t i = 0; i < n; i++) {
        /* Encrypted as the signal that it becomes, so that the database can copy it to any run. */
        struct fence_signal_item signal = fence_signal_item_of(messages[i]);
        signal.record.text = SPAN_NULL;
        items[i] = (struct event_item){*sealed_signal(fence_seal(f), &signal, 1, arena),
                                       messages[i]->verdict};
    }
    return call_batch(f, &call_store, NULL, items, n, arena, (void *)ret_results);
}

struct expire_in {
    int32_t limit;
};
static const struct db_param expire_params[] = {DB_SCALAR(struct expire_in, limit)};
static const struct db_column expire_columns[] = {
    DB_COLUMN(struct fence_expired_events, expired),
    DB_COLUMN(struct fence_expired_events, unclaimed),
};
static const struct db_call call_expire =
    DB_CALL("expire_events", expire_params, expire_columns, 0);

enum outcome fence_expire_events(struct fence *f, int32_t limit, struct arena *arena,
                                 struct fence_expired_events *ret)
{
    const struct expire_in in = {limit};
    struct fence_expired_events *row = NULL;
    size_t n = 0;
    enum outcome o = fence_call(f, &call_expire, &in, NULL, arena, (void *)&row, &n);
    *ret = o == OUTCOME_OK && n == 1 ? *row : (struct fence_expired_events){0};
    return o;
}

static const struct db_param query_params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column query_columns[] = {DB_COLUMN(struct document_row, document)};
const struct db_call query_events = DB_CALL("admin_events", query_params, query_columns, DB_READ);
