// outbox/dispatch/settle.c: thread `settle`. Writes into the ledger what became of each claim, many
// at a time, and keeps at it until the database has answered: a record is idempotent by its claim.
#include "outbox/dispatch/dispatch_int.h"

#include "base/aside.h"
#include "base/clock.h"
#include "base/ending.h"
#include "base/gather.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/stop_point.h"
#include "outbox/reconcile/undo_int.h"
#include "outbox/spans_int.h"
#include "schemas/messages/omitted.h"
#include "schemas/protect/mask.h"

enum {
    SETTLE_MAX = 256,
    GATHER_MAX = SETTLE_MAX - 1, // leaves room for a large result
    CONNECT_MS = 500,
    WATCH_MS = 100, // between checks of the idle connection
    POISON_TRIES = 3,
    LAST_TRIES_MS = 5000, // at the end: for a database that does not answer
    GATHER_AT = 64,       // where so many more are in flight, answers are waited for
    GATHER_MS = 10,       // so long at most, or one statement would carry a few of them only
};

struct settler {
    struct outbox *outbox;
    struct fence *lane;
    struct arena *call; // of one try
    int64_t give_up_us;
    struct aside aside; // what the schema does not let pass
    bool disconnected;  // already logged
    size_t handed_over; // successes of this round whose run continues on this pod
    struct queue *large; // calls whose result is still in its spool
    int64_t renew_us;    // claims are not renewed again before then
};

static enum ledger_verb verb_of(enum verdict verdict)
{
    switch (verdict) {
    case VERDICT_SUCCEEDED:
    case VERDICT_FAILED_FINAL:
        return LEDGER_RESULT;
    case VERDICT_NOT_SENT:
        return LEDGER_NOT_SENT;
    case VERDICT_UNKNOWN:
        return LEDGER_UNKNOWN;
    }
    CHECK(false);
    return LEDGER_UNKNOWN;
}

// A response that has become the result is not stored a second time.
static struct span evidence_of(const struct dispatch *d)
{
    if (d->verdict != VERDICT_SUCCEEDED || span_is_null(d->result) ||
        span_eq_text(d->result, "null") || omitted_is_result(d->result)) {
        return d->evidence;
    }
    struct span evidence = evidence_without_body(d->evidence, d->arena);
    return d->result_is_body ? evidence_with(evidence, "body_is_result", SPAN_LIT("yes"), d->arena)
                             : evidence;
}

static struct ledger_record record_of(const struct dispatch *d)
{
    return (struct ledger_record){
        .operation_id = d->claim.operation_id,
        .owner = d->owner,
        .revision = d->claim.revision,
        .attempt = d->claim.attempt,
        .digest = d->claim.request_digest,
        .verdict = d->for_key && d->verdict == VERDICT_FAILED_FINAL
                       ? SPAN_LIT("failed_for_key")
                       : span_of(verdict_word(d->verdict)),
        .remote_id = d->remote_id,
        .result = {d->result},
        .retry_ms = d->retry_ms,
        .taken = d->taken,
        .poll_url = d->poll_url,
        .evidence = {evidence_of(d)},
        .kept = {d->kept},
        .declaration = d->claim.declaration.text,
        .ends_run = d->claim.ends_run,
    };
}

// ---- what the ledger answered ----

static void count_recorded(const struct dispatch *d)
{
    const char *tool = d->tool == NULL ? "other" : d->tool->config->name;
    switch (d->verdict) {
    case VERDICT_SUCCEEDED:
    case VERDICT_FAILED_FINAL:
        metric_add(METRIC_OPERATIONS_SETTLED, LABELS(tool, verdict_word(d->verdict)), 1);
        break;
    case VERDICT_NOT_SENT:
        metric_add(METRIC_OPERATIONS_NOT_SENT, LABELS(tool), 1);
        break;
    case VERDICT_UNKNOWN:
        if (!d->accepted) {
            metric_add(METRIC_TOOL_OPERATION_UNKNOWN, LABELS(tool), 1);
        }
        break;
    }
}

