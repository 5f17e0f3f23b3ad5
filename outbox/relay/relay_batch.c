// outbox/relay/relay_batch.c: publishing the batches that a lane has read, each in a Kafka
// transaction of its shard's own producer, with its identity in it. While one is committed the
// others' events are on their way.
#include "outbox/relay/relay_int.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/stop_point.h"

enum {
    LATER_MS = 200,
    BLOCKED_MS = 5000,
};

// ---- exactly once: one Kafka transaction ----

// A batch that takes longer than a transaction may last would take as long again.
static void ask_for_fewer(struct shard *s)
{
    s->limit = s->limit > 1 ? s->limit / 2 : 1;
}

enum turn shard_unclear(struct relay_lane *lane, struct shard *s, const char *step,
                        enum broker_result result, const struct broker_error *error)
{
    if (error->for_a_person) {
        shard_barred(lane, s, error);
        return TURN_RESTART;
    }
    if (result != BROKER_FENCED) {
        shard_failed(lane, s);
    }
    metric_add(METRIC_RELAY_BATCHES, LABELS(broker_result_word(result)), 1);
    log_event(LOG_WARN, "relay.restarts_shard", LOG_INT("shard", s->number), LOG_TEXT("step", step),
              LOG_TEXT("result", broker_result_word(result)), LOG_TEXT("detail", error->text));
    ask_for_fewer(s);
    shard_later(s, LATER_MS);
    return TURN_RESTART;
}

// Clearly aborted: nothing of it is visible, the same rows are read again. What the broker refuses
// may be too much together (its limit counts what travels in one piece): fewer at a time, and what
// it refuses alone goes without body.
static enum turn aborted(struct relay_lane *lane, struct shard *s, size_t n, const char *step,
                         enum broker_result result, const struct broker_error *error)
{
    uint64_t seq = 0; // 0: the identity's, or what the client itself would not take
    bool refused = broker_txn_refused(s->txn, &seq) || result == BROKER_REFUSED;
    bool identified = broker_txn_refused_alone(s->txn) && seq > 0 && !shard_omits(s, (int64_t)seq);
    if (error->for_a_person) {
        shard_barred(lane, s, error);
        return TURN_RESTART;
    }
    if (refused) { // the limit may have been lowered
        relay_look_at_retention(lane->relay, s->to);
    }
    if (!refused) {
        shard_failed(lane, s);
        ask_for_fewer(s);
        shard_later(s, LATER_MS);
    } else if (n > 1 && !identified) {
        s->limit = (int32_t)(n / 2);
    } else if (seq > 0 && !shard_omits(s, (int64_t)seq)) {
        shard_omit(s, (int64_t)seq);
    } else { // not even without its body: the topic's limit is below what any event needs
        log_event(LOG_ERROR, "relay.event_refused", LOG_INT("shard", s->number),
                  LOG_INT("seq", seq), LOG_TEXT("detail", error->text));
        shard_later(s, BLOCKED_MS);
    }
    metric_add(METRIC_RELAY_BATCHES, LABELS("aborted"), 1);
    log_event(LOG_WARN, "relay.batch_aborted", LOG_INT("shard", s->number), LOG_TEXT("step", step),
              LOG_INT("events", n), LOG_BOOL("refused", refused), LOG_TEXT("detail", error->text));
    return TURN_RESTART;
}

static enum turn abandon(struct relay_lane *lane, struct shard *s, size_t n, const char *step,
                         enum broker_result result, const struct broker_error *error)
{
    if (result == BROKER_UNKNOWN || result == BROKER_FENCED) {
        return shard_unclear(lane, s, step, result, error);
    }
    struct broker_error abort_error = {.text = ""};
    int timeout_ms = (int)lane->relay->outbox->config->relay.transaction_timeout_ms;
    enum broker_result abort = broker_txn_abort(s->txn, timeout_ms, &abort_error);
    if (abort != BROKER_OK) {
        return shard_unclear(lane, s, "abort", abort, error->for_a_person ? error : &abort_error);
    }
    return aborted(lane, s, n, step, result, error);
}

