/* Records that wait for a schema or for connect_types. Their partition is paused, and other
 * partitions continue. Thread: ingest. */
#ifndef HOLDFAST_POOL_INGEST_HELD_INT_H
#define HOLDFAST_POOL_INGEST_HELD_INT_H

#include "broker/broker.h"

/* Starts zeroed. */
struct held {
    struct held_record *first; /* in the order of arrival */
};

/* True: it has taken the record. False: the record must wait, and stays with the caller. */
typedef bool held_take_fn(void *opaque, struct broker_record *record);

/* Takes the record. It goes to `take` now unless it would overtake one that waits. */
void held_offer(struct held *held, struct broker_consumer *consumer, struct broker_record *record,
                held_take_fn *take, void *opaque);
/* Offers the waiting records again, and resumes the partitions that have none left. */
void held_retry(struct held *held, struct broker_consumer *consumer, held_take_fn *take,
                void *opaque);
/* Frees the records of a partition, or with a NULL topic all records, without committing their
 * offsets. The partition's next owner reads them again. */
void held_drop(struct held *held, const char *topic, int32_t partition);

#endif
