/* submit: makes records durable. One statement a verb carries what was polled; records of one task
 * go one after the other, in the order of their partition. PostgreSQL away: the same again until it
 * is back, partitions paused. What the schema itself does not let pass is set aside, and what comes
 * after it of its task waits. */
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/gather.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/startup.h"
#include "base/stop_point.h"
#include "broker/receipt.h"
#include "fence/calls/builds.h"
#include "fence/calls/kept_signals.h"
#include "fence/calls/keyed_events.h"
#include "pool/ingest/lease_int.h"
#include "pool/ingest/peers_int.h"
#include "pool/ingest/record_int.h"
#include "pool/ingest/replay_int.h"
#include "pool/ingest/tenants_int.h"
#include "pool/ingest/upload_int.h"
#include "pool/pool_int.h"
#include "pool/run/followups_int.h"
#include "pool/spans_int.h"
#include "schemas/messages/selector.h"

enum { BUG_TRIES = 7 }; /* of one record within some 1.3 s, before it is taken for the fault */

struct submit {
    struct pool *pool;
    struct fence *fence;
    struct arena *round; /* of the records picked */
    struct arena *call;  /* of the statement under way */
    struct task_record **pending;
    size_t pending_n, pending_room;
    size_t again; /* the first so many of them were set aside, and are tried by themselves */
    size_t held;  /* the first so many of them wait for what is set aside */
    size_t put_back; /* the first so many of them were taken out of this round again */
    size_t max;   /* of the others and what is set aside */
    struct aside aside;
    struct batch_lease lease;   /* of the round */
    struct fence_limits limits; /* of a round, and so of a statement */
    enum outcome told;          /* why it waits, as logged; OK: it does not */
    int64_t order_warning_us;   /* no record.order_not_kept before this time */
    uint64_t connection;        /* the fence_generation() on which intake_state() was read */
    bool has_receipt;           /* of the statement under way */
    bool only_created;          /* it has created a run for each of its records */
    bool given_up; /* the pod ends, and a record was left for another: no later one overtakes it */
};

/* One verb's part of a round. */
struct verb {
    /* Offers the records in one statement; on OK settles each. */
    enum outcome (*offer)(struct submit *s, struct task_record **records, size_t n);
};

/* ---- the database away ---- */

/* False: the pod ends and does not wait any longer. */
static bool wait_for_database(struct submit *s, enum outcome o)
{
    struct pool *p = s->pool;
    if (o == OUTCOME_DB_RETRY && !fence_is_connected(s->fence) &&
        fence_connect(s->fence, 0) == OUTCOME_OK)
        return true; /* only its session had to begin anew */
    atomic_store(&p->submit_away, true);
    if (s->told != o)
        log_event(LOG_WARN, "submit.waits_for_database", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(s->fence)));
    s->told = o;
    while (!atomic_load(&p->hurry))
        if (fence_again(s->fence, CLOCK_SECOND) == OUTCOME_OK)
            return true;
    s->given_up = true;
    return false;
}

static void note_answer(struct submit *s)
{
    s->told = OUTCOME_OK;
    if (atomic_exchange(&s->pool->submit_away, false))
        log_event(LOG_INFO, "submit.database_is_back");
}

/* A new connection may lead to a server that has lost earlier records. */
static enum outcome check_history(struct submit *s)
{
    if (fence_is_connected(s->fence) && s->connection == fence_generation(s->fence))
        return OUTCOME_OK;
    enum outcome o = fence_connect(s->fence, 0);
    if (o == OUTCOME_OK)
        o = replay_refresh(s->pool->replay, s->fence);
    if (o == OUTCOME_OK && !replay_is_unchecked(s->pool->replay))
        s->connection = fence_generation(s->fence);
    return o;
}

/* Waits until the relay has compared a restarted server with Kafka. */
static enum outcome await_comparison(struct submit *s)
{
    struct pool *p = s->pool;
    enum outcome o;
    while ((o = check_history(s)) == OUTCOME_OK && replay_is_unchecked(p->replay) &&
           replay_generation(p->replay) != 0 && !s->given_up) {
        s->connection = 0;
        s->given_up = atomic_load(&p->stopping);
        pool_sleep_until(p, pool_wakes(p), clock_deadline_us(100 * CLOCK_MS));
    }
    return o;
}

