/* Monitors a consumer's partitions for lag, stalls, records removed unread, and recreated topics.
 *
 * librdkafka 2.0 does not expose topic IDs, and keeps its fetch offset when a topic is recreated.
 * Kafka deletes a group's offsets with the topic, so a committed offset that has disappeared
 * identifies a new topic. The next commit would erase that evidence: every commit must pass through
 * broker_monitor_verify first.
 *
 * Findings are logged and counted here. Thread: any, unless stated otherwise. */
#ifndef HOLDFAST_BROKER_MONITOR_INT_H
#define HOLDFAST_BROKER_MONITOR_INT_H

#include "broker/broker_int.h"

struct broker_monitor;

/* Starts a thread that calls `commit` every interval_us and measures lag. `client` and `rk` must
 * outlive the monitor. Returns NULL if the thread cannot start. */
struct broker_monitor *broker_monitor_start(struct broker_client *client, rd_kafka_t *rk,
                                            const struct broker_consumer_options *options,
                                            struct broker_offsets *offsets, int64_t interval_us,
                                            void (*commit)(struct broker_client *client));
/* Joins the thread; the other functions remain usable. Call once, before broker_monitor_free. */
void broker_monitor_stop(struct broker_monitor *m);
void broker_monitor_free(struct broker_monitor *m);

/* Notes an assignment or a revocation. A revocation must not overlap broker_monitor_verify. */
void broker_monitor_assigned(struct broker_monitor *m, const rd_kafka_topic_partition_list_t *list,
                             bool assigned);
/* Notes a record or end-of-partition event, before its offset can be committed. */
void broker_monitor_received(struct broker_monitor *m, const rd_kafka_message_t *message);
/* Notes that these partitions were paused until now. */
void broker_monitor_resumed(struct broker_monitor *m, const rd_kafka_topic_partition_list_t *list);
/* Notes an error which shows that the client is fetching its partition. */
void broker_monitor_responded(struct broker_monitor *m, const rd_kafka_message_t *error);
/* Notes a poll that returned nothing. */
void broker_monitor_drained(struct broker_monitor *m);
/* Notes the response to a successful commit. */
void broker_monitor_committed(struct broker_monitor *m,
                              const rd_kafka_topic_partition_list_t *list);

/* Fetches the group's offsets and returns the offsets that are safe to commit, or NULL if there are
 * none. Takes ownership of `wanted` (may be NULL); the caller destroys the result. A recreated
 * topic marks the client as failed: its replacement finds no offsets and reads from the start. */
rd_kafka_topic_partition_list_t *broker_monitor_verify(struct broker_monitor *m,
                                                       rd_kafka_topic_partition_list_t *wanted,
                                                       int timeout_ms);

#endif
