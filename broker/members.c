/* Asks Kafka for the members of a consumer group. */
#include "broker/members.h"

#include <stdlib.h>
#include <string.h>

#include "base/memory.h"
#include "broker/broker_int.h"

enum { RESPONSE_GRACE_MS = 1000 };

static const char *first_topic(const rd_kafka_MemberDescription_t *member,
                               const char *const *topics, size_t n)
{
    const rd_kafka_topic_partition_list_t *assigned =
        rd_kafka_MemberAssignment_partitions(rd_kafka_MemberDescription_assignment(member));
    for (size_t i = 0; assigned != NULL && i < n; i++)
        for (int p = 0; p < assigned->cnt; p++)
            if (strcmp(assigned->elems[p].topic, topics[i]) == 0)
                return topics[i];
    return NULL;
}

static struct broker_member *read_members(const rd_kafka_ConsumerGroupDescription_t *group,
                                          const char *const *topics, size_t n, struct arena *arena)
{
    bool stable =
        rd_kafka_ConsumerGroupDescription_state(group) == RD_KAFKA_CONSUMER_GROUP_STATE_STABLE;
    struct broker_member *first = NULL;
    for (size_t i = 0; i < rd_kafka_ConsumerGroupDescription_member_count(group); i++) {
        const rd_kafka_MemberDescription_t *member =
            rd_kafka_ConsumerGroupDescription_member(group, i);
        const char *topic = first_topic(member, topics, n);
        if (topic == NULL && stable)
            continue;
        struct broker_member *m = arena_alloc(arena, sizeof *m);
        *m = (struct broker_member){
            .next = first,
            .id = arena_printf(arena, "%s", rd_kafka_MemberDescription_consumer_id(member)),
            .host = arena_printf(arena, "%s", rd_kafka_MemberDescription_host(member)),
            .topic = topic != NULL ? arena_printf(arena, "%s", topic) : NULL};
        first = m;
    }
    return first;
}

/* Sets *ret_group only if there is no error. */
static rd_kafka_resp_err_t group_in(rd_kafka_event_t *event,
                                    const rd_kafka_ConsumerGroupDescription_t **ret_group)
{
    if (event == NULL)
        return RD_KAFKA_RESP_ERR__TIMED_OUT;
    if (rd_kafka_event_error(event))
        return rd_kafka_event_error(event);
    size_t count = 0;
    const rd_kafka_ConsumerGroupDescription_t **groups =
        rd_kafka_DescribeConsumerGroups_result_groups(
            rd_kafka_event_DescribeConsumerGroups_result(event), &count);
    if (count != 1)
        return RD_KAFKA_RESP_ERR__BAD_MSG;
    rd_kafka_resp_err_t err =
        rd_kafka_error_code(rd_kafka_ConsumerGroupDescription_error(groups[0]));
    if (!err)
        *ret_group = groups[0];
    return err;
}

enum broker_result broker_group_members(struct broker *broker, const char *group,
                                        const char *const *topics, size_t n, int timeout_ms,
                                        struct arena *arena, struct broker_member **ret,
                                        struct broker_error *ret_error)
{
    const struct broker_setting fixed[] = {{"enable.idempotence", "false"}, {NULL, NULL}};
    struct broker_client *client = memory_new(1, sizeof *client);
    atomic_store(&client->released, true); /* the pod's other clients log connection errors */
    rd_kafka_t *rk = NULL;
    enum broker_result result =
        broker_client_new(broker, RD_KAFKA_PRODUCER, fixed, NULL, client, &rk, ret_error);
    if (result != BROKER_OK) {
        free(client);
        return result;
    }
    timeout_ms = broker_wait_ms(timeout_ms);
    rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
    rd_kafka_AdminOptions_t *options =
        rd_kafka_AdminOptions_new(rk, RD_KAFKA_ADMIN_OP_DESCRIBECONSUMERGROUPS);
    (void)rd_kafka_AdminOptions_set_request_timeout(options, timeout_ms > 0 ? timeout_ms : 1, NULL,
                                                    0);
    rd_kafka_DescribeConsumerGroups(rk, &group, 1, options, queue);
    rd_kafka_AdminOptions_destroy(options);

    rd_kafka_event_t *event = rd_kafka_queue_poll(queue, timeout_ms + RESPONSE_GRACE_MS);
    const rd_kafka_ConsumerGroupDescription_t *described = NULL;
    rd_kafka_resp_err_t err = group_in(event, &described);
    if (!err || err == RD_KAFKA_RESP_ERR_GROUP_ID_NOT_FOUND) {
        *ret = err ? NULL : read_members(described, topics, n, arena);
    } else {
        bool refused = err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED ||
                       err == RD_KAFKA_RESP_ERR__UNSUPPORTED_FEATURE;
        result = broker_fail(ret_error, refused ? BROKER_REFUSED : BROKER_RETRY,
                             "members of group %s: %s", group, rd_kafka_err2str(err));
    }
    rd_kafka_event_destroy(event);
    rd_kafka_queue_destroy(queue);
    if (broker_client_release(client, rk, true))
        free(client);
    return result;
}