/* Frees the records that would overtake lost ones; they come again. Returns how many remain. */
static size_t drop_outdated(struct submit *s, struct task_record **records, size_t n)
{
    enum outcome o;
    while (n > 0 && !s->given_up && (o = await_comparison(s)) != OUTCOME_OK)
        (void)wait_for_database(s, o);
    uint64_t generation = replay_generation(s->pool->replay);
    size_t left = 0;
    for (size_t i = 0; i < n; i++) {
        if (records[i]->generation == generation)
            records[left++] = records[i];
        else
            record_free(records[i]);
    }
    if (left < n)
        note_answer(s);
    return left;
}

static void mark_moved(struct submit *s, size_t n)
{
    enum outcome o;
    bool waited = false;
    while (!s->given_up &&
           (o = replay_mark_moved(s->pool->replay, s->fence, s->pending, n)) != OUTCOME_OK)
        waited = wait_for_database(s, o);
    if (waited)
        note_answer(s);
}

/* ---- what only this pod can check: the handler's name and a plan's graph ---- */

/* Reads what any pod declared until it is answered as of when the record was here: that a name is
 * nobody's is final. False: the pod ends and does not wait any longer. */
static bool refresh_names(struct submit *s, int64_t since_us)
{
    enum outcome o;
    while ((o = names_refresh(s->pool->names, s->fence, since_us)) != OUTCOME_OK)
        if (!wait_for_database(s, o))
            return false;
    note_answer(s);
    return true;
}

/* An unknown name may belong to the application that a starting pod is waiting for. */
static bool awaits_application(const struct submit *s)
{
    return s->pool->sdk_workers != NULL && workers_awaited(s->pool->sdk_workers);
}

static bool await_names(struct submit *s, bool *awaited)
{
    pool_sleep_until(s->pool, pool_wakes(s->pool), clock_deadline_us(CLOCK_SECOND));
    *awaited = awaits_application(s);
    return !atomic_load(&s->pool->stopping) && refresh_names(s, clock_mono_us());
}

static bool check_handler(struct submit *s, struct task_record *r)
{
    struct names *names = s->pool->names;
    struct span handler = r->message.handler;
    if (names_has_handler(names, handler))
        return true;
    bool awaited = awaits_application(s);
    if (!refresh_names(s, r->polled_us))
        return false;
    if (awaited && !names_has_handler(names, handler))
        log_event(LOG_WARN, "pod.waiting", LOG_TEXT("for", "the application to connect"),
                  LOG_SPAN("handler", handler));
    while (awaited && !names_has_handler(names, handler))
        if (!await_names(s, &awaited))
            return false;
    if (names_has_handler(names, handler))
        return true;
    struct span near = names_nearest_handler(names, handler);
    const char *what =
        span_is_null(near)
            ? arena_printf(r->arena, "no pod ever declared a handler \"%.*s\"", SPAN_ARG(handler))
            : arena_printf(r->arena,
                           "no pod ever declared a handler \"%.*s\"; did you mean \"%.*s\"?",
                           SPAN_ARG(handler), SPAN_ARG(near));
    record_reject(r, REJECT_OUT_OF_RANGE, SPAN_LIT("/handler"), span_of(what));
    return true;
}

static bool is_plan(const struct submit *s, const struct task_record *r)
{
    const struct config_handler *handler = config_handler(s->pool->cfg, r->message.handler.p);
    return handler != NULL && handler->kind == HANDLER_PLAN;
}

static bool check_plan(struct submit *s, struct task_record *r)
{
    struct plan_fault fault;
    struct plan_names tools = names_tools(s->pool->names);
    const struct json_value *input = r->message.input_value;
    bool is_call = span_eq_text(r->message.handler, CONFIG_CALL_HANDLER);
    auto is_valid = is_call ? plan_check_call : plan_check_value;
    if (is_valid(input, &tools, r->arena, &fault))
        return true;
    /* perhaps a pod has just declared that tool */
    bool awaited = !s->pool->cfg->pod.development && awaits_application(s);
    if (!refresh_names(s, r->polled_us))
        return false;
    for (;;) {
        tools = names_tools(s->pool->names);
        if (is_valid(input, &tools, r->arena, &fault))
            return true;
        if (!awaited || !is_valid(input, NULL, r->arena, &(struct plan_fault){0}))
            break;
        if (!await_names(s, &awaited))
            return false;
    }
    struct span place = is_call && fault.place.n > 0
                            ? fault.place
                            : span_of(arena_printf(r->arena, "/input%.*s", SPAN_ARG(fault.place)));
    struct span detail =
        span_of(arena_printf(r->arena, "%.*s: %.*s", SPAN_ARG(place), SPAN_ARG(fault.what)));
    record_reject(r, REJECT_OUT_OF_RANGE, place, detail);
    return true;
}

