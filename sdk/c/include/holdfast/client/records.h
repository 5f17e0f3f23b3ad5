/* Encodes and sends records. */
#include "../client.h"

#ifndef HOLDFAST_CLIENT_RECORDS_H
#define HOLDFAST_CLIENT_RECORDS_H

#define HFI_MAX_RECORD_BYTES 900000
#define HFI_FULL_QUEUE_POLL_MS 100

/* A record while it is being encoded. Its problems are the mistakes of its scope. */
struct hfi_draft {
    struct hfi_scope scope;
    const struct hf_record *record;
    const char *type;
    const char *body_field; /* such as "input" */
    yyjson_val *body;       /* NULL if there is none, or it is packed */
};

HFI_PRIVATE void hfi_draft_open(struct hfi_draft *draft, const struct hf_record *record,
                                const char *type, const char *body_field)
{
    (void)hfi_scope_open(&draft->scope);
    draft->record = record;
    draft->type = type;
    draft->body_field = body_field;
    draft->body = NULL;
}

HFI_PRIVATE void hfi_draft_require(struct hfi_draft *draft, const char *name, const char *value)
{
    if (!hfi_is_given(value))
        hfi_mistake(&draft->scope.pass, name, "the record needs it");
}

HFI_PRIVATE void hfi_draft_set_body(struct hfi_draft *draft, const char *format, va_list *arguments)
{
    if (format == NULL)
        return;
    draft->body = hfi_build_json(&draft->scope.pass, format, arguments);
    if (draft->body == NULL)
        hfi_mistake(&draft->scope.pass, format, "an argument is NULL");
    if (draft->record->packed != NULL)
        hfi_mistake(&draft->scope.pass, "packed", "the format must then be NULL");
}

/* Whether a list of names and values has a value for each name. */
HFI_PRIVATE bool hfi_is_paired(const char *const *pairs)
{
    for (; pairs != NULL && pairs[0] != NULL; pairs += 2)
        if (pairs[1] == NULL)
            return false;
    return true;
}

/* Every field but a packed body. */
HFI_PRIVATE yyjson_mut_val *hfi_envelope(struct hfi_draft *draft, const char *tenant_id)
{
    const struct hf_record *record = draft->record;
    const struct {
        const char *name, *value;
    } texts[] = {
        {"type", draft->type},
        {"tenant_id", tenant_id},
        {"task_id", record->task_id},
        {"handler", record->handler},
        {"tool", record->tool},
        {"name", record->name},
        {"request_id", record->request_id},
        {"signal_id", record->signal_id},
        {"reason", record->reason},
        {"dedup", record->dedup},
        {"on_active", record->on_active},
        {"concurrency_key", record->concurrency_key},
    };
    const struct {
        const char *name;
        int64_t value;
    } numbers[] = {
        {"concurrency_limit", record->concurrency_limit},
        {"priority", record->priority},
        {"max_attempts", record->max_attempts},
        {"not_before", record->not_before_ms},
        {"deadline", record->deadline_ms},
    };
    yyjson_mut_doc *doc = draft->scope.pass.out;
    yyjson_mut_val *envelope = yyjson_mut_obj(doc);
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++)
        if (hfi_is_given(texts[i].value))
            yyjson_mut_obj_add_str(doc, envelope, texts[i].name, texts[i].value);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++)
        if (numbers[i].value != 0)
            yyjson_mut_obj_add_sint(doc, envelope, numbers[i].name, numbers[i].value);
    if (record->labels != NULL) {
        yyjson_mut_val *labels = yyjson_mut_obj_add_obj(doc, envelope, "labels");
        for (const char *const *pair = record->labels; pair[0] != NULL; pair += 2)
            yyjson_mut_obj_add_str(doc, labels, pair[0], pair[1]);
    }
    if (draft->body != NULL)
        yyjson_mut_obj_add_val(doc, envelope, draft->body_field,
                               hfi_copy(&draft->scope.pass.memory, doc, draft->body, 0));
    return envelope;
}

/* Writes the record as MessagePack, or as JSON if that is needed to keep the digits of a number.
 * Returns the content type. */
HFI_PRIVATE const char *hfi_encode(struct hfi_draft *draft, const char *tenant_id,
                                   struct hfi_text *bytes)
{
    struct hfi_memory *memory = &draft->scope.pass.memory;
    const msgpack_sbuffer *packed = draft->body_field != NULL ? draft->record->packed : NULL;
    yyjson_val *envelope = hf_value(&draft->scope.pass.shown, hfi_envelope(draft, tenant_id));
    const char *json = hfi_write(memory, envelope, "the record"); /* which checks its texts */
    msgpack_packer packer;
    msgpack_packer_init(&packer, bytes, hfi_add_packed);
    (void)msgpack_pack_map(&packer, yyjson_obj_size(envelope) + (packed != NULL ? 1 : 0));
    if (!hfi_pack_fields(&packer, memory, envelope, 0)) {
        bytes->length = 0;
        hfi_text_add(bytes, json != NULL ? json : "");
        return "application/json";
    }
    if (packed != NULL && packed->size == 0) {
        hfi_mistake(&draft->scope.pass, "packed", "it is empty");
    } else if (packed != NULL) {
        hfi_pack_text(&packer, draft->body_field, strlen(draft->body_field));
        hfi_text_add_bytes(bytes, packed->data, packed->size);
    }
    return "application/msgpack";
}

