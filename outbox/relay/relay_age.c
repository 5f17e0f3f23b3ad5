// outbox/relay/relay_age.c: rows older than the result topic's retention.
#include "outbox/relay/relay_int.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"

enum {
    LOOK_US = 60 * 1000 * 1000,
    LOOK_SOON_US = 5 * 1000 * 1000, // while rows are held back: a person may be about to help
    LOOK_MS = 5000,
    MARGIN_MAX_MS = 5 * 60 * 1000,
};

struct db_int relay_max_age(const struct shard *s)
{
    int64_t ms = atomic_load(&s->to->max_age_ms);
    return ms > 0 ? DB_INT(ms) : DB_INT_NULL;
}

// Somewhat less than the retention: what a recovery finds missing must have been there while it
// read.
static int64_t max_age_of(int64_t retention_ms)
{
    if (retention_ms < 0) {
        return 0;
    }
    int64_t margin_ms = retention_ms / 10 < MARGIN_MAX_MS ? retention_ms / 10 : MARGIN_MAX_MS;
    return retention_ms - margin_ms > 0 ? retention_ms - margin_ms : 1;
}

void relay_look_at_retention(struct relay *relay, struct relay_destination *to)
{
    if (!relay_exactly_once(relay)) {
        return;
    }
    struct broker_topic topic = {.partitions = 1};
    (void)snprintf(topic.name, sizeof topic.name, "%s", to->topic);
    struct broker_topic_state state = {0};
    struct broker_error error = {.text = ""};
    if (broker_topics_check(relay->outbox->broker, &topic, 1, LOOK_MS, &state, &error) !=
        BROKER_OK) {
        log_event(LOG_WARN, "relay.retention_unknown", LOG_TEXT("topic", to->topic),
                  LOG_TEXT("detail", error.text));
        return;
    }
    atomic_store(&to->max_age_ms, max_age_of(state.retention_ms));
    atomic_store(&to->max_bytes, state.max_message_bytes);
}

// One lane looks for all.
static void look_when_due(struct relay *relay, struct relay_destination *to, bool soon)
{
    int64_t now = clock_mono_us();
    int64_t last = atomic_load(&to->retention_us);
    if (now - last >= (soon ? LOOK_SOON_US : LOOK_US) &&
        atomic_compare_exchange_strong(&to->retention_us, &last, now)) {
        relay_look_at_retention(relay, to);
    }
}

bool relay_too_large(struct relay *relay, struct relay_destination *to,
                     const struct broker_message *message)
{
    if (!broker_exceeds_limit(relay->outbox->broker, message, atomic_load(&to->max_bytes))) {
        return false;
    }
    look_when_due(relay, to, true);
    return broker_exceeds_limit(relay->outbox->broker, message, atomic_load(&to->max_bytes));
}

void shard_count_held_back(struct relay_lane *lane, struct shard *s)
{
    int64_t now = clock_mono_us();
    if (now < s->count_us) {
        return;
    }
    look_when_due(lane->relay, s->to, s->held_back > 0);
    struct db_int max_age_ms = relay_max_age(s);
    struct ledger_position position = {.held_back = 0};
    s->count_us = now + LOOK_SOON_US; // asked again then, not before each batch, when it fails
    if (!max_age_ms.is_null &&
        ledger_position(lane->lane, s->number, max_age_ms, lane->arena, &position) != OUTCOME_OK) {
        return;
    }
    char number[12];
    (void)snprintf(number, sizeof number, "%d", (int)s->number);
    metric_set(METRIC_EVENTS_HELD_BACK, LABELS(number), (double)position.held_back);
    if (position.held_back != s->held_back) {
        log_event(position.held_back > 0 ? LOG_ERROR : LOG_INFO, "relay.held_back",
                  LOG_INT("shard", s->number), LOG_INT("events", position.held_back),
                  LOG_INT("max_age_ms", max_age_ms.v), LOG_TEXT("topic", s->to->topic),
                  LOG_TEXT("detail", "events older than the retention of their topic are not "
                                     "published; raise its retention.ms above their age"));
        s->mark = (struct relay_mark){0}; // reads have passed them by
    }
    s->held_back = position.held_back;
    s->count_us = now + (s->held_back > 0 ? LOOK_SOON_US : LOOK_US);
}