// Precedes the transactions: an event that took longer than their timeout would never be published.
static void encode(struct relay_lane *lane, struct relay_batch *b)
{
    b->messages = arena_array(lane->arena, b->n, sizeof *b->messages);
    for (size_t i = 0; i < b->n; i++) {
        STOP_POINT("relay.encoding");
        b->messages[i] = relay_message_of(lane, b->shard, &b->rows[i]);
        if (!shard_omits(b->shard, b->rows[i].seq) &&
            relay_too_large(lane->relay, b->shard->to, &b->messages[i])) {
            shard_omit(b->shard, b->rows[i].seq);
            b->messages[i] = relay_message_of(lane, b->shard, &b->rows[i]);
        }
        lane_alive(lane);
    }
}

static enum turn begin(struct relay_lane *lane, const struct relay_batch *b)
{
    struct broker_error error = {.text = ""};
    enum broker_result result = broker_txn_begin(b->shard->txn, &error);
    if (result != BROKER_OK) {
        return shard_unclear(lane, b->shard, "begin", result, &error);
    }
    struct broker_message identity = relay_identity_of(lane, b);
    result = broker_txn_produce(b->shard->txn, &identity, 0, &error);
    return result == BROKER_OK ? TURN_WORKED
                               : abandon(lane, b->shard, b->n, "identity", result, &error);
}

// All encoded before the first is handed over: what is handed over within a millisecond is
// announced to the transaction's coordinator in one request.
static enum broker_result produce_rows(struct relay_lane *lane, const struct relay_batch *b,
                                       struct broker_error *error)
{
    struct shard *s = b->shard;
    enum broker_result result = BROKER_OK;
    for (size_t i = 0; i < b->n && result == BROKER_OK; i++) {
        int64_t seq = b->rows[i].seq;
        result = broker_txn_produce(s->txn, &b->messages[i], (uint64_t)seq, error);
        if (result == BROKER_REFUSED && !shard_omits(s, seq)) {
            shard_omit(s, seq);
            struct broker_message without = relay_message_of(lane, s, &b->rows[i]);
            result = broker_txn_produce(s->txn, &without, (uint64_t)seq, error);
        }
    }
    return result;
}

// The identity and the events travel together. If Kafka forgets to abort them, the next start finds
// the events in the results topic (shard_settle). Behind another producer's hanging transaction it
// cannot, so there the identity goes first, and hangs with them.
static enum turn fill(struct relay_lane *lane, const struct relay_batch *b, int timeout_ms)
{
    struct broker_error error = {.text = ""};
    enum broker_result result =
        b->shard->foreign.known ? broker_txn_flush(b->shard->txn, timeout_ms, &error) : BROKER_OK;
    if (result == BROKER_OK) {
        result = produce_rows(lane, b, &error);
    }
    return result == BROKER_OK ? TURN_WORKED
                               : abandon(lane, b->shard, b->n, "produce", result, &error);
}

static enum turn commit(struct relay_lane *lane, const struct relay_batch *b, int timeout_ms)
{
    struct broker_error error = {.text = ""};
    enum broker_result result = broker_txn_commit(b->shard->txn, timeout_ms, &error);
    switch (result) {
    case BROKER_OK:
        return TURN_WORKED;
    case BROKER_RETRY:
        return aborted(lane, b->shard, b->n, "commit", result, &error);
    case BROKER_REFUSED:
    case BROKER_UNKNOWN:
    case BROKER_FENCED:
        return shard_unclear(lane, b->shard, "commit", result, &error);
    }
    CHECK(false);
    return TURN_LATER;
}

void batches_publish(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    int timeout_ms = (int)lane->relay->outbox->config->relay.transaction_timeout_ms;
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED) {
            encode(lane, &batches[i]);
        }
    }
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED) {
            batches[i].turn = begin(lane, &batches[i]);
        }
    }
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED) {
            batches[i].turn = fill(lane, &batches[i], timeout_ms);
            lane_alive(lane);
        }
    }
    STOP_POINT("relay.before_kafka_commit");
    for (size_t i = 0; i < n; i++) {
        if (batches[i].turn == TURN_WORKED) {
            batches[i].turn = commit(lane, &batches[i], timeout_ms);
            lane_alive(lane);
        }
    }
}

// ---- at least once: for brokers without transactions ----

struct delivery {
    enum broker_result result;
    struct broker_error *error; // of the batch
};