/* A source's topic has other producers and consumers, so its records are not refused. Nor is a
 * signal_or_start, whose record key keeps the signals of its task in order. */
static void warn_of_spread(struct submit *s, const struct task_record *r)
{
    if (r->origin.partition == 0)
        return;
    peers_count_spread(s->pool->peers, r->source.value);
    if (clock_mono_us() < s->order_warning_us)
        return;
    s->order_warning_us = clock_deadline_us(60 * CLOCK_SECOND);
    log_event(LOG_WARN, "record.order_not_kept", LOG_SPAN("handler", r->message.handler),
              LOG_SPAN("task_id", r->message.task_id),
              LOG_TEXT("detail", "the handler is ordered or debounced, but its events are spread "
                                 "over partitions; give related events the same record key"));
}

/* The default record keys of the clients spread the runs of one key over all partitions.
 * False: the pod shuts down. */
static bool check_record_key(struct submit *s, struct task_record *r)
{
    const struct message *m = &r->message;
    struct span key = r->origin.key;
    if (!r->keeps_order || !span_is_null(r->reject) || span_eq(key, m->handler) ||
        (key.n > 0 && !span_eq(key, m->task_id) && !span_eq(key, m->concurrency_key)))
        return true;
    const struct config_handler *own = capacity_handler(s->pool->capacity, m->handler);
    if (own != NULL && !config_keeps_order(own)) /* the builds have changed since note_order() */
        return true;
    if (own == NULL && !refresh_names(s, r->polled_us - 5 * CLOCK_SECOND))
        return false;
    const char *key_by = own != NULL ? own->key_by : names_order_key(s->pool->names, m->handler);
    if (key_by == NULL ||
        (key.n > 0 && key_by[0] != '\0' &&
         span_eq(key, selector_text(key_by, m->input_value, m->kafka_record_value, r->arena))))
        return true;
    if (!span_is_null(m->kafka_record) || m->type == MESSAGE_SIGNAL_OR_START)
        warn_of_spread(s, r);
    else
        record_reject(r, REJECT_OUT_OF_RANGE, SPAN_LIT("/handler"),
                      SPAN_LIT(DEAD_DETAIL_UNORDERED));
    return true;
}

/* A refusal is final, so it needs the declarations as of the record's arrival. An admission may rest
 * on those of five seconds before. False: the pod shuts down. */
static bool check_tenant(struct submit *s, struct task_record *r)
{
    if (!span_is_null(r->reject))
        return true;
    bool foreign;
    struct tenant_refusal refusal = tenants_check(s->pool, r, &foreign);
    if (foreign) {
        if (!refresh_names(s, r->polled_us - (span_is_null(refusal.detail) ? 5 * CLOCK_SECOND : 0)))
            return false;
        refusal = tenants_check(s->pool, r, &foreign);
    }
    if (!span_is_null(refusal.detail))
        record_reject(r, REJECT_TENANT, refusal.place, refusal.detail);
    return true;
}

/* Rejects what cannot be. False: the pod ends, and nothing was decided. */
static bool check(struct submit *s, struct task_record *r)
{
    if (!span_is_null(r->reject) || r->was_aside) /* checked before */
        return true;
    switch (r->message.type) {
    case MESSAGE_SUBMIT:
    case MESSAGE_SIGNAL_OR_START:
        /* Applied after decoding, so that the digest does not depend on configuration. */
        if (span_is_null(r->message.dedup) && config_dedups_topic(s->pool->cfg, r->origin.topic))
            r->message.dedup = SPAN_LIT("task_id");
        if (!check_handler(s, r) || !check_record_key(s, r))
            return false;
        return (!span_is_null(r->reject) || !is_plan(s, r) || check_plan(s, r)) &&
               check_tenant(s, r);
    case MESSAGE_SIGNAL:
    case MESSAGE_EVENT:
    case MESSAGE_CANCEL:
    case MESSAGE_RETRY:
        return true;
    }
    return true;
}

/* ---- answers ---- */

/* Ends as a dead letter, and does so at every delivery: the first letter may not have arrived.
 * Invalid, too old, under a key that was used for something else, or it speaks of a run that is not
 * there: somebody should know. What the letter says is the first answer, whatever delivery it is.
 */
