/* The client's state, and the settings of its producer and consumer. */
#include "../client.h"

#ifndef HOLDFAST_CLIENT_CONNECTION_H
#define HOLDFAST_CLIENT_CONNECTION_H

#define HFI_ERROR_BYTES 512

struct hf_client {
    struct hfi_scope settings; /* holds the texts below */
    const char *brokers;
    const char *tenant_id; /* NULL unless it was given */
    const char *tasks_topic;
    const char *results_topic;
    bool has_group;

    rd_kafka_t *producer;
    char undelivered[HFI_ERROR_BYTES]; /* the first such record since the last flush */

    rd_kafka_conf_t *consumer_conf; /* until the first read */
    rd_kafka_t *consumer;
    bool subscribed;
    rd_kafka_message_t *message; /* of the answer, or NULL */
    struct hfi_scope values;     /* open while there is a message */
    struct hf_answer answer;

    char error[HFI_ERROR_BYTES];
};

/* Always false. */
HFI_PRIVATE bool hfi_client_fail(struct hf_client *client, const char *subject, const char *problem)
{
    (void)snprintf(client->error, sizeof client->error, "%.200s: %.300s", subject, problem);
    return false;
}

HFI_API const char *hf_client_error(const struct hf_client *client)
{
    return client->error[0] != '\0' ? client->error : NULL;
}

/* Sets pairs of names and values. */
HFI_PRIVATE bool hfi_configure(struct hf_client *client, rd_kafka_conf_t *conf,
                               const char *const *pairs)
{
    for (; pairs != NULL && pairs[0] != NULL; pairs += 2) {
        if (pairs[1] == NULL)
            return hfi_client_fail(client, pairs[0], "this Kafka property has no value");
        if (rd_kafka_conf_set(conf, pairs[0], pairs[1], client->error, sizeof client->error) !=
            RD_KAFKA_CONF_OK)
            return false;
    }
    return true;
}

/* Sets the brokers, the caller's properties, and then the `fixed` ones. */
HFI_PRIVATE bool hfi_configure_all(struct hf_client *client, rd_kafka_conf_t *conf,
                                   const struct hf_client_options *options,
                                   const char *const *fixed)
{
    /* Level 4 would warn of each property that applies only to the producer or the consumer. */
    const char *const defaults[] = {
        "bootstrap.servers", options->brokers, "log_level", "3", "linger.ms", "1", NULL};
    if (!hfi_configure(client, conf, defaults) || !hfi_configure(client, conf, options->kafka))
        return false;
    for (const char *const *given = options->kafka; given != NULL && *given != NULL; given += 2)
        for (const char *const *own = fixed; *own != NULL; own += 2)
            if (hfi_equals(given[0], own[0]) && !hfi_equals(given[1], own[1]))
                return hfi_client_fail(client, given[0], "the client sets this Kafka property");
    return hfi_configure(client, conf, fixed);
}

HFI_PRIVATE void hfi_note_delivery(rd_kafka_t *kafka, const rd_kafka_message_t *message,
                                   void *opaque)
{
    struct hf_client *client = (struct hf_client *)opaque;
    (void)kafka;
    if (client->undelivered[0] != '\0' || (!message->err && message->offset >= 0))
        return;
    (void)snprintf(client->undelivered, sizeof client->undelivered,
                   "the record with the key %.*s: %s", (int)message->key_len,
                   (const char *)message->key,
                   message->err ? rd_kafka_err2str(message->err) : "Kafka reported no offset");
}

HFI_PRIVATE bool hfi_open_producer(struct hf_client *client,
                                   const struct hf_client_options *options)
{
    /* With more requests in flight, a refused record can be reported as delivered. */
    // clang-format off
    static const char *const fixed[] = {
        "enable.idempotence", "true",
        "max.in.flight", "1",
        "partitioner", "murmur2_random",
        NULL};
    // clang-format on
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_conf_set_opaque(conf, client);
    rd_kafka_conf_set_dr_msg_cb(conf, hfi_note_delivery);
    if (hfi_configure_all(client, conf, options, fixed))
        client->producer =
            rd_kafka_new(RD_KAFKA_PRODUCER, conf, client->error, sizeof client->error);
    if (client->producer == NULL)
        rd_kafka_conf_destroy(conf);
    return client->producer != NULL;
}

HFI_PRIVATE bool hfi_prepare_consumer(struct hf_client *client,
                                      const struct hf_client_options *options)
{
    static const char *const defaults[] = {"auto.offset.reset", "earliest", NULL};
    /* librdkafka needs the name of a group even if it never joins one. */
    // clang-format off
    const char *const fixed[] = {
        "isolation.level", "read_committed",
        "enable.auto.offset.store", "false",
        "enable.auto.commit", client->has_group ? "true" : "false",
        "group.id", client->has_group ? options->group : "holdfast-client",
        NULL};
    // clang-format on
    client->consumer_conf = rd_kafka_conf_new();
    return hfi_configure(client, client->consumer_conf, defaults) &&
           hfi_configure_all(client, client->consumer_conf, options, fixed);
}

HFI_PRIVATE bool hfi_is_given(const char *text)
{
    return text != NULL && text[0] != '\0';
}

HFI_PRIVATE bool hfi_keep_options(struct hf_client *client, const struct hf_client_options *options)
{
    struct hf *f = hfi_scope_open(&client->settings);
    if (!hfi_is_given(options->brokers))
        return hfi_client_fail(client, "brokers", "set it to Kafka's HOST:PORT");
    const char *prefix = options->prefix != NULL ? options->prefix : "holdfast.";
    client->brokers = hf_format(f, "%s", options->brokers);
    if (hfi_is_given(options->tenant_id))
        client->tenant_id = hf_format(f, "%s", options->tenant_id);
    client->tasks_topic = hfi_is_given(options->topic) ? hf_format(f, "%s", options->topic)
                                                       : hf_format(f, "%stasks", prefix);
    client->results_topic = hf_format(f, "%sresults", prefix);
    client->has_group = hfi_is_given(options->group);
    const char *mistake = hfi_scope_mistake(&client->settings);
    return mistake == NULL || hfi_client_fail(client, "the options", mistake);
}

HFI_PRIVATE void hfi_client_free(struct hf_client *client)
{
    if (client->consumer != NULL)
        rd_kafka_destroy(client->consumer);
    if (client->consumer_conf != NULL)
        rd_kafka_conf_destroy(client->consumer_conf);
    if (client->producer != NULL)
        rd_kafka_destroy(client->producer);
    hfi_scope_close(&client->settings);
    free(client);
}

HFI_API struct hf_client *hf_client_open(const struct hf_client_options *options, char *error,
                                         size_t error_size)
{
    struct hf_client *client = (struct hf_client *)calloc(1, sizeof *client);
    if (client != NULL && hfi_keep_options(client, options) &&
        hfi_prepare_consumer(client, options) && hfi_open_producer(client, options)) {
        client->error[0] = '\0';
        return client;
    }
    (void)snprintf(error, error_size, "%s", client != NULL ? client->error : "out of memory");
    if (client != NULL)
        hfi_client_free(client);
    return NULL;
}

/* After a silence. librdkafka 2.10 and later forget every broker if a restarting one lists none. */
HFI_PRIVATE void hfi_remind_of_brokers(const struct hf_client *client, rd_kafka_t *kafka)
{
    (void)rd_kafka_brokers_add(kafka, client->brokers);
}

#endif
