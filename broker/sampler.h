/* Samples where the partitions of some topics end, and tells how far a consumer has got in each.
 *
 * A monitored consumer that is opened with the object takes a sample about every two seconds. The
 * object must outlive such consumers, of which there is one at a time. Thread: any. */
#ifndef HOLDFAST_BROKER_SAMPLER_H
#define HOLDFAST_BROKER_SAMPLER_H

#include "base/arena.h"
#include "broker/broker.h"

/* A partition that was assigned to the consumer. Offsets are negative if unknown. */
struct broker_end {
    int32_t partition;
    int64_t end;       /* every record that Kafka held at the time of the sample is below it */
    int64_t position;  /* every record below it is done, as of broker_sampler_read() */
    bool own;          /* the position is this consumer's, and not the group's committed offset */
    int64_t committed; /* the group's verified offset; negative if unknown */
};

struct broker_topic_ends {
    int32_t count; /* of the topic's partitions; 0: it does not exist; negative: unknown */
    struct broker_end *ends;
    size_t end_count;
};

struct broker_sampler;

/* Copies the names. */
MUST_CHECK struct broker_sampler *broker_sampler_new(const char *const *topics, size_t n);
void broker_sampler_free(struct broker_sampler *sampler);

/* Returns the latest sample in `arena`, one item per topic in the order of broker_sampler_new().
 * *ret_at_us is its monotonic time, or 0 before the first. */
struct broker_topic_ends *broker_sampler_read(struct broker_sampler *sampler, struct arena *arena,
                                              int64_t *ret_at_us);

#endif
