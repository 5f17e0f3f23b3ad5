/* Records that are far too large to hold. Thread: the one that polls. */
#ifndef HOLDFAST_BROKER_OVERSIZE_INT_H
#define HOLDFAST_BROKER_OVERSIZE_INT_H

#include "broker/broker_int.h"

/* The batches that a consumer could not decompress. Zero: none. Its owner frees `items`. */
struct stuck_batches {
    struct stuck_batch {
        char topic[256];
        int32_t partition;
        int64_t first, end; /* offsets; `end` is the next batch's */
    } *items;
    size_t n;
};

/* As broker_record_of(), but a record of more than 16 MiB is copied without its value. */
struct broker_owned_record *oversize_record_of(const rd_kafka_message_t *message);
/* Handles the client's error for a batch that it cannot decompress. True: the batch has one record,
 * and the partition continues behind it; the caller must hand out a record for its offset. A larger
 * batch may have valid records, so it is reported as an outage, for an operator to skip. */
bool oversize_skip(struct stuck_batches *all, struct broker *broker, const char *group,
                   const rd_kafka_message_t *error);

#endif
