// outbox/relay/relay_batch.c: publishing the batches that a lane has read, each in a Kafka
// transaction of its shard's own producer, with its identity in it. While one is committed the
// others' events are on their way.
#include "outbox/relay/relay_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/stop_point.h"

enum {
    LATER_MS = 200,
    BLOCKED_MS = 5000,
};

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

// The shard restarts even so: a late marker of the previous transaction can have committed a part.
// What the broker refuses may be too much together (its limit counts what travels in one piece):
// fewer at a time, and what it refuses alone goes without body.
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
    enum broker_cause cause = broker_cause_of(error->text);
    if (cause == BROKER_CAUSE_TIMESTAMP && lane->routes && !s->restamps) {
        s->restamps = true;
    } else if (!refused) {
        shard_failed(lane, s);
        ask_for_fewer(s);
        shard_later(s, LATER_MS);
    } else if (n > 1 && !identified) {
        s->limit = (int32_t)(n / 2);
    } else if (!shard_refusal_lasts(s, (int64_t)seq, cause)) {
        shard_later(s, LATER_MS);
    } else if (seq == 0 || !shard_omit_more(lane, s, (int64_t)seq)) {
        // The topic's limit is below what any event needs.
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
        if (b->messages[i].topic != b->shard->to->topic) { // the identity notes each dead letter
            shard_omit(b->shard, b->rows[i].seq);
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
        while (result == BROKER_REFUSED && shard_omit_more(lane, s, seq)) {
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