static void note_refused(const struct dispatch *d, const struct ledger_recorded *row)
{
    const char *tool = d->tool == NULL ? "other" : d->tool->config->name;
    if (row->outcome == OUTCOME_LATE) {
        metric_add(METRIC_RESULTS_LATE, LABELS(tool), 1);
    } else if (row->outcome ==
               OUTCOME_EVIDENCE_ONLY) { // a refusal, but an earlier attempt may have acted
        metric_add(METRIC_TOOL_OPERATION_UNKNOWN, LABELS(tool), 1);
    }
    log_event(LOG_WARN, "dispatch.record_refused", LOG_SPAN("operation_id", d->claim.operation_id),
              LOG_UUID("run_id", d->claim.run_id), LOG_INT("revision", d->claim.revision),
              LOG_INT("attempt", d->claim.attempt), LOG_TEXT("verdict", verdict_word(d->verdict)),
              LOG_OUTCOME(row->outcome), LOG_SPAN("status", row->status));
}

// One hint for a run, however many of its results were in the call.
static bool told_before(const struct ledger_recorded *rows, const struct ledger_recorded *row)
{
    for (; rows < row; rows++) {
        if (rows->woke && uuid_eq(rows->run_id, row->run_id)) {
            return true;
        }
    }
    return false;
}

static void note_recorded(const struct dispatch *d, const struct ledger_recorded *row)
{
    trace_call_end(d, row->outcome);
    if (row->outcome != OUTCOME_RECORDED) {
        note_refused(d, row);
        return;
    }
    count_recorded(d);
    if (d->verdict == VERDICT_SUCCEEDED) {
        undo_note_settled(d);
    }
    bool troubled =
        (d->verdict == VERDICT_UNKNOWN && !d->accepted) || d->verdict == VERDICT_NOT_SENT;
    log_event(troubled ? LOG_WARN : LOG_DEBUG, "dispatch.recorded",
              LOG_SPAN("operation_id", d->claim.operation_id),
              LOG_UUID("run_id", d->claim.run_id), LOG_INT("attempt", d->claim.attempt),
              LOG_TEXT("verdict", verdict_word(d->verdict)),
              LOG_SPAN("evidence", d->verdict == VERDICT_SUCCEEDED
                                       ? SPAN_NULL
                                       : mask_for_log(d->evidence, d->arena)));
}

// ---- one call ----

static void finish(struct dispatch *const *items, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        dispatch_free(items[i]);
    }
}

// Ends those that are settled; how many stay, in front: what came late is judged yet.
static size_t keep_late(struct dispatch **items, size_t n)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        if (items[i]->is_late) {
            items[kept++] = items[i];
        } else {
            dispatch_free(items[i]);
        }
    }
    return kept;
}

// A remote's word that came after its claim is a fact all the same: the ledger decides what it is
// worth.
static enum outcome converge_late(struct settler *s, struct dispatch *const *items, size_t n)
{
    arena_reset(s->call);
    struct ledger_fact *facts = arena_array(s->call, n, sizeof *facts);
    for (size_t i = 0; i < n; i++) {
        const struct dispatch *d = items[i];
        facts[i] = (struct ledger_fact){
            .operation_id = d->claim.operation_id,
            .attempt = {.v = d->claim.attempt},
            .owner = d->owner,
            .digest = d->claim.request_digest,
            .verdict = span_of(verdict_word(d->verdict)),
            .remote_id = d->remote_id,
            .result = {d->result},
            .evidence = {d->evidence},
            .by = SPAN_LIT("late answer"),
            .kept = {d->kept},
        };
    }
    struct ledger_recorded *judged = NULL;
    size_t judged_n = 0;
    enum outcome outcome = ledger_converge(s->lane, facts, n, s->call, &judged, &judged_n);
    if (outcome != OUTCOME_OK) {
        return outcome;
    }
    for (size_t i = 0; i < judged_n; i++) {
        size_t at = (size_t)judged[i].item - 1;
        if (judged[i].item >= 1 && at < n) {
            converged_note("late", &facts[at], &judged[i]);
        }
    }
    converged_wake(s->outbox, judged, judged_n, s->call);
    for (size_t i = 0; i < n; i++) {
        items[i]->is_late = false;
    }
    return OUTCOME_OK;
}

