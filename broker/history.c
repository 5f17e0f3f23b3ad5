// Reads the offsets of groups and topics; see history.h.
#include "broker/history.h"

#include <stdlib.h>

#include "base/memory.h"
#include "broker/broker_int.h"

struct broker_history {
    struct broker_client client;
    rd_kafka_t *rk;
    char *group;
    int timeout_ms;
};

enum broker_result broker_history_open(struct broker *broker, const char *group, int timeout_ms,
                                       struct broker_history **ret, struct broker_error *ret_error)
{
    const struct broker_setting fixed[] = {{"group.id", group}, {NULL, NULL}};
    struct broker_history *h = memory_new(1, sizeof *h);
    enum broker_result result =
        broker_client_new(broker, RD_KAFKA_CONSUMER, fixed, NULL, &h->client, &h->rk, ret_error);
    if (result != BROKER_OK) {
        free(h);
        return result;
    }
    h->group = memory_copy_text(group);
    h->timeout_ms = timeout_ms;
    *ret = h;
    return BROKER_OK;
}

void broker_history_drop(struct broker_history **history)
{
    struct broker_history *h = *history;
    if (h == NULL)
        return;
    rd_kafka_destroy_flags(h->rk, RD_KAFKA_DESTROY_F_NO_CONSUMER_CLOSE);
    free(h->group);
    free(h);
}

static void list_drop(rd_kafka_topic_partition_list_t **list)
{
    if (*list != NULL)
        rd_kafka_topic_partition_list_destroy(*list);
}

static enum broker_result result_of(rd_kafka_resp_err_t err, const char *topic,
                                    struct broker_error *ret_error)
{
    if (!err)
        return BROKER_OK;
    bool denied = err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED ||
                  err == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
    return broker_fail(ret_error, denied ? BROKER_REFUSED : BROKER_RETRY, "offsets of topic %s: %s",
                       topic, rd_kafka_err2str(err));
}

// Sets *ret also after an error.
static rd_kafka_resp_err_t list_partitions(struct broker_history *h, const char *topic,
                                           rd_kafka_topic_partition_list_t **ret)
{
    int32_t count = 0;
    rd_kafka_resp_err_t err =
        broker_count_partitions(h->rk, topic, broker_wait_ms(h->timeout_ms), &count);
    *ret = rd_kafka_topic_partition_list_new(8);
    for (int32_t p = 0; !err && p < count; p++)
        rd_kafka_topic_partition_list_add(*ret, topic, p);
    return err == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART ? RD_KAFKA_RESP_ERR_NO_ERROR : err;
}

// As list_partitions(), with the group's offsets and their metadata.
static rd_kafka_resp_err_t list_committed(struct broker_history *h, const char *topic,
                                          rd_kafka_topic_partition_list_t **ret)
{
    rd_kafka_resp_err_t err = list_partitions(h, topic, ret);
    if (err || (*ret)->cnt == 0)
        return err;
    err = rd_kafka_committed(h->rk, *ret, broker_wait_ms(h->timeout_ms));
    // A denied lookup of the coordinator ends as a timeout.
    if (err && broker_group_is_denied(h->client.broker, h->group, topic, h->timeout_ms))
        return RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED;
    for (int i = 0; i < (*ret)->cnt && !err; i++)
        err = (*ret)->elems[i].err;
    return err;
}

static rd_kafka_resp_err_t ask_offsets(struct broker_history *h,
                                       const rd_kafka_topic_partition_list_t *partitions,
                                       int64_t place, rd_kafka_topic_partition_list_t **ret)
{
    *ret = rd_kafka_topic_partition_list_copy(partitions);
    return partitions->cnt == 0
               ? RD_KAFKA_RESP_ERR_NO_ERROR
               : broker_ask_places(h->rk, *ret, place, broker_wait_ms(h->timeout_ms));
}

enum broker_result broker_has_unread_before(struct broker_history *h, const char *topic,
                                            int64_t unix_ms, bool *ret,
                                            struct broker_error *ret_error)
{
    rd_kafka_topic_partition_list_t *committed CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *ends CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *later CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *starts CLEANUP(list_drop) = NULL;
    // In this order, a record that arrives or expires meanwhile is not taken for an old one.
    rd_kafka_resp_err_t err = list_committed(h, topic, &committed);
    if (!err)
        err = ask_offsets(h, committed, RD_KAFKA_OFFSET_END, &ends);
    if (!err)
        err = ask_offsets(h, committed, unix_ms, &later);
    if (!err)
        err = ask_offsets(h, committed, RD_KAFKA_OFFSET_BEGINNING, &starts);
    *ret = false;
    for (int i = 0; !err && i < committed->cnt; i++) {
        int64_t first_later = later->elems[i].offset;
        int64_t old_end = first_later >= 0 ? first_later : ends->elems[i].offset;
        *ret |= committed->elems[i].offset < 0 && old_end > starts->elems[i].offset;
    }
    return result_of(err, topic, ret_error);
}

