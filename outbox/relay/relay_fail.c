// outbox/relay/relay_fail.c: a pod that cannot publish, for it is cut off from Kafka or may not
// write there. It holds its shards by PostgreSQL, which it does reach: left alone it would keep
// them for ever.
#include "outbox/relay/relay_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"

enum {
    TOPIC_CHECK_MS = 5000,
    BARRED_MS = 5000, // until a person acts
    GIVE_UP_US = 30 * 1000 * 1000,
};

void shard_failed(struct relay_lane *lane, struct shard *s)
{
    struct relay *relay = lane->relay;
    int64_t now = clock_mono_us();
    if (lane->routes) { // one topic's trouble says nothing about the pod
        s->failing_us = s->failing_us != 0 ? s->failing_us : now;
        s->gives_up = now - s->failing_us >= GIVE_UP_US;
        return;
    }
    if (lane->failing_us == 0) {
        lane->failing_us = now;
    }
    if (s->failing_us == 0) {
        s->failing_us = lane->failing_us;
    }
    if (now - s->failing_us >= GIVE_UP_US && !atomic_exchange(&relay->failing, true)) {
        atomic_store(&relay->topic_checked, false);
        log_event(LOG_ERROR, "relay.cannot_publish", LOG_INT("shard", s->number),
                  LOG_INT("for_ms", (now - s->failing_us) / CLOCK_MS),
                  LOG_TEXT("detail", "this pod cannot publish to Kafka; its shards move to other "
                                     "pods, if any can publish"));
    }
}

void shard_barred(struct relay_lane *lane, struct shard *s, const struct broker_error *error)
{
    shard_failed(lane, s);
    metric_add(METRIC_RELAY_BATCHES, LABELS("barred"), 1);
    log_event(LOG_ERROR, "relay.barred", LOG_INT("shard", s->number),
              LOG_TEXT("topic", s->to->topic), LOG_TEXT("detail", error->text));
    shard_later(s, BARRED_MS);
}

void shard_works(struct relay_lane *lane, struct shard *s)
{
    lane->failing_us = s->failing_us = 0;
}

// The read-back of a shard rests on its partition being its own and keeping its last record.
bool relay_topic_is_good(struct relay *relay)
{
    if (!relay_exactly_once(relay) || atomic_load(&relay->topic_checked)) {
        return true;
    }
    struct broker_topic topics[BROKER_TOPIC_ROLES];
    const struct config_topics *config = &relay->outbox->config->topics;
    broker_topics_of(config->prefix, (int32_t)config->partitions, atomic_load(&relay->shards),
                     topics);
    struct broker_topic_state state = {0};
    struct broker_error error = {.text = ""};
    enum broker_result result = broker_topics_check(relay->outbox->broker, &topics[BROKER_RELAY], 1,
                                                    TOPIC_CHECK_MS, &state, &error);
    bool good = result == BROKER_OK && state.exists && state.ok;
    if (!good) {
        log_event(LOG_ERROR, "relay.topic_refused", LOG_TEXT("topic", relay->results.state_topic),
                  LOG_TEXT("detail", result == BROKER_OK ? state.detail : error.text));
    }
    atomic_store(&relay->topic_checked, good);
    return good;
}