static bool is_dead(const struct task_record *r, enum outcome o, struct span first_outcome,
                    enum dead_reason *ret)
{
    static const struct {
        enum outcome outcome;
        enum dead_reason reason;
    } dead[] = {{OUTCOME_INVALID, DEAD_INVALID},
                {OUTCOME_TOO_OLD, DEAD_TOO_OLD},
                {OUTCOME_MISSING, DEAD_MISSING},
                {OUTCOME_RUN_MISMATCH, DEAD_RUN_MISMATCH},
                {OUTCOME_REQUEST_CONFLICT, DEAD_REQUEST_CONFLICT},
                {OUTCOME_TASK_ACTIVE, DEAD_TASK_ACTIVE}};
    for (size_t i = 0; i < COUNT_OF(dead); i++) {
        /* Only a source's producer reads no events that would tell it. */
        if (dead[i].reason == DEAD_TASK_ACTIVE && span_is_null(r->source.name))
            continue;
        if (o == dead[i].outcome || (o == OUTCOME_DUPLICATE &&
                                     span_eq_text(first_outcome, outcome_word(dead[i].outcome)))) {
            *ret = dead[i].reason;
            return true;
        }
    }
    return false;
}

/* An upload that cannot be released expires later. */
static void release_upload(struct submit *s, const struct task_record *r, bool keep)
{
    enum outcome o;
    while (!uuid_is_nil(r->message.upload_id) &&
           outcome_class(o = upload_finish(s->fence, r, keep)) == CLASS_RETRY)
        if (!wait_for_database(s, o))
            return;
}

/* Names one stored record of each statement in the group's offsets, for failover_compare(). */
static void leave_receipt(struct submit *s, const struct task_record *r)
{
    if (s->has_receipt)
        return;
    s->has_receipt = true;
    struct json_builder *b = json_builder_new(s->call);
    struct json_node *receipt = json_new_object(b);
    json_put_text(b, receipt, "tenant", r->message.tenant_id);
    json_put_text(b, receipt, "key", r->message.request_key);
    json_put_text(b, receipt, "source", r->message.source);
    json_put_integer(b, receipt, "at_ms", pool_database_now_us(s->pool) / CLOCK_MS);
    broker_set_receipt(s->pool->broker, json_build(b, receipt));
}

static void finish_record(struct submit *s, struct task_record *r, enum outcome o,
                          struct span first_outcome)
{
    enum dead_reason reason;
    bool dead = is_dead(r, o, first_outcome, &reason);
    release_upload(s, r, dead || o == OUTCOME_WAITING || span_eq_text(first_outcome, "waiting"));
    if (o == OUTCOME_CREATED || o == OUTCOME_DELIVERED || o == OUTCOME_CANCELLED)
        leave_receipt(s, r);
    if (!dead)
        record_done(r);
    else if (!span_is_null(r->reject))
        dead_send(s->pool->dead, r, r->dead_reason, r->dead_detail);
    else if (!span_is_null(r->dead_detail))
        dead_send(s->pool->dead, r, reason, r->dead_detail);
    else if (reason == DEAD_INVALID && !span_is_null(r->message.payload)) /* the rest was checked */
        dead_send(s->pool->dead, r, reason,
                  SPAN_LIT("the payload exceeds max_body_bytes, or the input max_output_bytes"));
    else
        dead_send(s->pool->dead, r, reason, span_of(dead_reason_meaning(reason)));
}

static void log_answer(const struct task_record *r, enum outcome o, struct uuid run_id)
{
    if (log_enabled(LOG_DEBUG))
        log_event(LOG_DEBUG, "record.applied", LOG_TEXT("type", message_type_word(r->message.type)),
                  LOG_SPAN("tenant_id", r->message.tenant_id),
                  LOG_SPAN("task_id", r->message.task_id), LOG_UUID("run_id", run_id),
                  LOG_OUTCOME(o));
}

/* Gives the dead letter the database's reason, which names the existing run or its handler. */
static void note_refusal(struct task_record *r, const struct fence_submit_result *row)
{
    if (row->outcome == OUTCOME_CREATED || !span_is_null(r->reject))
        return;
    struct span failure = row->detail.text;
    struct span reason =
        span_is_null(failure) ? SPAN_NULL : decision_failure_field(failure, "reason", r->arena);
    if (span_eq_text(reason, "handler_mismatch") || span_eq_text(reason, "request_conflict"))
        r->dead_detail = decision_failure_field(failure, "detail", r->arena);
}

