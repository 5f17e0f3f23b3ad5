/* Reads the results topics, and closes the client. */
#include "../client.h"

#ifndef HOLDFAST_CLIENT_ANSWERS_H
#define HOLDFAST_CLIENT_ANSWERS_H

#define HFI_METADATA_MS 30000
#define HFI_CLOSE_MS 30000

HFI_PRIVATE const char *hfi_tenant_of(const struct hf_client *client)
{
    return client->tenant_id != NULL ? client->tenant_id : "default";
}

/* What follows `prefix` in `text`, or NULL. Accepts NULL. */
HFI_PRIVATE const char *hfi_after(const char *text, const char *prefix)
{
    size_t length = strlen(prefix);
    return text != NULL && strncmp(text, prefix, length) == 0 ? text + length : NULL;
}

HFI_PRIVATE bool hfi_has_answers(const struct hf_client *client, const char *topic)
{
    const char *route = hfi_after(topic, client->results_topic);
    const char *tenant = hfi_after(route, ".tenant.");
    return route != NULL && (route[0] == '\0' || hfi_after(route, ".handler.") != NULL ||
                             (tenant != NULL && hfi_equals(tenant, hfi_tenant_of(client))));
}

/* Lists topics for a group, and otherwise their partitions. */
HFI_PRIVATE rd_kafka_topic_partition_list_t *hfi_list_sources(const struct hf_client *client,
                                                              const rd_kafka_metadata_t *cluster)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(1);
    for (int i = 0; i < cluster->topic_cnt; i++) {
        const rd_kafka_metadata_topic_t *topic = &cluster->topics[i];
        if (!hfi_has_answers(client, topic->topic))
            continue;
        if (client->has_group)
            (void)rd_kafka_topic_partition_list_add(list, topic->topic, RD_KAFKA_PARTITION_UA);
        for (int p = 0; !client->has_group && p < topic->partition_cnt; p++)
            rd_kafka_topic_partition_list_add(list, topic->topic, topic->partitions[p].id)->offset =
                RD_KAFKA_OFFSET_BEGINNING;
    }
    return list;
}

HFI_PRIVATE bool hfi_subscribe(struct hf_client *client)
{
    if (client->consumer == NULL) {
        client->consumer = rd_kafka_new(RD_KAFKA_CONSUMER, client->consumer_conf, client->error,
                                        sizeof client->error);
        if (client->consumer == NULL)
            return false;
        client->consumer_conf = NULL;
        client->error[0] = '\0';
        (void)rd_kafka_poll_set_consumer(client->consumer);
    }
    const rd_kafka_metadata_t *cluster = NULL;
    rd_kafka_resp_err_t error =
        rd_kafka_metadata(client->consumer, 1, NULL, &cluster, HFI_METADATA_MS);
    if (error)
        return hfi_client_fail(client, client->brokers, rd_kafka_err2str(error));
    rd_kafka_topic_partition_list_t *sources = hfi_list_sources(client, cluster);
    rd_kafka_metadata_destroy(cluster);
    bool exists = sources->cnt > 0;
    if (exists)
        error = client->has_group ? rd_kafka_subscribe(client->consumer, sources)
                                  : rd_kafka_assign(client->consumer, sources);
    rd_kafka_topic_partition_list_destroy(sources);
    client->subscribed = exists && !error;
    return client->subscribed ||
           hfi_client_fail(client, client->results_topic,
                           exists ? rd_kafka_err2str(error)
                                  : "no such topic is visible; check the prefix and the ACLs");
}

HFI_PRIVATE void hfi_release_message(struct hf_client *client)
{
    rd_kafka_message_t *message = client->message;
    if (message == NULL)
        return;
    /* This fails if the partition has moved, and its new owner then reads the event again. */
    if (client->has_group)
        (void)rd_kafka_offset_store(message->rkt, message->partition, message->offset);
    hfi_scope_close(&client->values);
    rd_kafka_message_destroy(message);
    client->message = NULL;
}

