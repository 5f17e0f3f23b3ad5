// outbox/relay/relay_round.c: a lane's round over its shards: one read, the transactions, one
// delete. At most one batch of a shard is between Kafka's commit and the durable delete, and its
// identity is in Kafka in the same transaction. A small batch is extended for a moment before it is
// deleted, so that most results wait for no write to the database.
#include "outbox/relay/relay_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/stop_point.h"
#include "outbox/spans_int.h"

enum {
    BATCH_BYTES_WANTED = 8 << 20, // of the bodies of one batch
    LATER_MS = 200,
    GATE_CLOSED_MS = 500,
    BLOCKED_MS = 5000,
    DELETE_AGAIN_MS = 100,
    LOCKED_MS = 100,
    EXTEND_MS = 250,
    EXTEND_ROWS = LEDGER_ROWS_MAX / RELAY_SHARDS_MAX - 1, // so that one delete takes all shards'
    TYPES_COUNTED = 16,
    DEFER_BYTES = 64 << 10, // deferred rows are read again in every round
    PROBE_MS = 3000, // only a full read notices a closed gate or a lost lease
};

// ---- reading ----

static size_t body_bytes(const struct ledger_event *rows, size_t n)
{
    size_t bytes = 0;
    for (size_t i = 0; i < n; i++) {
        bytes += rows[i].body.text.n;
    }
    return bytes;
}

// Grows while whole batches go out, shrinks when their bodies are large.
static void fit_limit(struct shard *s, const struct ledger_event *rows, size_t n, int64_t batch)
{
    size_t bytes = body_bytes(rows, n);
    if (bytes > BATCH_BYTES_WANTED) {
        s->limit = (int32_t)(n * BATCH_BYTES_WANTED / bytes);
        s->limit = s->limit < 1 ? 1 : s->limit;
    } else if (n == (size_t)s->limit) {
        s->limit = (int64_t)s->limit * 2 < batch ? s->limit * 2 : (int32_t)batch;
    }
}

// Another server than at start (a promoted standby), or the same started again (perhaps from an
// older copy of its data), needs the start procedure.
static bool is_same_server(const struct shard *s, struct span system_identifier, int64_t timeline,
                           struct db_time server_start)
{
    return timeline == s->timeline && server_start.us == s->server_start_us &&
           span_eq_text(system_identifier, s->system_identifier);
}

static enum turn read_refused(struct relay_lane *lane, struct shard *s, enum outcome refusal)
{
    if (refusal == OUTCOME_NOT_HOLDER) {
        return shard_regain(lane, s);
    }
    outbox_note_gate(lane->relay->outbox, true);
    shard_later(s, GATE_CLOSED_MS);
    struct ledger_position p; // a server that has started again waits for the comparison
    if (ledger_position(lane->lane, s->number, DB_INT_NULL, lane->arena, &p) != OUTCOME_OK) {
        return TURN_LATER;
    }
    return is_same_server(s, p.system_identifier, p.timeline, p.server_start) ? TURN_LATER
                                                                              : TURN_RESTART;
}

// How many rows may go out. One that is sealed with a key that is not declared here holds back what
// is behind it, as an order promised; one that nobody can open goes without its body.
static size_t count_opened(struct shard *s, const struct ledger_event *rows, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (rows[i].sealed == SEAL_OPENED) {
            continue;
        }
        log_event(LOG_ERROR, "relay.sealed", LOG_INT("shard", s->number),
                  LOG_INT("seq", rows[i].seq), LOG_SPAN("detail", rows[i].sealed_why));
        if (rows[i].sealed == SEAL_NO_KEY) {
            return i;
        }
        shard_omit(s, rows[i].seq);
    }
    return n;
}

static enum turn judge_rows(struct relay_lane *lane, struct relay_batch *b)
{
    struct shard *s = b->shard;
    if (b->n == 0) {
        outbox_note_gate(lane->relay->outbox, false);
        shard_works(lane, s);
        s->probe_until_us = clock_deadline_us(PROBE_MS * CLOCK_MS);
        return TURN_IDLE;
    }
    if (b->rows[0].outcome != OUTCOME_OK) {
        return read_refused(lane, s, b->rows[0].outcome);
    }
    outbox_note_gate(lane->relay->outbox, false);
    b->n = count_opened(s, b->rows, b->n);
    if (b->n == 0) {
        shard_later(s, BLOCKED_MS);
        return TURN_LATER;
    }
    return is_same_server(s, b->rows[0].system_identifier, b->rows[0].server_timeline,
                          b->rows[0].server_start)
               ? TURN_WORKED
               : TURN_RESTART;
}