static enum outcome offer_submits(struct submit *s, struct task_record **records, size_t n)
{
    struct fence_submit_item *items = arena_array(s->call, n, sizeof(*items));
    struct fence_submit_result *rows;
    for (size_t i = 0; i < n; i++)
        items[i] = submit_item(records[i]);
    int64_t start_us = clock_mono_us();
    STOP_POINT("submit.before_statement");
    enum outcome o = submit_and_start(s->pool, &s->lease, s->round, items, n, s->call, &rows);
    metric_observe(METRIC_SUBMIT_BATCH_SECONDS, NO_LABELS,
                   (double)(clock_mono_us() - start_us) / (double)CLOCK_SECOND);
    if (o != OUTCOME_OK)
        return o;
    STOP_POINT("submit.durable");
    s->only_created = true;
    for (size_t i = 0; i < n; i++) {
        s->only_created &= rows[i].outcome == OUTCOME_CREATED;
        trace_submission(records[i], rows[i].outcome);
        metric_add(METRIC_SUBMIT, LABELS(outcome_word(rows[i].outcome)), 1);
        log_answer(records[i], rows[i].outcome, rows[i].run_id);
        note_refusal(records[i], &rows[i]);
        if (rows[i].due)
            hint_run(s->pool, rows[i].run_id, rows[i].epoch + 1, items[i].handler);
        else if (!span_is_null(items[i].concurrency_key) ||
                 (rows[i].outcome == OUTCOME_CREATED && rows[i].attempt.is_null &&
                  !records[i]->message.has_not_before))
            followups_announce(s->pool);
        finish_record(s, records[i], rows[i].outcome, rows[i].first_outcome);
    }
    return o;
}

static void hint_replay(void *pool, struct uuid run, int64_t epoch)
{
    hint_run(pool, run, epoch + 1, SPAN_NULL);
}

static enum outcome offer_cancels(struct submit *s, struct task_record **records, size_t n)
{
    struct fence_cancel_item *items = arena_array(s->call, n, sizeof(*items));
    struct fence_cancel_result *rows;
    for (size_t i = 0; i < n; i++)
        items[i] = fence_cancel_item_of(&records[i]->message);
    enum outcome o = builds_replay_before_cancel(s->fence, items, n, hint_replay, s->pool);
    if (o == OUTCOME_OK)
        o = fence_cancel(s->fence, items, n, s->call, &rows);
    if (o != OUTCOME_OK)
        return o;
    for (size_t i = 0; i < n; i++) {
        enum outcome answer = rows[i].outcome;
        metric_add(METRIC_CONTROL, LABELS("cancel", outcome_word(answer)), 1);
        log_answer(records[i], answer, rows[i].run_id);
        finish_record(s, records[i], answer, rows[i].first_outcome);
    }
    return o;
}

static void announce_signal(struct submit *s, const struct fence_signal_result *rows, size_t i)
{
    if (i > 0 && rows[i - 1].woke && uuid_eq(rows[i - 1].run_id, rows[i].run_id))
        return;
    if (rows[i].woke)
        hint_run(s->pool, rows[i].run_id, rows[i].epoch + 1, SPAN_NULL);
    else if (rows[i].outcome == OUTCOME_CREATED)
        followups_announce(s->pool); /* it may wait for its concurrency key */
    else
        (void)live_notice(s->pool->live, rows[i].run_id);
}

static enum outcome offer_signals(struct submit *s, struct task_record **records, size_t n)
{
    struct fence_signal_item *items = arena_array(s->call, n, sizeof(*items));
    struct fence_signal_result *rows;
    for (size_t i = 0; i < n; i++)
        items[i] = fence_signal_item_of(&records[i]->message);
    enum outcome o = fence_signal(s->fence, items, n, s->call, &rows);
    if (o != OUTCOME_OK)
        return o;
    for (size_t i = 0; i < n; i++) {
        enum outcome answer = rows[i].outcome;
        metric_add(METRIC_CONTROL, LABELS("signal", outcome_word(answer)), 1);
        log_answer(records[i], answer, rows[i].run_id);
        announce_signal(s, rows, i);
        finish_record(s, records[i], answer, rows[i].first_outcome);
    }
    return o;
}

