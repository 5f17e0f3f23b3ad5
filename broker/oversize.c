/* Records that are far too large to hold. Compression lets a few kilobytes in Kafka stand for
 * gigabytes. A monitored consumer hands out such a record without its value. */
#include "broker/oversize_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/memory.h"
#include "base/outage.h"
#include "schemas/codec/canon.h"

enum {
    RECORD_BYTES_MAX = 16 << 20,
    METADATA_BYTES_MAX = 256 << 10, /* key and headers that a dead letter can surely carry */
    PROBE_MS = 10000,
};

struct broker_owned_record *oversize_record_of(const rd_kafka_message_t *message)
{
    size_t metadata = broker_metadata_bytes(message);
    if (message->len + metadata <= RECORD_BYTES_MAX)
        return broker_record_of(message);
    char omitted[sizeof(struct digest) + 32];
    (void)snprintf(omitted, sizeof omitted, "%zu %s", message->len,
                   digest_bytes((struct span){message->payload, message->len}).text);
    return broker_record_without_value(message, metadata <= METADATA_BYTES_MAX, omitted);
}

static bool is_batch(const struct stuck_batch *batch, const rd_kafka_message_t *error)
{
    return batch->partition == error->partition && batch->first == error->offset &&
           strcmp(batch->topic, rd_kafka_topic_name(error->rkt)) == 0;
}

/* The client repeats the error twice a second, so the end of each batch is looked up only once. */
static const struct stuck_batch *find_batch(struct stuck_batches *all, struct broker *broker,
                                            const rd_kafka_message_t *error)
{
    for (size_t i = 0; i < all->n; i++)
        if (is_batch(&all->items[i], error))
            return &all->items[i];
    struct stuck_batch batch = {.partition = error->partition, .first = error->offset};
    (void)snprintf(batch.topic, sizeof batch.topic, "%s", rd_kafka_topic_name(error->rkt));
    if (broker_unreadable_end(broker, batch.topic, batch.partition, batch.first, PROBE_MS,
                              &batch.end, NULL) != BROKER_OK)
        return NULL;
    log_event(LOG_ERROR, "kafka.batch_unreadable", LOG_TEXT("topic", batch.topic),
              LOG_INT("partition", batch.partition), LOG_INT("offset", batch.first),
              LOG_INT("count", batch.end - batch.first),
              LOG_TEXT("detail", rd_kafka_message_errstr(error)));
    all->items = memory_resize(all->items, all->n + 1, sizeof *all->items);
    all->items[all->n] = batch;
    return &all->items[all->n++];
}

bool oversize_skip(struct stuck_batches *all, struct broker *broker, const char *group,
                   const rd_kafka_message_t *error)
{
    const struct stuck_batch *batch = find_batch(all, broker, error);
    if (!batch)
        return false;
    if (batch->end == batch->first + 1)
        return rd_kafka_seek(error->rkt, batch->partition, batch->end, PROBE_MS) ==
               RD_KAFKA_RESP_ERR_NO_ERROR;
    char detail[OUTAGE_DETAIL_SIZE];
    (void)snprintf(
        detail, sizeof detail,
        "cannot decompress offsets %lld to %lld of %s partition %d. To skip them, stop "
        "the pods and run: kafka-consumer-groups.sh --bootstrap-server BROKER --group %s "
        "--topic %s:%d --reset-offsets --to-offset %lld --execute",
        (long long)batch->first, (long long)batch->end - 1, batch->topic, (int)batch->partition,
        group, batch->topic, (int)batch->partition, (long long)batch->end);
    outage_note(OUTAGE_KAFKA_BATCH, detail);
    return false;
}