static enum outcome call(struct settler *s, enum ledger_verb verb, struct dispatch *const *items,
                         size_t n)
{
    arena_reset(s->call);
    struct ledger_record *records = arena_array(s->call, n, sizeof *records);
    for (size_t i = 0; i < n; i++) {
        records[i] = record_of(items[i]);
    }
    struct ledger_recorded *rows = NULL;
    size_t rows_n = 0;
    enum outcome outcome = ledger_record(s->lane, verb, records, n, s->call, &rows, &rows_n);
    if (outcome == OUTCOME_OK) {
        STOP_POINT("dispatch.result_recorded");
        for (size_t i = 0; i < rows_n; i++) {
            size_t at = (size_t)rows[i].item - 1;
            if (rows[i].item >= 1 && at < n) {
                note_recorded(items[at], &rows[i]);
                items[at]->is_late = verb == LEDGER_RESULT && rows[i].outcome == OUTCOME_LATE;
            }
            if (rows[i].ended) {
                outbox_send_update(s->outbox, &rows[i].update);
            } else if (rows[i].held) {
                outbox_send_update(s->outbox, &rows[i].update);
                s->handed_over += span_eq_text(rows[i].status, "succeeded") ? 1 : 0;
            }
            if (rows[i].woke &&
                !told_before(rows, &rows[i])) { // due at the epoch after the last one
                outbox_send_wakeup(s->outbox, rows[i].run_id, rows[i].epoch + 1, s->call);
            }
        }
    }
    return outcome;
}

// A record that the database refuses for its content is recorded again with its verdict, but
// without the result; refused again, as unknown, without what the remote said; when even that is
// refused, the claim runs out and the sweep makes it unknown.
static bool give_way(struct settler *s, struct dispatch *d)
{
    log_event(
        LOG_ERROR, "dispatch.record_impossible", LOG_SPAN("operation_id", d->claim.operation_id),
        LOG_TEXT("verdict", verdict_word(d->verdict)), LOG_TEXT("detail", fence_error(s->lane)));
    if (++d->record_tries >= POISON_TRIES || d->verdict == VERDICT_NOT_SENT) {
        return false;
    }
    d->result_is_body = false;
    if (d->verdict != VERDICT_UNKNOWN && d->record_tries == 1) {
        d->evidence = evidence_not_storable(d->evidence, "result", d->result, d->arena);
        d->result = span_of(d->verdict == VERDICT_SUCCEEDED ? OMITTED_RESULT : "null");
        d->kept = SPAN_NULL;
        return true;
    }
    d->verdict = VERDICT_UNKNOWN;
    d->is_late = false;
    d->remote_id = d->poll_url = SPAN_NULL;
    d->evidence = SPAN_LIT("{\"fault\":\"not_storable\",\"may_have_been_sent\":true}");
    d->retry_ms = dispatch_back_off_ms(&s->outbox->config->dispatch, d->claim.attempt);
    return true;
}

static bool given_up(struct settler *s)
{
    if (s->give_up_us == CLOCK_FOREVER && queue_is_closed(s->outbox->to_settle)) {
        s->give_up_us = ending_cap(clock_deadline_us(LAST_TRIES_MS * CLOCK_MS));
    }
    return clock_mono_us() >= s->give_up_us;
}

static void set_aside(struct settler *s, struct dispatch *d, enum outcome outcome)
{
    if (!d->was_aside && s->aside.n < ASIDE_NAMED) {
        log_event(LOG_WARN, "dispatch.set_aside", LOG_SPAN("operation_id", d->claim.operation_id),
                  LOG_OUTCOME(outcome), LOG_TEXT("detail", fence_error(s->lane)));
    }
    d->was_aside = true;
    aside_add(&s->aside, d);
}