static enum outcome offer_starts(struct submit *s, struct task_record **records, size_t n)
{
    struct fence_start_item *items = arena_array(s->call, n, sizeof(*items));
    struct fence_signal_result *rows;
    for (size_t i = 0; i < n; i++)
        items[i] = (struct fence_start_item){fence_signal_item_of(&records[i]->message),
                                             submit_item(records[i])};
    enum outcome o = fence_signal_or_start(s->fence, items, n, s->call, &rows);
    for (size_t i = 0; o == OUTCOME_OK && i < n; i++) {
        enum outcome answer = rows[i].outcome;
        metric_add(METRIC_CONTROL, LABELS("signal_or_start", outcome_word(answer)), 1);
        log_answer(records[i], answer, rows[i].run_id);
        if (answer == OUTCOME_CREATED)
            trace_submission(records[i], answer);
        announce_signal(s, rows, i);
        finish_record(s, records[i], answer, rows[i].first_outcome);
    }
    return o;
}

static enum outcome offer_events(struct submit *s, struct task_record **records, size_t n)
{
    const struct message **messages = arena_array(s->call, n, sizeof(struct message *));
    struct fence_stored_event *rows;
    for (size_t i = 0; i < n; i++)
        messages[i] = &records[i]->message;
    enum outcome o = fence_store_events(s->fence, messages, n, s->call, &rows);
    if (o == OUTCOME_OK && rows[0].followups)
        followups_announce(s->pool);
    for (size_t i = 0; o == OUTCOME_OK && i < n; i++) {
        metric_add(METRIC_CONTROL, LABELS("event", outcome_word(rows[i].outcome)), 1);
        finish_record(s, records[i], rows[i].outcome, rows[i].first_outcome);
    }
    return o;
}

static enum outcome offer_retries(struct submit *s, struct task_record **records, size_t n)
{
    struct fence_retry_item *items = arena_array(s->call, n, sizeof(*items));
    struct fence_retry_result *rows;
    for (size_t i = 0; i < n; i++) {
        items[i] = fence_retry_item_of(&records[i]->message, records[i]->run_id);
        items[i].reply.text = records[i]->reply;
    }
    enum outcome o = fence_read_kept_signals(s->fence, items, n, s->call);
    if (o == OUTCOME_OK)
        o = fence_retry(s->fence, items, n, s->call, &rows);
    if (o != OUTCOME_OK)
        return o;
    for (size_t i = 0; i < n; i++) {
        enum outcome answer = rows[i].outcome;
        metric_add(METRIC_CONTROL, LABELS("retry", outcome_word(answer)), 1);
        if (!span_is_null(rows[i].warning))
            log_event(LOG_WARN, "retry.warning", LOG_UUID("run_id", rows[i].run_id),
                      LOG_SPAN("detail", rows[i].warning));
        log_answer(records[i], answer, rows[i].run_id);
        if (rows[i].due)
            hint_run(s->pool, rows[i].run_id, rows[i].epoch + 1, SPAN_NULL);
        finish_record(s, records[i], answer, rows[i].first_outcome);
    }
    return o;
}

/* ---- one statement, until it is answered ---- */

/* A record whose data the database does not take: recorded as invalid under its identity, else only
 * dead-lettered. */
static void reject_poison(struct submit *s, struct task_record *r)
{
    struct span words = span_of(arena_dup_text(r->arena, span_of(fence_error(s->fence))));
    bool was_rejected = !span_is_null(r->reject);
    if (!was_rejected && r->message.type != MESSAGE_EVENT) {
        record_reject(r, REJECT_OUT_OF_RANGE, SPAN_LIT(""), words);
        arena_reset(s->call);
        if (offer_submits(s, &r, 1) == OUTCOME_OK)
            return;
    }
    dead_send(s->pool->dead, r, DEAD_NOT_STORABLE, words);
}

static void set_aside(struct submit *s, struct task_record *r, enum outcome o)
{
    if (!r->was_aside && s->aside.n < ASIDE_NAMED)
        log_event(LOG_WARN, "submit.set_aside", LOG_SPAN("tenant_id", r->message.tenant_id),
                  LOG_SPAN("task_id", r->message.task_id), LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(s->fence)));
    r->was_aside = true;
    aside_add(&s->aside, r);
}

static bool any_was_aside(struct task_record *const *records, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (records[i]->was_aside)
            return true;
    return false;
}

static bool follows_aside(const struct submit *s, const struct task_record *r)
{
    for (size_t i = 0; !r->was_aside && !span_is_null(r->message.task_id) && i < s->aside.n; i++) {
        const struct message *other = &((const struct task_record *)s->aside.things[i])->message;
        if ((span_eq(other->task_id, r->message.task_id) || shares_order(s->aside.things[i], r)) &&
            span_eq(other->tenant_id, r->message.tenant_id))
            return true;
    }
    return false;
}