// The rows of one item follow one another.
static bool share_out(struct relay_batch *batches, size_t n, const struct ledger_event *rows,
                      size_t rows_n)
{
    for (size_t i = 0; i < rows_n; i++) {
        if (rows[i].item < 1 || (size_t)rows[i].item > n) {
            return false;
        }
        struct relay_batch *b = &batches[rows[i].item - 1];
        if (b->n == 0) {
            b->rows = &rows[i];
        }
        if (b->rows + b->n++ != &rows[i]) {
            return false;
        }
    }
    return true;
}

// True if a cheap probe shows that idle shards are still empty.
static bool still_idle(struct relay_lane *lane, const struct relay_batch *batches,
                       const struct ledger_read *reads, size_t n)
{
    int64_t now = clock_mono_us();
    for (size_t i = 0; i < n; i++) {
        if (now >= batches[i].shard->probe_until_us) {
            return false;
        }
    }
    // After a reconnect, new work may be waiting for the relay to notice a server restart.
    uint64_t generation = fence_generation(lane->lane);
    return !lane->notified && ledger_events_absent(lane->lane, reads, n, lane->arena) &&
           generation == fence_generation(lane->lane);
}

static bool is_routine(struct span type)
{
    return span_eq_text(type, "operation.succeeded") || span_eq_text(type, "run.started");
}

// A pod does not announce the successful calls of its live runs, so finding only those is no reason
// to poll faster.
static bool needs_announcement(const struct relay_batch *b)
{
    for (size_t i = 0; i < b->n; i++) {
        if (!span_eq_text(b->rows[i].type, "operation.succeeded")) {
            return true;
        }
    }
    return false;
}

// A Kafka transaction for each start and each successful call would cost more than the work itself.
// Those events wait a moment for another event of their shard, usually the run's result.
static bool defer(const struct relay_lane *lane, const struct relay_batch *b, size_t limit)
{
    struct shard *s = b->shard;
    size_t bytes = 0;
    bool routine = b->n < limit && !atomic_load(&lane->relay->stop);
    for (size_t i = 0; i < b->n && routine; i++) {
        bytes += b->rows[i].body.text.n;
        routine = bytes <= DEFER_BYTES && is_routine(b->rows[i].type);
    }
    if (routine && s->deferred_until_us == 0) {
        s->deferred_until_us = lane->defer_until_us != 0
                                   ? lane->defer_until_us
                                   : clock_deadline_us(RELAY_DEFER_MS * CLOCK_MS);
    }
    if (!routine || clock_mono_us() >= s->deferred_until_us) {
        s->deferred_until_us = 0;
    }
    return s->deferred_until_us != 0;
}