/* `status` is that of a run, or "rejected". */
HFI_PRIVATE enum hf_answer_kind hfi_kind_of_status(const char *status)
{
    if (hfi_equals(status, "succeeded"))
        return HF_TASK_SUCCEEDED;
    if (hfi_equals(status, "failed"))
        return HF_TASK_FAILED;
    if (hfi_equals(status, "cancelled"))
        return HF_TASK_CANCELLED;
    return hfi_equals(status, "rejected") ? HF_RECORD_REJECTED : HF_OTHER_EVENT;
}

HFI_PRIVATE void hfi_describe_event(struct hf_answer *answer, yyjson_val *event)
{
    answer->event = event;
    answer->type = hfi_string_field(event, "type");
    answer->event_id = hfi_string_field(event, "event_id");
    answer->task_id = hfi_string_field(event, "task_id");
    const char *status = hfi_after(answer->type, "run.");
    yyjson_val *holder = event;
    if (hfi_equals(answer->type, "submission.rejected"))
        status = "rejected";
    if (hfi_equals(answer->type, "submission.duplicate")) {
        holder = yyjson_obj_get(event, "submission");
        status = hfi_string_field(holder, "status");
    }
    answer->kind = hfi_kind_of_status(status != NULL ? status : "");
    answer->body = yyjson_obj_get(holder, answer->kind == HF_TASK_SUCCEEDED ? "output" : "failure");
    yyjson_val *omitted = yyjson_obj_get(holder, "omitted");
    answer->fetch =
        hfi_string_field(omitted != NULL ? omitted : yyjson_obj_get(event, "omitted"), "fetch");
    bool is_rejection = answer->kind == HF_RECORD_REJECTED && answer->body != NULL;
    answer->request_id = hfi_string_field(is_rejection ? answer->body : event, "request_id");
}

/* Takes the message, and makes it the answer. False after an error. */
HFI_PRIVATE bool hfi_decode(struct hf_client *client, rd_kafka_message_t *message)
{
    if (message->err) {
        (void)hfi_client_fail(client, client->results_topic, rd_kafka_message_errstr(message));
        rd_kafka_message_destroy(message);
        return false;
    }
    client->message = message;
    client->answer.message = message;
    client->answer.hfi_values = hfi_scope_open(&client->values);
    const char *bytes = (const char *)message->payload;
    yyjson_val *event = NULL;
    if (message->len > 0 && bytes[0] == '{') {
        struct hfi_text json = hfi_text_new(&client->values.pass.memory);
        hfi_text_add_bytes(&json, bytes, message->len);
        event = json.data != NULL ? hfi_scope_read(&client->values, json.data) : NULL;
    } else if (message->len > 0) {
        event = hfi_unpack(client->answer.hfi_values, bytes, message->len);
    }
    hfi_describe_event(&client->answer, event);
    return yyjson_is_obj(event) || hfi_client_fail(client, rd_kafka_topic_name(message->rkt),
                                                   "skipped a record that is not an event");
}

HFI_API const struct hf_answer *hf_client_read(struct hf_client *client, int ms)
{
    client->error[0] = '\0';
    if (!client->subscribed && !hfi_subscribe(client))
        return NULL;
    int64_t until_ms = hfi_unix_ms() + ms;
    for (int64_t left_ms = ms;;) {
        hfi_release_message(client);
        rd_kafka_message_t *message = rd_kafka_consumer_poll(client->consumer, (int)left_ms);
        if (message == NULL && ms > 0)
            hfi_remind_of_brokers(client, client->consumer);
        if (message == NULL || !hfi_decode(client, message))
            return NULL;
        const char *tenant_id = hfi_string_field(client->answer.event, "tenant_id");
        if (tenant_id[0] == '\0' || hfi_equals(tenant_id, hfi_tenant_of(client)))
            return &client->answer;
        if (ms >= 0)
            left_ms = until_ms - hfi_unix_ms();
        if (ms >= 0 && (left_ms < 0 || left_ms > ms)) /* the latter if the clock was set back */
            return NULL;
    }
}

HFI_API bool hf_client_close(struct hf_client *client)
{
    if (client == NULL)
        return true;
    bool confirmed = hf_client_flush(client, HFI_CLOSE_MS);
    hfi_release_message(client);
    if (client->consumer != NULL)
        (void)rd_kafka_consumer_close(client->consumer);
    hfi_client_free(client);
    return confirmed;
}

#endif
