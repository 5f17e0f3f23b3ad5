// Tries what pods need from Kafka, without disturbing them.
#include "broker/trial.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/memory.h"
#include "broker/broker_int.h"

enum { POLL_MS = 10, LEAVE_MS = 5000 };

struct trial {
    struct broker_client client;
    rd_kafka_t *rk;
    rd_kafka_resp_err_t delivery;
};

static void trial_close(struct trial **trial)
{
    struct trial *t = *trial;
    if (t == NULL)
        return;
    if (rd_kafka_type(t->rk) == RD_KAFKA_PRODUCER)
        (void)rd_kafka_purge(t->rk, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT);
    bool destroyable = rd_kafka_type(t->rk) == RD_KAFKA_PRODUCER || rd_kafka_consumer_closed(t->rk);
    if (broker_client_release(&t->client, t->rk, destroyable))
        free(t);
}

static void on_delivered(rd_kafka_t *rk UNUSED, const rd_kafka_message_t *message, void *trial)
{
    ((struct trial *)trial)->delivery = message->err;
}

// Errors are expected here, so they are neither logged nor counted.
static void as_producer(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_error_cb(conf, NULL);
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivered);
}

static void as_consumer(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_error_cb(conf, NULL);
}

// Connects first, because librdkafka 2.0 looks for a coordinator only twice a second otherwise.
static struct trial *trial_open(struct broker *broker, rd_kafka_type_t type,
                                const struct broker_setting *fixed, int timeout_ms,
                                struct broker_error *ret_error)
{
    struct trial *t = memory_new(1, sizeof *t);
    atomic_store(&t->client.released, true);
    if (broker_client_new(broker, type, fixed,
                          type == RD_KAFKA_PRODUCER ? as_producer : as_consumer, &t->client, &t->rk,
                          ret_error) != BROKER_OK) {
        free(t);
        return NULL;
    }
    const struct rd_kafka_metadata *metadata;
    if (!rd_kafka_metadata(t->rk, 0, NULL, &metadata, broker_wait_ms(timeout_ms)))
        rd_kafka_metadata_destroy(metadata);
    return t;
}

// Takes the error, which may be NULL.
static bool succeeded(rd_kafka_error_t *error, struct broker_error *ret_error)
{
    if (error != NULL)
        broker_fail(ret_error, BROKER_RETRY, "%s", rd_kafka_error_string(error));
    rd_kafka_error_destroy(error);
    return error == NULL;
}

// Its messages linger for longer than it lives, so they are never sent.
static struct trial *open_lingering(struct broker *broker, const char *id, int timeout_ms,
                                    struct broker_error *ret_error)
{
    const struct broker_setting fixed[] = {{"transactional.id", id},
                                           {"transaction.timeout.ms", "10000"},
                                           {"message.timeout.ms", "0"},
                                           {"linger.ms", "900000"},
                                           {"batch.num.messages", "1000"},
                                           {"batch.size", "100000"},
                                           {"allow.auto.create.topics", "false"},
                                           {NULL, NULL}};
    struct trial *t = trial_open(broker, RD_KAFKA_PRODUCER, fixed, timeout_ms, ret_error);
    if (t == NULL ||
        succeeded(rd_kafka_init_transactions(t->rk, broker_wait_ms(timeout_ms)), ret_error))
        return t;
    trial_close(&t);
    return NULL;
}

// The error that has ended the transaction, or none while it is open.
static rd_kafka_resp_err_t transaction_error(rd_kafka_t *rk)
{
    rd_kafka_error_t *error = rd_kafka_begin_transaction(rk);
    rd_kafka_resp_err_t err = rd_kafka_error_code(error), fatal = rd_kafka_fatal_error(rk, NULL, 0);
    rd_kafka_error_destroy(error);
    return fatal ? fatal : err == RD_KAFKA_RESP_ERR__STATE ? RD_KAFKA_RESP_ERR_NO_ERROR : err;
}

// Adding a partition to a transaction needs WRITE on its topic, and precedes any record. The
// producer that asks has been fenced, so the request fails in either case and leaves no transaction
// marker. Its error tells whether the ACL was the reason.
enum broker_access broker_try_write_access(struct broker *broker, const char *topic_prefix,
                                           const char *topic, int timeout_ms,
                                           struct broker_error *ret_error)
{
    char id[300];
    (void)snprintf(id, sizeof id, "%srelay-probe", topic_prefix);
    struct trial *fenced CLEANUP(trial_close) = open_lingering(broker, id, timeout_ms, ret_error);
    struct trial *successor CLEANUP(trial_close) =
        fenced != NULL ? open_lingering(broker, id, timeout_ms, ret_error) : NULL;
    if (successor == NULL || !succeeded(rd_kafka_begin_transaction(fenced->rk), ret_error))
        return BROKER_UNTESTED;
    rd_kafka_resp_err_t err = rd_kafka_producev(fenced->rk, RD_KAFKA_V_TOPIC(topic),
                                                RD_KAFKA_V_PARTITION(0), RD_KAFKA_V_END);
    int64_t deadline_us = clock_deadline_us(timeout_ms * CLOCK_MS);
    while (!err && clock_mono_us() < ending_cap(deadline_us)) {
        (void)rd_kafka_poll(fenced->rk, POLL_MS);
        err = transaction_error(fenced->rk);
    }
    if (err == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED)
        return BROKER_DENIED;
    if (err == RD_KAFKA_RESP_ERR__FENCED || err == RD_KAFKA_RESP_ERR_PRODUCER_FENCED ||
        err == RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH)
        return BROKER_ALLOWED;
    broker_fail(ret_error, BROKER_RETRY, "%s",
                err ? rd_kafka_err2str(err) : "the broker did not refuse a fenced producer");
    return BROKER_UNTESTED;
}