static void read_rows(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    struct ledger_read *reads = arena_array(lane->arena, n, sizeof *reads);
    size_t kept = 0; // they count towards the limit of the delete
    for (size_t i = 0; i < n; i++) {
        kept += batches[i].shard->published_n;
    }
    int32_t limit = (int32_t)((LEDGER_ROWS_MAX - kept) / n);
    int64_t now = clock_mono_us();
    for (size_t i = 0; i < n; i++) {
        struct shard *s = batches[i].shard;
        reads[i] = (struct ledger_read){.shard = s->number,
                                        .epoch = s->epoch,
                                        .after = relay_mark_after(&s->mark, now),
                                        .limit = s->limit < limit ? s->limit : limit,
                                        .skip = s->published_seqs,
                                        .skip_n = s->published_n};
    }
    if (still_idle(lane, batches, reads, n)) {
        for (size_t i = 0; i < n; i++) {
            batches[i].turn = TURN_IDLE;
        }
        return;
    }
    struct ledger_event *rows = NULL;
    size_t rows_n = 0;
    enum outcome outcome =
        ledger_events_read(lane->lane, lane->relay->outbox->session, reads, n,
                           relay_max_age(batches[0].shard),
                           config_includes_details(lane->relay->outbox->config), lane->arena,
                           &rows, &rows_n);
    if (outcome == OUTCOME_OK && !share_out(batches, n, rows, rows_n)) {
        outcome = OUTCOME_DB_DRIFT;
    }
    if (outcome != OUTCOME_OK && outcome != lane->read) {
        log_event(LOG_WARN, "relay.read_waits", LOG_INT("lane", lane->index), LOG_OUTCOME(outcome),
                  LOG_TEXT("detail", fence_error(lane->lane)));
    }
    lane->read = outcome;
    lane->read_n = rows_n;
    lane->behind = false;
    for (size_t i = 0; i < n; i++) {
        batches[i].shard->probe_until_us = 0;
        batches[i].drained = batches[i].n < (size_t)reads[i].limit && // see fitting_events()
                             body_bytes(batches[i].rows, batches[i].n) < BATCH_BYTES_WANTED / 4;
        lane->behind |= !batches[i].drained;
        if (needs_announcement(&batches[i]) && !lane->notified && !atomic_load(&lane->look) &&
            batches[i].shard->deferred_until_us == 0) {
            lane->unannounced_us = now;
        }
        if (outcome == OUTCOME_OK) {
            batches[i].turn = judge_rows(lane, &batches[i]);
            if (batches[i].turn == TURN_WORKED && defer(lane, &batches[i], (size_t)reads[i].limit)) {
                lane->read_n -= batches[i].n;
                batches[i] = (struct relay_batch){.shard = batches[i].shard, .turn = TURN_LATER};
            }
        } else {
            struct shard *s = batches[i].shard;
            s->limit = s->limit > 1 ? s->limit / 2 : 1; // they may be too large for one answer
            shard_later(s, LATER_MS);
            batches[i].turn = TURN_LATER;
        }
    }
}

// ---- deleting ----

static enum outcome delete_once(struct relay_lane *lane, struct relay_gone *const *wanted, size_t n,
                                struct arena *arena)
{
    size_t rows_n = 0;
    for (size_t i = 0; i < n; i++) {
        rows_n += wanted[i]->n;
    }
    struct ledger_delete *deletes = arena_array(arena, n, sizeof *deletes);
    struct ledger_gone *rows = arena_array(arena, rows_n, sizeof *rows);
    rows_n = 0;
    for (size_t i = 0; i < n; i++) {
        const struct relay_gone *g = wanted[i];
        deletes[i] = (struct ledger_delete){
            .shard = g->shard->number, .epoch = g->shard->epoch, .batch = g->batch};
        for (size_t k = 0; k < g->n; k++) {
            rows[rows_n++] = (struct ledger_gone){
                .item = (int32_t)i + 1, .seq = g->seqs[k], .event_id = g->event_ids[k]};
        }
    }
    struct ledger_deleted *answers = NULL;
    enum outcome outcome = ledger_events_delete(lane->lane, lane->relay->outbox->session, deletes,
                                                n, rows, rows_n, arena, &answers);
    for (size_t i = 0; i < n && outcome == OUTCOME_OK; i++) {
        wanted[i]->done = answers[i].outcome == OUTCOME_DELETED;
        if (answers[i].outcome == OUTCOME_BUSY) {
            shard_later(wanted[i]->shard, LOCKED_MS);
            wanted[i]->turn = TURN_LATER;
        } else if (!wanted[i]->done) {
            wanted[i]->turn = shard_regain(lane, wanted[i]->shard);
        }
    }
    return outcome;
}

static void give_up_deleting(struct relay_gone *const *wanted, size_t n, bool bug)
{
    for (size_t i = 0; i < n; i++) {
        if (bug) {
            shard_later(wanted[i]->shard, LATER_MS);
        }
        // Never publish again what may still be there: the start procedure looks first.
        wanted[i]->turn = TURN_RESTART;
    }
}

