// Writes and reads the metadata of committed offsets.
#include "broker/receipt.h"

#include <stdio.h>
#include <string.h>

#include "base/text.h"
#include "broker/broker_int.h"

#define OWNER_FIELD "{\"installation\":\""

void broker_set_receipt(struct broker *broker, struct span receipt)
{
    LOCK_SCOPE(&broker->lock);
    if (receipt.n <= sizeof broker->receipt) {
        memcpy(broker->receipt, receipt.p, receipt.n);
        broker->receipt_size = receipt.n;
    }
}

void broker_set_owner(struct broker *broker, const char *owner)
{
    LOCK_SCOPE(&broker->lock);
    (void)snprintf(broker->owner, sizeof broker->owner, "%s", owner);
}

static struct span id_of(struct span owner)
{
    const struct span up = SPAN_LIT(BROKER_UP_OWNER);
    return span_starts_with(owner, up) ? (struct span){owner.p + up.n, owner.n - up.n} : owner;
}

bool broker_owners_agree(struct span a, struct span b)
{
    const struct span up = SPAN_LIT(BROKER_UP_OWNER);
    return (span_starts_with(a, up) && span_starts_with(b, up)) || span_eq(id_of(a), id_of(b));
}

// The owner becomes the receipt's first field. Needs: lock.
static void attach(const struct broker *broker, struct span receipt,
                   rd_kafka_topic_partition_t *offset)
{
    struct text metadata CLEANUP(text_free) = TEXT_EMPTY;
    if (broker->owner[0] == '\0')
        text_add_span(&metadata, receipt);
    else if (receipt.n == 0)
        text_addf(&metadata, OWNER_FIELD "%s\"}", broker->owner);
    else
        text_addf(&metadata, OWNER_FIELD "%s\",%.*s", broker->owner, (int)receipt.n - 1,
                  receipt.p + 1);
    if (metadata.n == 0)
        return;
    offset->metadata = rd_kafka_mem_malloc(NULL, metadata.n); // the list frees it
    offset->metadata_size = metadata.n;
    memcpy(offset->metadata, metadata.p, metadata.n);
}

void broker_attach_receipt(struct broker *broker, rd_kafka_topic_partition_t *offset)
{
    LOCK_SCOPE(&broker->lock);
    attach(broker, (struct span){broker->receipt, broker->receipt_size}, offset);
}

void broker_attach_owner(struct broker *broker, rd_kafka_topic_partition_t *offset)
{
    LOCK_SCOPE(&broker->lock);
    attach(broker, SPAN_LIT(""), offset);
}

struct span broker_owner_of(const rd_kafka_topic_partition_t *offset)
{
    const struct span metadata = {offset->metadata, offset->metadata_size};
    const struct span field = SPAN_LIT(OWNER_FIELD);
    if (!span_starts_with(metadata, field))
        return SPAN_LIT("");
    const char *start = metadata.p + field.n;
    const char *end = memchr(start, '"', metadata.n - field.n);
    bool fits = end != NULL && end - start < BROKER_OWNER_SIZE;
    return fits ? (struct span){start, (size_t)(end - start)} : SPAN_LIT("");
}

bool broker_has_other_owner(struct broker *broker, const rd_kafka_topic_partition_t *offset)
{
    struct span owner = broker_owner_of(offset);
    LOCK_SCOPE(&broker->lock);
    return owner.n > 0 && broker->owner[0] != '\0' &&
           !broker_owners_agree(owner, span_of(broker->owner));
}

enum broker_result broker_read_receipts(struct broker *broker, const char *group,
                                        struct broker_receipt *receipts, size_t n, int timeout_ms,
                                        struct arena *arena, struct broker_error *ret_error)
{
    if (n == 0)
        return BROKER_OK;
    const struct broker_setting fixed[] = {{"group.id", group}, {NULL, NULL}};
    struct broker_client client = {0};
    rd_kafka_t *member = NULL;
    enum broker_result result =
        broker_client_new(broker, RD_KAFKA_CONSUMER, fixed, NULL, &client, &member, ret_error);
    if (result != BROKER_OK)
        return result;
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new((int)n);
    for (size_t i = 0; i < n; i++)
        rd_kafka_topic_partition_list_add(list, receipts[i].topic, receipts[i].partition);
    rd_kafka_resp_err_t err = rd_kafka_committed(member, list, broker_wait_ms(timeout_ms));
    for (size_t i = 0; i < n && !err; i++) {
        const rd_kafka_topic_partition_t *p =
            rd_kafka_topic_partition_list_find(list, receipts[i].topic, receipts[i].partition);
        receipts[i].text = arena_dup(arena, (struct span){p->metadata, p->metadata_size});
    }
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_destroy(member);
    if (!err)
        return BROKER_OK;
    bool denied = err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED ||
                  broker_group_is_denied(broker, group, receipts[0].topic, timeout_ms);
    return broker_fail(ret_error, denied ? BROKER_REFUSED : BROKER_RETRY, "offsets of group %s: %s",
                       group, rd_kafka_err2str(err));
}
