#include "pool/ingest/held_int.h"

#include <stdlib.h>

#include "base/memory.h"
#include "base/metric.h"

/* A paused partition delivers nothing more, so there is normally one for each partition. */
struct held_record {
    struct held_record *next;
    struct broker_record *record;
};

static bool is_from(const struct broker_record *record, const char *topic, int32_t partition)
{
    return record->partition == partition && strcmp(record->topic, topic) == 0;
}

static const struct held_record *first_of(const struct held *held, const char *topic,
                                          int32_t partition)
{
    const struct held_record *h = held->first;
    while (h != NULL && !is_from(h->record, topic, partition))
        h = h->next;
    return h;
}

static void count_partition(const struct held *held, const char *topic, int32_t partition, int by)
{
    if (first_of(held, topic, partition) == NULL)
        metric_move(METRIC_SCHEMA_WAITING, LABELS(topic), by);
}

/* The record itself may already belong to another thread. */
static void unlink_record(struct held_record **link)
{
    struct held_record *h = *link;
    *link = h->next;
    free(h);
}

void held_offer(struct held *held, struct broker_consumer *consumer, struct broker_record *record,
                held_take_fn *take, void *opaque)
{
    if (first_of(held, record->topic, record->partition) == NULL && take(opaque, record))
        return;
    count_partition(held, record->topic, record->partition, 1);
    broker_hold(consumer, record->topic, record->partition, true);
    struct held_record **link = &held->first;
    while (*link != NULL)
        link = &(*link)->next;
    *link = memory_new(1, sizeof(**link));
    (*link)->record = record;
}

void held_retry(struct held *held, struct broker_consumer *consumer, held_take_fn *take,
                void *opaque)
{
    for (struct held_record **link = &held->first; *link != NULL;) {
        struct broker_record *record = (*link)->record;
        char *topic CLEANUP(memory_drop) = memory_copy_text(record->topic);
        int32_t partition = record->partition;
        if (first_of(held, topic, partition) != *link || !take(opaque, record)) {
            link = &(*link)->next;
            continue;
        }
        unlink_record(link);
        count_partition(held, topic, partition, -1);
        if (first_of(held, topic, partition) == NULL)
            broker_hold(consumer, topic, partition, false);
    }
}

void held_drop(struct held *held, const char *topic, int32_t partition)
{
    for (struct held_record **link = &held->first; *link != NULL;) {
        struct broker_record *record = (*link)->record;
        if (topic != NULL && !is_from(record, topic, partition)) {
            link = &(*link)->next;
            continue;
        }
        unlink_record(link);
        count_partition(held, record->topic, record->partition, -1);
        broker_record_free(record);
    }
}