static void record(struct settler *s, enum ledger_verb verb, struct dispatch **items, size_t n)
{
    for (enum outcome told = OUTCOME_OK; n > 0;) {
        enum outcome outcome =
            items[0]->is_late ? converge_late(s, items, n) : call(s, verb, items, n);
        if (outcome == OUTCOME_OK) {
            if (items[0]->was_aside) { // offered alone
                aside_worked(&s->aside);
            }
            n = keep_late(items, n);
            continue;
        }
        bool refused = outcome == OUTCOME_ITEM_ERROR || outcome == OUTCOME_DB_BUG;
        bool one = outcome == OUTCOME_DB_DRIFT || fence_may_be_one(s->lane, outcome);
        if (one && !refused && n == 1 && !given_up(s)) {
            set_aside(s, items[0], outcome);
            return;
        }
        if (n > 1 && (refused || one || outcome_class(outcome) == CLASS_BUG)) {
            for (struct fence_part part = {0}; fence_split(outcome, n, &part);) {
                record(s, verb, items + part.at, part.n);
            }
            return;
        }
        if (refused) {
            if (give_way(s, items[0])) {
                record(s, verb_of(items[0]->verdict), items, 1);
            } else {
                finish(items, 1);
            }
            return;
        }
        if (told != outcome) {
            log_event(LOG_WARN, "dispatch.record_waits", LOG_INT("items", n), LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(s->lane)));
        }
        if (given_up(s)) {
            log_event(LOG_ERROR, "dispatch.record_given_up", LOG_INT("items", n),
                      LOG_OUTCOME(outcome));
            for (size_t i = 0; i < n; i++) { // a worker keeps its result for the next pod
                items[i]->receipt = (struct worker_receipt){0};
                log_event(LOG_WARN, "dispatch.outcome_not_recorded",
                          LOG_SPAN("operation_id", items[i]->claim.operation_id),
                          LOG_TEXT("verdict", verdict_word(items[i]->verdict)));
            }
            finish(items, n);
            return;
        }
        told = outcome;
        atomic_store(&s->outbox->can_record, false);
        (void)!fence_again(s->lane, CONNECT_MS * CLOCK_MS);
    }
}

// ---- the thread ----

// How many of these go into one statement.
static size_t fitting(struct dispatch *const *items, size_t n)
{
    size_t i = 0;
    for (size_t bytes = 0; i < n && bytes < FENCE_STATEMENT_BYTES; i++) {
        bytes += items[i]->result.n + items[i]->kept.n;
    }
    return i;
}

static void settle(struct settler *s, void *const *taken, size_t n)
{
    struct dispatch *groups[LEDGER_VERBS][SETTLE_MAX]; // sorted first: recording frees
    size_t group_n[LEDGER_VERBS] = {0};
    STOP_POINT("dispatch.after_response_before_record");
    s->handed_over = 0;
    for (size_t i = 0; i < n; i++) {
        struct dispatch *d = taken[i];
        const struct config_tool *tool = d->tool == NULL ? NULL : d->tool->config;
        policy_apply(d, s->lane);
        d->evidence = mask_evidence(s->outbox->config, tool, d->evidence, d->arena);
        d->kept = mask_result(s->outbox->config, tool, d->result, d->arena);
        // The database could restore neither a masked body nor an encrypted one.
        d->result_is_body &= !mask_is_on(s->outbox->config, tool) && !seal_is_on(fence_seal(s->lane));
        enum ledger_verb verb = verb_of(d->verdict);
        groups[verb][group_n[verb]++] = d;
    }
    for (int verb = 0; verb < LEDGER_VERBS; verb++) {
        for (size_t at = 0, part; at < group_n[verb]; at += part) {
            part = fitting(groups[verb] + at, group_n[verb] - at);
            record(s, (enum ledger_verb)verb, groups[verb] + at, part);
        }
    }
    outbox_send_update(s->outbox, NULL);
    if (s->handed_over < n) { // otherwise the relay's next poll is early enough
        relay_notify(s->outbox->relay);
    }
    broker_producer_poll(s->outbox->producer, 0);
}

