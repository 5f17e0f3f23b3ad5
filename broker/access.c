/* Whether the login may use a consumer group, and read or write a topic. */
#include <stdio.h>

#include "base/clock.h"
#include "base/outage.h"
#include "broker/broker_int.h"

enum { POLL_MS = 20 };

bool broker_has_denied_consumer(const struct broker *broker)
{
    return atomic_load(&broker->denied) > 0;
}

bool broker_has_denied_topic(const struct broker *broker)
{
    return atomic_load(&broker->denied_topics) > 0;
}

/* A denied coordinator lookup is reported to the consumer's queue, while the commit keeps waiting.
 */
static rd_kafka_resp_err_t await_commit(rd_kafka_t *rk, rd_kafka_queue_t *queue, int timeout_ms)
{
    for (int64_t end_us = clock_deadline_us(timeout_ms * CLOCK_MS); clock_mono_us() < end_us;) {
        rd_kafka_event_t *event = rd_kafka_queue_poll(queue, POLL_MS);
        if (event != NULL) {
            rd_kafka_resp_err_t err = rd_kafka_event_error(event);
            rd_kafka_event_destroy(event);
            return err;
        }
        rd_kafka_message_t *message = rd_kafka_consumer_poll(rk, 0);
        if (message == NULL)
            continue;
        rd_kafka_resp_err_t err = message->err;
        rd_kafka_message_destroy(message);
        if (err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED)
            return err;
    }
    return RD_KAFKA_RESP_ERR__TIMED_OUT;
}

/* Commits to a partition that cannot exist: Kafka checks the ACLs before the partition. */
rd_kafka_resp_err_t broker_probe_read(struct broker *broker, const char *group, const char *topic,
                                      int timeout_ms)
{
    const struct broker_setting fixed[] = {{"group.id", group}, {NULL, NULL}};
    struct broker_client client = {.released = true}; /* the expected failure is not logged */
    rd_kafka_t *rk = NULL;
    if (broker_client_new(broker, RD_KAFKA_CONSUMER, fixed, NULL, &client, &rk, NULL) != BROKER_OK)
        return RD_KAFKA_RESP_ERR__FAIL;
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(list, topic, INT32_MAX)->offset = 0;
    rd_kafka_resp_err_t err = rd_kafka_commit_queue(rk, list, queue, NULL, NULL);
    if (!err)
        err = await_commit(rk, queue, timeout_ms);
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_queue_destroy(queue);
    rd_kafka_destroy_flags(rk, RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
    return err;
}

bool broker_group_is_denied(struct broker *broker, const char *group, const char *topic,
                            int timeout_ms)
{
    return broker_probe_read(broker, group, topic, timeout_ms) ==
           RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED;
}

bool broker_topic_is_denied(struct broker *broker, const char *group, const char *topic,
                            int timeout_ms)
{
    return broker_probe_read(broker, group, topic, timeout_ms) ==
           RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
}

void broker_note_denial(rd_kafka_t *rk, rd_kafka_resp_err_t err)
{
    const struct broker_client *client = rd_kafka_opaque(rk);
    if (err == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED)
        atomic_store(&client->broker->write_refused, true);
    if (err != RD_KAFKA_RESP_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
        return;
    char id[256] = "";
    char detail[sizeof id + 64];
    (void)rd_kafka_conf_get(rd_kafka_conf(rk), "transactional.id", id, &(size_t){sizeof id - 1});
    (void)snprintf(detail, sizeof detail, "WRITE is denied on transactional ID %s", id);
    outage_note(OUTAGE_KAFKA_TRANSACTIONS, detail);
}
