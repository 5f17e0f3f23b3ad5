// Publishes without transactions, for relay.mode = at_least_once. An event can be repeated, but it
// never overtakes an earlier one of its partition.
#include "outbox/relay/relay_int.h"

#include <stdio.h>

#include "base/log.h"

enum {
    LATER_MS = 200,
    BLOCKED_MS = 5000,
};

struct delivery {
    enum broker_result result;
    enum broker_cause cause;
    struct broker_error *error; // of the batch
};

static void on_delivered(void *opaque, enum broker_result result, UNUSED int32_t partition,
                         UNUSED int64_t offset, const char *text)
{
    struct delivery *delivery = opaque;
    delivery->result = result;
    delivery->cause = broker_cause_of(text);
    if (result != BROKER_OK) {
        (void)snprintf(delivery->error->text, sizeof delivery->error->text, "%s", text);
    }
}

// Returns when each message has its result. True: all are delivered.
static bool send_messages(struct relay_lane *lane, const struct broker_message *messages,
                          struct delivery *deliveries, size_t n)
{
    int timeout_ms = (int)lane->relay->outbox->config->relay.transaction_timeout_ms;
    if (lane->producer == NULL &&
        broker_producer_open_lingering(lane->relay->outbox->broker, &lane->producer,
                                       deliveries->error) != BROKER_OK) {
        lane->producer = NULL;
        return false;
    }
    for (size_t i = 0; i < n; i++) {
        enum broker_result result = broker_produce(lane->producer, &messages[i], on_delivered,
                                                   &deliveries[i], deliveries[i].error);
        if (result != BROKER_OK) {
            deliveries[i].result = result;
            break;
        }
    }
    if (broker_flush(lane->producer, timeout_ms) != BROKER_OK) {
        broker_producer_close(lane->producer); // runs the callbacks that point to `deliveries`
        lane->producer = NULL;
    }
    lane_alive(lane);
    bool delivered = true;
    for (size_t i = 0; i < n; i++) {
        delivered &= deliveries[i].result == BROKER_OK;
    }
    return delivered;
}

// Sends one request for each partition at a time, and stops at a failure. The client would send a
// queued request even after Kafka has refused the one before it.
static void send(struct relay_lane *lane, struct shard *s, const struct ledger_event *rows,
                 struct delivery *deliveries, size_t n)
{
    struct broker_message *messages = arena_array(lane->arena, n, sizeof *messages);
    for (size_t i = 0; i < n; i++) {
        messages[i] = relay_message_of(lane, s, &rows[i]);
        deliveries[i] = (struct delivery){.result = BROKER_RETRY, .error = deliveries[i].error};
    }
    bool delivered = true;
    for (size_t at = 0, count; at < n && delivered; at += count) {
        count = broker_count_fitting(lane->relay->outbox->broker, messages + at, n - at);
        delivered = send_messages(lane, messages + at, deliveries + at, count);
    }
    for (size_t i = 0; i < n; i++) {
        s->restamps |= lane->routes && deliveries[i].cause == BROKER_CAUSE_TIMESTAMP;
    }
}

// Omits as much of the row as the broker requires. False: it is still not delivered.
static bool send_alone(struct relay_lane *lane, struct shard *s, const struct ledger_event *row,
                       struct delivery *delivery)
{
    do {
        send(lane, s, row, delivery, 1);
    } while (
        delivery->result == BROKER_REFUSED &&
        (!shard_refusal_lasts(s, row->seq, delivery->cause) || shard_omit_more(lane, s, row->seq)));
    if (delivery->result == BROKER_REFUSED) {
        log_event(LOG_ERROR, "relay.event_refused", LOG_INT("shard", s->number),
                  LOG_INT("seq", row->seq), LOG_TEXT("detail", delivery->error->text));
    }
    return delivery->result == BROKER_OK;
}

// The broker refuses a whole request, so any of its rows may be the cause. Returns false if one
// stays refused.
static bool resend_refused(struct relay_lane *lane, const struct relay_batch *b,
                           struct delivery *deliveries)
{
    size_t end = b->n;
    while (end > 0 && deliveries[end - 1].result != BROKER_REFUSED) {
        end--;
    }
    for (size_t i = 0; i < end; i++) {
        if (deliveries[i].result != BROKER_OK &&
            !send_alone(lane, b->shard, &b->rows[i], &deliveries[i])) {
            return deliveries[i].result != BROKER_REFUSED;
        }
    }
    return true;
}

// Rows behind one with an unknown result are repeated with it, so that each key ends in order.
static void doubt_followers(struct delivery *deliveries, size_t n)
{
    for (size_t i = 1; i < n; i++) {
        if (deliveries[i - 1].result == BROKER_UNKNOWN) {
            deliveries[i].result = BROKER_UNKNOWN;
        }
    }
}

static void publish(struct relay_lane *lane, struct relay_batch *b)
{
    struct broker_error error = {.text = ""};
    struct delivery *deliveries = arena_array(lane->arena, b->n, sizeof *deliveries);
    for (size_t i = 0; i < b->n; i++) {
        deliveries[i].error = &error;
    }
    send(lane, b->shard, b->rows, deliveries, b->n);
    doubt_followers(deliveries, b->n);
    bool blocked = !resend_refused(lane, b, deliveries);

    struct ledger_event *delivered = arena_array(lane->arena, b->n, sizeof *delivered);
    size_t n = 0;
    for (size_t i = 0; i < b->n; i++) {
        if (deliveries[i].result == BROKER_OK) {
            delivered[n++] = b->rows[i];
        }
    }
    if (n < b->n) {
        log_event(LOG_WARN, "relay.not_delivered", LOG_INT("shard", b->shard->number),
                  LOG_INT("events", b->n - n), LOG_TEXT("detail", error.text));
        shard_later(b->shard, blocked ? BLOCKED_MS : LATER_MS);
        b->drained = false;
    }
    if (n == 0) {
        b->turn = TURN_LATER;
        if (!blocked) { // another pod would get the same refusal
            shard_failed(lane, b->shard);
        }
    }
    b->rows = delivered;
    b->n = n;
}

void batches_publish_plainly(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        publish(lane, &batches[i]);
    }
}