// The first answers, and with many more on their way those that come within a moment.
static size_t gather(struct settler *s, void **taken)
{
    struct queue *queue = s->outbox->to_settle;
    int64_t wait_us = queue_len(s->large) > 0 ? 0 : WATCH_MS * CLOCK_MS;
    size_t n = queue_pop_many(queue, taken, GATHER_MAX, wait_us);
    if ((int64_t)atomic_load(&s->outbox->in_flight) > (int64_t)n) {
        n = gather_followers(queue, taken, n, GATHER_MAX);
    }
    int64_t until_us = clock_mono_us() + GATHER_MS * CLOCK_MS;
    while (n > 0 && n < GATHER_MAX && !queue_is_closed(queue) &&
           (int64_t)atomic_load(&s->outbox->in_flight) >= (int64_t)n + GATHER_AT) {
        int64_t left_us = until_us - clock_mono_us();
        if (left_us <= 0) {
            break;
        }
        n += queue_pop_many(queue, taken + n, GATHER_MAX - n, left_us);
    }
    return n;
}

// Keeps the small results and one statement's worth of the oldest large ones, so that memory is
// bounded and small results do not wait for a backlog. Returns the new count.
static size_t ration(struct settler *s, void **taken, size_t n)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        struct dispatch *d = taken[i];
        if (d->spool.n > 0) {
            CHECK(queue_force_push(s->large, d));
        } else {
            taken[kept++] = d;
        }
    }
    if (queue_len(s->large) > 0 && clock_mono_us() >= s->renew_us) {
        s->renew_us = renewal_run(s->outbox, s->lane);
    }
    for (size_t bytes = 0;
         bytes < FENCE_STATEMENT_BYTES && kept < SETTLE_MAX && queue_len(s->large) > 0;) {
        struct dispatch *d = taken[kept++] = queue_pop(s->large, 0);
        d->result = spool_load(&d->spool);
        bytes += d->result.n;
    }
    return kept;
}

// Each alone: they are of any verb.
static size_t settle_aside(struct settler *s)
{
    void *due[SETTLE_MAX];
    size_t n = aside_due(&s->aside, due, COUNT_OF(due));
    for (size_t i = 0; i < n; i++) {
        struct dispatch *d = due[i];
        record(s, verb_of(d->verdict), &d, 1);
    }
    if (n > 0) {
        relay_notify(s->outbox->relay);
    }
    return n;
}

// Connects before the first call is claimed: PostgreSQL may have no free connection afterwards.
static void watch_connection(struct settler *s)
{
    if (atomic_load(&s->outbox->stop_claiming)) {
        return;
    }
    bool connected = fence_keep_connected(s->lane) == OUTCOME_OK;
    atomic_store(&s->outbox->can_record, connected);
    if (!connected && !s->disconnected) {
        log_event(LOG_WARN, "dispatch.cannot_record", LOG_TEXT("detail", fence_error(s->lane)));
    }
    s->disconnected = !connected;
}

void *settle_thread(void *argument)
{
    struct settler s = {.outbox = argument, .call = arena_new(), .give_up_us = CLOCK_FOREVER};
    CHECK(fence_open_essential(s.outbox->config, "dispatch settle", 0, &s.lane) == OUTCOME_OK);
    fence_time_calls(s.lane);
    s.large = queue_new(SETTLE_MAX);
    void *taken[SETTLE_MAX];
    for (;;) {
        watch_connection(&s);
        size_t n = ration(&s, taken, gather(&s, taken));
        if (!s.disconnected && !given_up(&s)) {
            lingering_report(s.lane); // before a recorded timeout permits another attempt
        }
        if (n > 0) {
            settle(&s, taken, n);
            gather_note_write(fence_take_execution_us(s.lane), clock_mono_us());
        }
        if (given_up(&s)) {
            aside_worked(&s.aside);
        }
        n += settle_aside(&s);
        arena_reset(s.call); // the next call may be far off, and this one may have been large
        if (n == 0 && queue_is_closed(s.outbox->to_settle)) {
            if (s.aside.n == 0) {
                break;
            }
            (void)!fence_again(s.lane, aside_timeout_us(&s.aside));
        }
    }
    fence_close(s.lane);
    aside_free(&s.aside);
    queue_free(s.large);
    arena_free(s.call);
    return NULL;
}