/* A round may have several signals of a task. If an earlier one was set aside while the round was
 * being split, the later ones return to the queue, in order. Returns how many records remain. */
static size_t put_back_followers(struct submit *s, struct task_record **records, size_t n)
{
    size_t left = 0;
    for (size_t i = 0; i < n; i++) {
        if (!follows_aside(s, records[i])) {
            records[left++] = records[i];
            continue;
        }
        struct task_record **at = s->pending + s->put_back;
        memmove(at + 1, at, (s->pending_n++ - s->put_back++) * sizeof(struct task_record *));
        *at = records[i];
    }
    return left;
}

static void offer_all(struct submit *s, const struct verb *verb, struct task_record **records,
                      size_t n)
{
    int bugs = 0;
    n = put_back_followers(s, records, n);
    while ((n = drop_outdated(s, records, n)) > 0) {
        if (s->given_up) {
            for (size_t i = 0; i < n; i++)
                record_free(records[i]); /* not done: they come again */
            return;
        }
        arena_reset(s->call);
        s->has_receipt = s->only_created = false;
        bool was_aside = any_was_aside(records, n); /* an answered record is gone */
        enum outcome o = verb->offer(s, records, n);
        if (o == OUTCOME_OK) {
            note_answer(s);
            if (was_aside)
                aside_worked(&s->aside);
            if (s->only_created)
                pool_tell_starts(s->pool);
            else
                pool_tell_events(s->pool);
            return;
        }
        enum outcome_class class = outcome_class(o);
        bool data = class == CLASS_REFUSED || class == CLASS_DONE || o == OUTCOME_DB_BUG;
        bool aside = o == OUTCOME_DB_DRIFT || (!data && fence_may_be_one(s->fence, o));
        if (!data && !aside) {
            /* request keys make the same statement harmless, whatever became of it */
            (void)wait_for_database(s, o);
            continue;
        }
        note_answer(s);
        if (n == 1 && aside) {
            set_aside(s, records[0], o);
            return;
        }
        if (n == 1 && o == OUTCOME_DB_BUG && ++bugs < BUG_TRIES) {
            (void)!fence_again(s->fence, CLOCK_SECOND); /* it may be the server's own */
            continue;
        }
        if (n == 1) {
            reject_poison(s, records[0]);
            return;
        }
        for (struct fence_part part = {0}; fence_split(o, n, &part);)
            offer_all(s, verb, records + part.at, part.n);
        return;
    }
}

/* ---- rounds ---- */

/* What was found invalid is recorded by submit, whatever it wanted to be. */
static size_t verb_of(const struct task_record *r)
{
    if (!span_is_null(r->reject))
        return 0;
    switch (r->message.type) {
    case MESSAGE_CANCEL:
        return 1;
    case MESSAGE_RETRY:
        return 2;
    case MESSAGE_SIGNAL:
        return 3;
    case MESSAGE_SIGNAL_OR_START:
        return 4;
    case MESSAGE_EVENT:
        return 5;
    case MESSAGE_SUBMIT:
        return 0;
    }
    return 0;
}

/* True: the record was applied before. Sets given_up if the pod ends first. */
static bool load_upload(struct submit *s, struct task_record *r)
{
    if (uuid_is_nil(r->message.upload_id) || !span_is_null(r->reject) || r->was_aside)
        return false;
    enum outcome o;
    while ((o = upload_load(s->fence, r)) != OUTCOME_OK && o != OUTCOME_DUPLICATE)
        if (!wait_for_database(s, o))
            return false;
    note_answer(s);
    return o == OUTCOME_DUPLICATE;
}

/* The first n pending ones: those of one task have one verb, so the order of the verbs does not matter. */
static void submit_round(struct submit *s, size_t n)
{
    static const struct verb verbs[] = {
        {offer_submits}, {offer_cancels}, {offer_retries}, {offer_signals}, {offer_starts},
        {offer_events}};
    struct task_record **records[COUNT_OF(verbs)];
    size_t counts[COUNT_OF(verbs)] = {0};
    for (size_t v = 0; v < COUNT_OF(verbs); v++)
        records[v] = arena_array(s->round, n, sizeof(struct task_record *));
    mark_moved(s, n);
    for (size_t i = 0; i < n; i++) {
        if (!s->given_up && (s->pending[i]->moved || load_upload(s, s->pending[i]))) {
            record_done(s->pending[i]);
            continue;
        }
        if (s->given_up || !check(s, s->pending[i])) {
            record_free(s->pending[i]); /* not done: it comes again */
            continue;
        }
        size_t v = verb_of(s->pending[i]);
        records[v][counts[v]++] = s->pending[i];
    }
    s->lease = (struct batch_lease){0};
    s->pending_n -= n;
    s->put_back = 0;
    memmove(s->pending, s->pending + n, s->pending_n * sizeof(struct task_record *));
    for (size_t v = 0; v < COUNT_OF(verbs); v++)
        offer_all(s, &verbs[v], records[v], counts[v]);
}