enum broker_result broker_try_produce(struct broker *broker, const struct broker_message *message,
                                      int timeout_ms, struct broker_error *ret_error)
{
    const struct broker_setting none[] = {{NULL, NULL}};
    struct trial *t CLEANUP(trial_close) =
        trial_open(broker, RD_KAFKA_PRODUCER, none, timeout_ms, ret_error);
    if (t == NULL)
        return BROKER_REFUSED;
    char fatal[300];
    rd_kafka_resp_err_t err = broker_enqueue(t->rk, message, NULL);
    int64_t deadline_us = clock_deadline_us(timeout_ms * CLOCK_MS);
    while (!err && rd_kafka_outq_len(t->rk) > 0 && !rd_kafka_fatal_error(t->rk, NULL, 0))
        if (rd_kafka_flush(t->rk, POLL_MS) && clock_mono_us() >= deadline_us)
            err = RD_KAFKA_RESP_ERR__TIMED_OUT;
    if (rd_kafka_fatal_error(t->rk, fatal, sizeof fatal))
        return broker_fail(ret_error, BROKER_REFUSED, "%s", fatal);
    err = err ? err : t->delivery;
    return err ? broker_fail(ret_error, BROKER_RETRY, "%s", rd_kafka_err2str(err)) : BROKER_OK;
}

enum broker_result broker_try_transaction(struct broker *broker, const char *id,
                                          int transaction_timeout_ms,
                                          const struct broker_message *message, int timeout_ms,
                                          struct broker_error *ret_error)
{
    struct broker_txn *txn = NULL;
    enum broker_result result =
        broker_txn_open(broker, id, transaction_timeout_ms, timeout_ms, 0, &txn, ret_error);
    if (result == BROKER_OK && message != NULL)
        result = broker_txn_begin(txn, ret_error);
    if (result == BROKER_OK && message != NULL)
        result = broker_txn_produce(txn, message, 0, ret_error);
    if (result == BROKER_OK && message != NULL)
        result = broker_txn_commit(txn, timeout_ms, ret_error);
    broker_txn_close(txn);
    return result;
}

static bool has_joined(rd_kafka_t *rk)
{
    rd_kafka_topic_partition_list_t *assigned = NULL;
    bool joined = !rd_kafka_assignment(rk, &assigned) && assigned->cnt > 0;
    if (assigned != NULL)
        rd_kafka_topic_partition_list_destroy(assigned);
    return joined;
}

static void leave_group(rd_kafka_t *rk)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(rk);
    rd_kafka_error_destroy(rd_kafka_consumer_close_queue(rk, queue));
    int64_t deadline_us = clock_deadline_us(LEAVE_MS * CLOCK_MS);
    while (!rd_kafka_consumer_closed(rk) && clock_mono_us() < deadline_us)
        rd_kafka_event_destroy(rd_kafka_queue_poll(queue, POLL_MS));
    rd_kafka_queue_destroy(queue);
}

// With another assignor than the pods', the consumer is admitted only to an empty group. Otherwise
// it is turned away, but only after the coordinator has accepted the rest of its request.
// Kafka 4's protocol would admit it and move the pods' partitions, so that uses a group of its own.
enum broker_result broker_try_join(struct broker *broker, const char *group, const char *topic,
                                   int timeout_ms, struct broker_error *ret_error)
{
    char protocol[16] = "classic", own_group[300];
    (void)rd_kafka_conf_get(broker->consumer_conf, "group.protocol", protocol,
                            &(size_t){sizeof(protocol)});
    (void)snprintf(own_group, sizeof own_group, "%s-doctor", group);
    bool classic = strcmp(protocol, "classic") == 0;
    const struct broker_setting fixed[] = {
        {"group.id", classic ? group : own_group},
        {classic ? "partition.assignment.strategy" : NULL, classic ? "range" : NULL},
        {NULL, NULL}};
    struct trial *t CLEANUP(trial_close) =
        trial_open(broker, RD_KAFKA_CONSUMER, fixed, timeout_ms, ret_error);
    if (t == NULL)
        return BROKER_REFUSED;
    rd_kafka_topic_partition_list_t *topics = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_list_add(topics, topic, RD_KAFKA_PARTITION_UA);
    rd_kafka_resp_err_t err = rd_kafka_subscribe(t->rk, topics);
    rd_kafka_topic_partition_list_destroy(topics);
    int64_t deadline_us = clock_deadline_us(timeout_ms * CLOCK_MS);
    while (!err && !has_joined(t->rk)) {
        rd_kafka_message_t *message = rd_kafka_consumer_poll(t->rk, POLL_MS);
        if (message != NULL) {
            err = message->err;
            rd_kafka_message_destroy(message);
        } else if (clock_mono_us() >= deadline_us) {
            err = RD_KAFKA_RESP_ERR__TIMED_OUT;
        }
    }
    leave_group(t->rk);
    // A broker checks the protocol before the ACL, which may list only the pods' group.
    if (!classic && err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED &&
        !broker_group_is_denied(broker, group, topic, timeout_ms))
        return BROKER_OK;
    if (!err || err == RD_KAFKA_RESP_ERR_INCONSISTENT_GROUP_PROTOCOL ||
        err == RD_KAFKA_RESP_ERR__PARTITION_EOF)
        return BROKER_OK;
    broker_fail(ret_error, BROKER_RETRY, "%s", rd_kafka_err2str(err));
    ret_error->for_a_person =
        broker_is_for_a_person(err) || err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED;
    return BROKER_RETRY;
}