static void on_delivered(void *opaque, enum broker_result result, int32_t partition, int64_t offset,
                         const char *text)
{
    (void)partition, (void)offset;
    struct delivery *delivery = opaque;
    delivery->result = result;
    if (result != BROKER_OK) {
        (void)snprintf(delivery->error->text, sizeof delivery->error->text, "%s", text);
    }
}

// Returns when each has its result.
static void send(struct relay_lane *lane, struct shard *s, const struct ledger_event *rows,
                 struct delivery *deliveries, size_t n)
{
    int timeout_ms = (int)lane->relay->outbox->config->relay.transaction_timeout_ms;
    if (lane->producer == NULL && broker_producer_open(lane->relay->outbox->broker, &lane->producer,
                                                       deliveries->error) != BROKER_OK) {
        lane->producer = NULL;
        return;
    }
    for (size_t i = 0; i < n; i++) {
        struct broker_message message = relay_message_of(lane, s, &rows[i]);
        enum broker_result result = broker_produce(lane->producer, &message, on_delivered,
                                                   &deliveries[i], deliveries[i].error);
        if (result != BROKER_OK) {
            deliveries[i].result = result;
        }
    }
    if (broker_flush(lane->producer, timeout_ms) != BROKER_OK) {
        broker_producer_close(lane->producer); // its callbacks speak of this frame
        lane->producer = NULL;
    }
    lane_alive(lane);
}

// The broker refuses all that travelled together with what is too large: each of them alone, and
// only what it refuses then without its body. False: Kafka does not answer.
static bool send_alone(struct relay_lane *lane, struct shard *s, const struct ledger_event *row,
                       struct delivery *delivery)
{
    send(lane, s, row, delivery, 1);
    if (delivery->result == BROKER_REFUSED && !shard_omits(s, row->seq)) {
        shard_omit(s, row->seq);
        send(lane, s, row, delivery, 1);
    }
    if (delivery->result == BROKER_REFUSED) {
        log_event(LOG_ERROR, "relay.event_refused", LOG_INT("shard", s->number),
                  LOG_INT("seq", row->seq), LOG_TEXT("detail", delivery->error->text));
    }
    return delivery->result == BROKER_OK || delivery->result == BROKER_REFUSED;
}

// What Kafka has is deleted, the others come again: none is repeated for another's sake. What it
// refuses it would refuse from any pod.
static void keep_delivered(struct relay_lane *lane, struct relay_batch *b,
                           const struct delivery *deliveries)
{
    struct ledger_event *rows = arena_array(lane->arena, b->n, sizeof *rows);
    size_t n = 0, refused = 0;
    for (size_t i = 0; i < b->n; i++) {
        refused += deliveries[i].result == BROKER_REFUSED;
        if (deliveries[i].result == BROKER_OK) {
            rows[n++] = b->rows[i];
        }
    }
    if (n < b->n) {
        log_event(LOG_WARN, "relay.not_delivered", LOG_INT("shard", b->shard->number),
                  LOG_INT("events", b->n - n), LOG_TEXT("detail", deliveries->error->text));
        shard_later(b->shard, LATER_MS);
    }
    if (n == 0) {
        b->turn = TURN_LATER;
        if (refused == b->n) {
            shard_later(b->shard, BLOCKED_MS);
        } else {
            shard_failed(lane, b->shard);
        }
    }
    b->rows = rows;
    b->n = n;
}

static void publish_plainly(struct relay_lane *lane, struct relay_batch *b)
{
    struct broker_error error = {.text = ""};
    struct delivery *deliveries = arena_array(lane->arena, b->n, sizeof *deliveries);
    for (size_t i = 0; i < b->n; i++) {
        deliveries[i] = (struct delivery){.result = BROKER_RETRY, .error = &error};
    }
    send(lane, b->shard, b->rows, deliveries, b->n);
    bool answers = true;
    for (size_t i = 0; i < b->n && answers; i++) {
        if (deliveries[i].result == BROKER_REFUSED) {
            answers = send_alone(lane, b->shard, &b->rows[i], &deliveries[i]);
        }
    }
    keep_delivered(lane, b, deliveries);
}

void batches_publish_plainly(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        publish_plainly(lane, &batches[i]);
    }
}