HFI_PRIVATE bool hfi_produce(struct hf_client *client, const struct hf_record *record,
                             const struct hfi_text *bytes, const char *content_type)
{
    const char *key = record->task_id;
    if (hfi_is_given(record->key) || hfi_is_given(record->concurrency_key))
        key = hfi_is_given(record->key) ? record->key : record->concurrency_key;
    rd_kafka_headers_t *headers = rd_kafka_headers_new(1);
    (void)rd_kafka_header_add(headers, "content-type", -1, content_type, -1);
    for (const char *const *pair = record->headers; pair != NULL && pair[0] != NULL; pair += 2)
        (void)rd_kafka_header_add(headers, pair[0], -1, pair[1], -1);
    rd_kafka_resp_err_t error = RD_KAFKA_RESP_ERR__QUEUE_FULL;
    /* The queue empties within message.timeout.ms, at the latest by failures. */
    while (error == RD_KAFKA_RESP_ERR__QUEUE_FULL) {
        error = rd_kafka_producev(
            client->producer, RD_KAFKA_VTYPE_TOPIC, client->tasks_topic, RD_KAFKA_VTYPE_KEY, key,
            strlen(key), RD_KAFKA_VTYPE_VALUE, bytes->data, bytes->length, RD_KAFKA_VTYPE_MSGFLAGS,
            RD_KAFKA_MSG_F_COPY, RD_KAFKA_VTYPE_HEADERS, headers, RD_KAFKA_VTYPE_END);
        (void)rd_kafka_poll(client->producer,
                            error == RD_KAFKA_RESP_ERR__QUEUE_FULL ? HFI_FULL_QUEUE_POLL_MS : 0);
    }
    if (!error)
        return true;
    rd_kafka_headers_destroy(headers);
    return hfi_client_fail(client, client->tasks_topic, rd_kafka_err2str(error));
}

/* Queues the record, and closes the draft. */
HFI_PRIVATE bool hfi_send_draft(struct hf_client *client, struct hfi_draft *draft)
{
    const struct hf_record *record = draft->record;
    struct hfi_text bytes = hfi_text_new(&draft->scope.pass.memory);
    const char *content_type = NULL;
    client->error[0] = '\0';
    hfi_draft_require(draft, "task_id", record->task_id);
    if (!hfi_is_paired(record->labels) || !hfi_is_paired(record->headers))
        hfi_mistake(&draft->scope.pass, "labels and headers", "each name needs a value");
    if (hfi_scope_mistake(&draft->scope) == NULL)
        content_type = hfi_encode(draft, client->tenant_id, &bytes);
    if (bytes.length > HFI_MAX_RECORD_BYTES)
        hfi_mistake(&draft->scope.pass, "the record", "it exceeds 900,000 bytes");
    const char *mistake = hfi_scope_mistake(&draft->scope);
    bool queued = mistake == NULL ? hfi_produce(client, record, &bytes, content_type)
                                  : hfi_client_fail(client, draft->type, mistake);
    hfi_scope_close(&draft->scope);
    return queued;
}

HFI_API bool hf_client_submit(struct hf_client *client, const struct hf_record *record,
                              const char *format, ...)
{
    struct hfi_draft draft;
    hfi_draft_open(&draft, record, "submit", "input");
    hfi_draft_require(&draft, "handler", record->handler);
    va_list arguments;
    va_start(arguments, format);
    hfi_draft_set_body(&draft, format, &arguments);
    va_end(arguments);
    return hfi_send_draft(client, &draft);
}

HFI_API bool hf_client_call(struct hf_client *client, const struct hf_record *record,
                            const char *format, ...)
{
    struct hfi_draft draft;
    hfi_draft_open(&draft, record, "call", "request");
    hfi_draft_require(&draft, "tool", record->tool);
    va_list arguments;
    va_start(arguments, format);
    hfi_draft_set_body(&draft, format, &arguments);
    va_end(arguments);
    return hfi_send_draft(client, &draft);
}

HFI_API bool hf_client_signal(struct hf_client *client, const struct hf_record *record,
                              const char *format, ...)
{
    struct hfi_draft draft;
    hfi_draft_open(&draft, record, "signal", "payload");
    hfi_draft_require(&draft, "name", record->name);
    va_list arguments;
    va_start(arguments, format);
    hfi_draft_set_body(&draft, format, &arguments);
    va_end(arguments);
    return hfi_send_draft(client, &draft);
}

HFI_API bool hf_client_cancel(struct hf_client *client, const struct hf_record *record)
{
    struct hfi_draft draft;
    hfi_draft_open(&draft, record, "cancel", NULL);
    return hfi_send_draft(client, &draft);
}

HFI_API bool hf_client_flush(struct hf_client *client, int ms)
{
    client->error[0] = '\0';
    if (rd_kafka_flush(client->producer, ms)) {
        hfi_remind_of_brokers(client, client->producer);
        (void)hfi_client_fail(client, client->tasks_topic,
                              "Kafka has not confirmed every record in time; check the brokers, "
                              "and that the topic exists");
    }
    if (client->undelivered[0] != '\0')
        memcpy(client->error, client->undelivered, sizeof client->error);
    client->undelivered[0] = '\0';
    return client->error[0] == '\0';
}

#endif