void shards_delete(struct relay_lane *lane, struct relay_gone *gone, size_t n)
{
    struct relay_gone **wanted = arena_array(lane->arena, n, sizeof(struct relay_gone *));
    struct arena *arena CLEANUP(arena_drop) = arena_new(); // of one try
    for (bool told = false;; told = true) {
        arena_reset(arena);
        size_t wanted_n = 0;
        for (size_t i = 0; i < n; i++) {
            if (gone[i].turn == TURN_WORKED && !gone[i].done) {
                wanted[wanted_n++] = &gone[i];
            }
        }
        if (wanted_n == 0) {
            return;
        }
        enum outcome outcome = delete_once(lane, wanted, wanted_n, arena);
        if (outcome == OUTCOME_OK) {
            continue;
        }
        if (!told) {
            log_event(LOG_WARN, "relay.delete_again", LOG_INT("shard", wanted[0]->shard->number),
                      LOG_INT("shards", wanted_n), LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(lane->lane)));
        }
        if (wanted_n > 1 && fence_may_be_one(lane->lane, outcome)) {
            for (size_t i = 0; i < wanted_n; i++) {
                shards_delete(lane, wanted[i], 1);
            }
            return;
        }
        bool bug = outcome_class(outcome) == CLASS_BUG || outcome == OUTCOME_ITEM_ERROR;
        if (bug || atomic_load(&lane->relay->stop)) {
            give_up_deleting(wanted, wanted_n, bug);
            return;
        }
        (void)!fence_again(lane->lane, DELETE_AGAIN_MS * CLOCK_MS);
        lane_alive(lane);
    }
}

// Kept by the shard: a row that somebody has locked may outlast the round.
static void keep_published(const struct relay_lane *lane, const struct relay_batch *b)
{
    struct shard *s = b->shard;
    size_t n = s->published_n + b->n;
    // A loss is detected by the batch's last event. Only after a read of all rows is the next
    // transaction's last event newer than these.
    if (!b->drained || n > EXTEND_ROWS || !relay_exactly_once(lane->relay)) {
        s->delete_due_us = 0;
    } else if (s->published_n == 0) {
        s->delete_due_us = clock_deadline_us(EXTEND_MS * CLOCK_MS);
    }
    s->published_seqs = memory_resize(s->published_seqs, n, sizeof *s->published_seqs);
    s->published_ids = memory_resize(s->published_ids, n, sizeof *s->published_ids);
    for (size_t i = 0; i < b->n; i++) {
        s->published_seqs[s->published_n] = b->rows[i].seq;
        s->published_ids[s->published_n++] = b->rows[i].event_id;
    }
    s->published_open_xid = b->rows[0].open_xid;
    s->published_next_xid = b->rows[0].next_xid;
    s->published_us = clock_mono_us();
    s->published_ended = false;
}

// Whether the next transaction may follow without a delete. It may not before the last one has ended
// everywhere, because an abort would take a hanging transaction's events with it.
static bool may_extend(const struct shard *s)
{
    return s->published_ended && clock_mono_us() < s->delete_due_us;
}

static void delete_published(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    if (relay_exactly_once(lane->relay)) {
        batches_await_ends(lane, batches, n);
    }
    struct relay_gone *gone = arena_array(lane->arena, n, sizeof *gone);
    for (size_t i = 0; i < n; i++) {
        const struct shard *s = batches[i].shard;
        gone[i] = (struct relay_gone){.shard = batches[i].shard,
                                      .batch = DB_INT(s->batch + 1),
                                      .seqs = s->published_seqs,
                                      .event_ids = s->published_ids,
                                      .n = s->published_n,
                                      .turn = may_extend(s) ? TURN_IDLE : batches[i].turn};
    }
    shards_delete(lane, gone, n);
    for (size_t i = 0; i < n; i++) {
        struct shard *s = batches[i].shard;
        batches[i].turn = gone[i].turn == TURN_IDLE ? batches[i].turn : gone[i].turn;
        if (gone[i].done) {
            relay_mark_move(&s->mark, s->published_seqs[s->published_n - 1], s->published_open_xid,
                            s->published_next_xid);
            s->batch++;
            s->published_n = 0;
            s->delete_due_us = 0;
            shard_forget_omitted(s);
        }
    }
}

// ---- the round ----

static void count_published(struct relay_lane *lane, const struct ledger_event *rows, size_t n)
{
    struct span types[TYPES_COUNTED];
    uint64_t counts[TYPES_COUNTED];
    size_t types_n = 0;
    for (size_t i = 0; i < n; i++) {
        size_t at = 0;
        while (at < types_n && !span_eq(types[at], rows[i].type)) {
            at++;
        }
        if (at == TYPES_COUNTED) {
            at--; // the metric lumps rare types together as well
        } else if (at == types_n) {
            types[types_n] = rows[i].type;
            counts[types_n++] = 0;
        }
        counts[at]++;
    }
    for (size_t at = 0; at < types_n; at++) {
        metric_add(METRIC_EVENTS_PUBLISHED, LABELS(arena_dup_text(lane->arena, types[at])),
                   counts[at]);
    }
}