enum broker_result broker_has_read_since(struct broker_history *h, const char *topic,
                                         int64_t unix_ms, bool *ret, struct broker_error *ret_error)
{
    rd_kafka_topic_partition_list_t *committed CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *later CLEANUP(list_drop) = NULL;
    rd_kafka_resp_err_t err = list_committed(h, topic, &committed);
    if (!err)
        err = ask_offsets(h, committed, unix_ms, &later);
    *ret = false;
    for (int i = 0; !err && i < committed->cnt; i++)
        *ret |= later->elems[i].offset >= 0 && later->elems[i].offset < committed->elems[i].offset;
    return result_of(err, topic, ret_error);
}

// The partitions in which the group has no offset, each with its moved_ms in place of an offset.
static rd_kafka_topic_partition_list_t *without_offset(rd_kafka_topic_partition_list_t *committed,
                                                       const char *topic,
                                                       const struct broker_stored_place *places,
                                                       size_t n)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(8);
    for (const struct broker_stored_place *p = places; p < places + n; p++) {
        const rd_kafka_topic_partition_t *own =
            rd_kafka_topic_partition_list_find(committed, topic, p->partition);
        if (own != NULL && own->offset < 0)
            rd_kafka_topic_partition_list_add(list, topic, p->partition)->offset = p->moved_ms;
    }
    return list;
}

enum broker_result broker_compare_places(struct broker_history *h, const char *topic,
                                         struct broker_stored_place *places, size_t n,
                                         struct broker_error *ret_error)
{
    rd_kafka_topic_partition_list_t *committed CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *ends CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *starts CLEANUP(list_drop) = NULL;
    rd_kafka_resp_err_t err = list_committed(h, topic, &committed);
    rd_kafka_topic_partition_list_t *later CLEANUP(list_drop) =
        without_offset(committed, topic, places, n);
    // In this order, a record that arrives or expires meanwhile is not taken for an old one.
    if (!err)
        err = ask_offsets(h, later, RD_KAFKA_OFFSET_END, &ends);
    if (!err && later->cnt > 0)
        err = rd_kafka_offsets_for_times(h->rk, later, broker_wait_ms(h->timeout_ms));
    for (int i = 0; !err && i < later->cnt; i++)
        err = later->elems[i].err;
    if (!err)
        err = ask_offsets(h, later, RD_KAFKA_OFFSET_BEGINNING, &starts);
    int next = 0; // the three lists are in the order of the places
    for (struct broker_stored_place *p = places; !err && p < places + n; p++) {
        if (next < later->cnt && later->elems[next].partition == p->partition) {
            int64_t first_later = later->elems[next].offset;
            p->first_later = first_later >= 0 ? first_later : ends->elems[next].offset;
            p->first = starts->elems[next++].offset;
        } else if (rd_kafka_topic_partition_list_find(committed, topic, p->partition) != NULL) {
            p->has_offset = true;
        }
    }
    return result_of(err, topic, ret_error);
}

enum broker_result broker_was_written(struct broker_history *h, const char *topic, bool *ret,
                                      struct broker_error *ret_error)
{
    rd_kafka_topic_partition_list_t *partitions CLEANUP(list_drop) = NULL;
    rd_kafka_topic_partition_list_t *ends CLEANUP(list_drop) = NULL;
    rd_kafka_resp_err_t err = list_partitions(h, topic, &partitions);
    if (!err)
        err = ask_offsets(h, partitions, RD_KAFKA_OFFSET_END, &ends);
    *ret = false;
    for (int i = 0; !err && i < ends->cnt; i++)
        *ret |= ends->elems[i].offset > 0;
    return result_of(err, topic, ret_error);
}

enum broker_result broker_list_commits(struct broker_history *h, const char *topic,
                                       struct arena *arena, struct broker_commit **ret,
                                       struct broker_error *ret_error)
{
    rd_kafka_topic_partition_list_t *committed CLEANUP(list_drop) = NULL;
    rd_kafka_resp_err_t err = list_committed(h, topic, &committed);
    *ret = NULL;
    for (int i = 0; !err && i < committed->cnt; i++) {
        if (committed->elems[i].offset < 0)
            continue;
        struct broker_commit *commit = arena_alloc(arena, sizeof *commit);
        commit->owner = arena_dup_text(arena, broker_owner_of(&committed->elems[i]));
        commit->next = *ret;
        *ret = commit;
    }
    return result_of(err, topic, ret_error);
}