static void make_room(struct submit *s, size_t n)
{
    if (s->pending_n + n <= s->pending_room)
        return;
    s->pending_room = 2 * (s->pending_n + n);
    s->pending = memory_resize(s->pending, s->pending_room, sizeof(struct task_record *));
}

/* What is to be tried again goes before what waits for it. */
static void take_aside(struct submit *s)
{
    void *due[64];
    size_t n = aside_due(&s->aside, due, COUNT_OF(due));
    if (n == 0)
        return;
    make_room(s, n);
    memmove(s->pending + n, s->pending, s->pending_n * sizeof(struct task_record *));
    for (size_t i = 0; i < n; i++)
        s->pending[i] = due[i];
    s->pending_n += n;
    s->again = n;
    s->held = 0;
}

static void collect(struct submit *s)
{
    void *taken[512];
    if (s->aside.n > 0 && atomic_load(&s->pool->hurry)) { /* another pod tries them again */
        s->given_up = true;
        aside_worked(&s->aside);
    }
    take_aside(s);
    size_t at_work = s->pending_n - s->held, there = at_work + s->aside.n;
    size_t room = there < s->max ? s->max - there : 0;
    if (room > COUNT_OF(taken))
        room = COUNT_OF(taken);
    int64_t timeout_us = at_work == 0 ? aside_timeout_us(&s->aside) : 0;
    size_t n = room > 0 ? queue_pop_many(s->pool->records, taken, room, timeout_us) : 0;
    if (at_work == 0)
        n = gather_records(s->pool->records, taken, n, room);
    make_room(s, n);
    for (size_t i = 0; i < n; i++) {
        struct task_record *r = taken[i];
        note_order(capacity_handler(s->pool->capacity, r->message.handler), r);
        s->pending[s->pending_n++] = r;
    }
    bool waited = room > 0 && !queue_is_closed(s->pool->records);
    if (n == 0 && timeout_us > 0 && s->aside.n > 0 && !waited)
        (void)!fence_again(s->fence, aside_timeout_us(&s->aside));
}

static void first_contact(struct submit *s)
{
    while (!atomic_load(&s->pool->hurry)) {
        enum outcome o = fence_connect(s->fence, CLOCK_SECOND);
        if (o == OUTCOME_OK)
            o = names_register(s->pool->names, s->fence);
        if (o == OUTCOME_OK)
            o = names_refresh(s->pool->names, s->fence, 0);
        if (o == OUTCOME_OK)
            o = check_history(s);
        if (o == OUTCOME_OK || !wait_for_database(s, o))
            break;
        pool_sleep_until(s->pool, pool_wakes(s->pool), clock_deadline_us(CLOCK_SECOND));
    }
    s->told = OUTCOME_OK;
    atomic_store(&s->pool->submit_away, false);
}

void *submit_run(void *pool)
{
    startup_wait();
    struct pool *p = pool;
    struct submit s = {
        .pool = p, .fence = p->submit_fence, .round = arena_new(), .call = arena_new()};
    s.limits = (struct fence_limits){(size_t)p->cfg->ingest.batch, FENCE_STATEMENT_BYTES};
    s.max = s.limits.items * 2;
    fence_shorten_task_waits(s.fence);
    fence_time_calls(s.fence);
    first_contact(&s);
    for (;;) {
        collect(&s);
        if (s.pending_n == 0) {
            if (s.aside.n == 0 && queue_is_closed(p->records))
                break;
            continue;
        }
        arena_reset(s.round);
        size_t among = s.again > 0 ? s.again : s.pending_n;
        size_t n = round_pick(s.pending, among, &s.aside, &s.limits, s.round);
        if (n > 0)
            submit_round(&s, n);
        else if (among == s.pending_n)
            s.held = s.pending_n;
        gather_note_write(fence_take_execution_us(s.fence), clock_mono_us());
        s.again = 0;
    }
    atomic_store(&p->submit_over, true);
    aside_free(&s.aside);
    free(s.pending);
    arena_free(s.round);
    arena_free(s.call);
    return NULL;
}