// For `holdfast up` to print. Every way to submit, including enqueue(), passes through here.
static void log_dropped_submissions(const struct ledger_event *rows, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        if (span_eq_text(rows[i].type, "submission.duplicate") ||
            span_eq_text(rows[i].type, "submission.rejected")) {
            log_event(LOG_INFO, "relay.no_new_run", LOG_SPAN("type", rows[i].type),
                      LOG_SPAN("tenant_id", rows[i].tenant_id),
                      LOG_SPAN("task_id", rows[i].task_id));
        }
    }
}

// Those with something to publish, to the front.
static size_t live_first(struct relay_batch *batches, size_t n)
{
    size_t live = 0;
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED && batches[i].rows != NULL &&
            batches[i].rows[0].outcome == OUTCOME_OK) {
            struct relay_batch b = batches[i];
            batches[i] = batches[live];
            batches[live++] = b;
        }
    }
    return live;
}

static void after_publishing(struct relay_lane *lane, const struct relay_batch *b)
{
    if (b->shard->published_n > 0) {
        STOP_POINT("relay.after_extension");
    }
    keep_published(lane, b);
    batch_moves_bookmark(b);
    b->shard->restamps &= !b->drained;
    shard_works(lane, b->shard);
    fit_limit(b->shard, b->rows, b->n, lane->relay->outbox->config->relay.batch);
    metric_add(METRIC_RELAY_BATCHES, LABELS("committed"), 1);
    count_published(lane, b->rows, b->n);
    if (lane->relay->outbox->config->pod.development) {
        log_dropped_submissions(b->rows, b->n);
    }
    trace_results(b->rows, b->n, b->shard->to->topic);
}

static void publish_rows(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    int64_t begun_us = clock_mono_us();
    STOP_POINT("relay.after_read");
    if (atomic_load(&lane->relay->strict) &&
        ledger_barrier(lane->lane, lane->arena) != OUTCOME_OK) {
        for (size_t i = 0; i < n; i++) {
            shard_later(batches[i].shard, LATER_MS);
            batches[i].turn = TURN_LATER;
        }
        return;
    }
    if (relay_exactly_once(lane->relay)) {
        batches_publish(lane, batches, n);
    } else {
        batches_publish_plainly(lane, batches, n);
    }
    STOP_POINT("relay.after_kafka_commit");
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED) {
            after_publishing(lane, &batches[i]);
        }
    }
    delete_published(lane, batches, n);
    STOP_POINT("relay.after_delete");
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED) {
            metric_observe(METRIC_RELAY_BATCH_SECONDS, NO_LABELS,
                           (double)(clock_mono_us() - begun_us) / 1e6);
        }
    }
}

// Those whose last batch could not be deleted yet, to the end: this round is for that.
static size_t split_undeleted(struct relay_batch *batches, size_t n)
{
    size_t front = 0;
    for (size_t i = 0; i < n; i++) {
        struct relay_batch b = batches[i];
        if (b.shard->published_n == 0 || may_extend(b.shard)) {
            batches[i] = batches[front];
            batches[front++] = b;
        } else {
            batches[i].turn = TURN_WORKED;
        }
    }
    return front;
}

void lane_delete_published(struct relay_lane *lane)
{
    size_t n = 0;
    for (size_t i = 0; i < lane->shards_n; i++) {
        struct shard *s = &lane->shards[i];
        s->delete_due_us = 0;
        if (s->published_n > 0 && s->published_ended) {
            lane->batches[n++] = (struct relay_batch){.shard = s, .turn = TURN_WORKED};
        }
    }
    if (n > 0) {
        delete_published(lane, lane->batches, n);
    }
}

void lane_publish(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        shard_count_held_back(lane, batches[i].shard);
    }
    size_t ready = split_undeleted(batches, n);
    if (ready < n) {
        delete_published(lane, batches + ready, n - ready);
    }
    if (ready > 0) {
        read_rows(lane, batches, ready);
    }
    size_t live = live_first(batches, ready);
    if (live > 0) {
        publish_rows(lane, batches, live);
    }
    batches_store_bookmark(lane, batches, n);
}
