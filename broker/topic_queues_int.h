/* A prefetch queue for each topic of a consumer, so that one topic's backlog does not delay the
 * records of another. Thread: the one that polls. */
#ifndef HOLDFAST_BROKER_TOPIC_QUEUES_INT_H
#define HOLDFAST_BROKER_TOPIC_QUEUES_INT_H

#include "broker/broker_int.h"

struct topic_queues;

/* Copies the names. Returns NULL if the process has no descriptor left. */
MUST_CHECK struct topic_queues *topic_queues_new(rd_kafka_t *rk, const char *const *topics,
                                                 size_t n);
/* Call before the client is closed. NULL is allowed. */
void topic_queues_free(struct topic_queues *queues);
/* Replaces rd_kafka_incremental_assign(). */
rd_kafka_error_t *topic_queues_assign(struct topic_queues *queues,
                                      const rd_kafka_topic_partition_list_t *list);
/* Limits a topic to 100 messages a second, or lifts that limit. */
void topic_queues_trickle(struct topic_queues *queues, const char *topic, bool trickles);
/* Replaces rd_kafka_consumer_poll(), but may return NULL early. */
rd_kafka_message_t *topic_queues_poll(struct topic_queues *queues, int timeout_ms);
bool topic_queues_are_empty(const struct topic_queues *queues);

#endif
