// Publishes installation.replaced; see takeover.h.
#include "pool/ingest/takeover.h"

#include <stdio.h>

#include "base/clock.h"
#include "broker/routes.h"
#include "schemas/messages/result.h"

enum { KAFKA_MS = 15000 };

struct announcement {
    const struct config *cfg;
    struct arena *arena;
    struct broker_producer *producer;
    enum broker_result delivery; // the last failure
    struct broker_error *error;
};

static void on_delivery(void *opaque, enum broker_result result, int32_t, int64_t, const char *text)
{
    struct announcement *a = opaque;
    if (result != BROKER_OK) {
        a->delivery = result;
        (void)snprintf(a->error->text, sizeof a->error->text, "%s", text);
    }
}

// Clients recognise the event by its empty key and the header of `submission`, without parsing it.
static enum broker_result announce_in(struct announcement *a, const char *topic, int32_t partition)
{
    const struct result_event event = {.event_id = uuid_v7(),
                                       .tenant_id = SPAN_LIT(""),
                                       .task_id = SPAN_LIT(""),
                                       .type = SPAN_LIT("installation.replaced"),
                                       .at_us = clock_wall_us(),
                                       .body = SPAN_LIT("{}"),
                                       .submission = SPAN_LIT("-")};
    const struct result_options options = {
        .encoding = a->cfg->results.encoding == ENCODING_MSGPACK ? RESULT_MSGPACK : RESULT_JSON,
        .source = SPAN_LIT("/holdfast")};
    struct result record;
    result_encode(&event, &options, a->arena, &record);
    struct broker_header headers[RESULT_MAX_HEADERS];
    for (size_t i = 0; i < record.n_headers; i++)
        headers[i] = (struct broker_header){record.headers[i].name, record.headers[i].value};
    const struct broker_message message = {.topic = topic,
                                           .partition = partition,
                                           .key = SPAN_LIT(""),
                                           .value = record.value,
                                           .headers = headers,
                                           .header_count = record.n_headers};
    return broker_produce(a->producer, &message, on_delivery, a, a->error);
}

enum broker_result takeover_announce(struct broker *broker, const struct config *cfg,
                                     struct broker_error *ret_error)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct announcement a = {.cfg = cfg, .arena = arena, .delivery = BROKER_OK, .error = ret_error};
    const char **names = NULL;
    size_t n = 0;
    enum broker_result result =
        broker_result_topics(broker, cfg->topics.prefix, KAFKA_MS, arena, &names, &n, ret_error);
    if (result == BROKER_OK)
        result = broker_producer_open(broker, &a.producer, ret_error);
    for (size_t i = 0; result == BROKER_OK && i < n; i++) {
        struct broker_topic topic = {.partitions = 1};
        struct broker_topic_state state = {0};
        (void)snprintf(topic.name, sizeof topic.name, "%s", names[i]);
        result = broker_topics_check(broker, &topic, 1, KAFKA_MS, &state, ret_error);
        for (int32_t p = 0; result == BROKER_OK && state.exists && p < state.partitions; p++)
            result = announce_in(&a, names[i], p);
    }
    if (result == BROKER_OK && broker_flush(a.producer, KAFKA_MS) != BROKER_OK) {
        (void)snprintf(ret_error->text, sizeof ret_error->text, "a record was not acknowledged");
        result = BROKER_RETRY;
    }
    broker_producer_close(a.producer);
    return result == BROKER_OK ? a.delivery : result;
}
