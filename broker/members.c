/* Asks Kafka for the members of a consumer group.
 *
 * librdkafka uses freed memory if it finds the group's coordinator and then cannot send the request
 * (its issue 4605). That happens when the request has timed out, or when the broker does not
 * support it. So a request gets the longest timeout, is abandoned by closing its client, and is
 * made only after a broker has announced it. */
#include "broker/members.h"

#include <stdlib.h>
#include <string.h>

#include "base/memory.h"
#include "broker/broker_int.h"

enum { LONGEST_REQUEST_MS = 3600000 }; /* librdkafka's maximum */

struct connection {
    struct broker_client client; /* first, for the callbacks */
    atomic_bool can_describe;
    rd_kafka_t *rk;
    rd_kafka_queue_t *responses;
};

struct broker_groups {
    struct broker *broker;
    struct connection *connection; /* NULL until it is needed */
};

/* librdkafka shows the requests that a broker supports only in its debug log. */
static void note_features(const rd_kafka_t *rk, int level, const char *facility, const char *text)
{
    (void)level;
    if (strcmp(facility, "APIVERSION") == 0 && strstr(text, "ApiKey DescribeGroups ") != NULL)
        atomic_store(&((struct connection *)rd_kafka_opaque(rk))->can_describe, true);
}

/* The pod's other clients report connection errors. */
static void set_callbacks(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_log_cb(conf, note_features);
    rd_kafka_conf_set_error_cb(conf, NULL);
}

static enum broker_result open_connection(struct broker_groups *groups,
                                          struct broker_error *ret_error)
{
    const struct broker_setting fixed[] = {
        {"debug", "feature"}, {"log_level", "7"}, {"log.queue", "false"}, {NULL, NULL}};
    struct connection *c = memory_new(1, sizeof *c);
    enum broker_result result = broker_client_new(groups->broker, RD_KAFKA_CONSUMER, fixed,
                                                  set_callbacks, &c->client, &c->rk, ret_error);
    if (result != BROKER_OK) {
        free(c);
        return result;
    }
    c->responses = rd_kafka_queue_new(c->rk);
    groups->connection = c;
    return BROKER_OK;
}

static void close_connection(struct broker_groups *groups)
{
    struct connection *c = groups->connection;
    if (c == NULL)
        return;
    groups->connection = NULL;
    rd_kafka_queue_destroy(c->responses);
    if (broker_client_release(&c->client, c->rk, true))
        free(c);
}

struct broker_groups *broker_groups_new(struct broker *broker)
{
    struct broker_groups *groups = memory_new(1, sizeof *groups);
    groups->broker = broker;
    return groups;
}

void broker_groups_free(struct broker_groups *groups)
{
    if (groups != NULL)
        close_connection(groups);
    free(groups);
}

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

static bool is_transient(rd_kafka_resp_err_t err)
{
    switch ((int)err) { /* the cast allows a default */
    case RD_KAFKA_RESP_ERR__TIMED_OUT:
    case RD_KAFKA_RESP_ERR__TIMED_OUT_QUEUE:
    case RD_KAFKA_RESP_ERR__TRANSPORT:
    case RD_KAFKA_RESP_ERR__ALL_BROKERS_DOWN:
    case RD_KAFKA_RESP_ERR__RESOLVE:
    case RD_KAFKA_RESP_ERR__DESTROY:
    case RD_KAFKA_RESP_ERR_REQUEST_TIMED_OUT:
    case RD_KAFKA_RESP_ERR_NETWORK_EXCEPTION:
    case RD_KAFKA_RESP_ERR_COORDINATOR_LOAD_IN_PROGRESS:
    case RD_KAFKA_RESP_ERR_COORDINATOR_NOT_AVAILABLE:
    case RD_KAFKA_RESP_ERR_NOT_COORDINATOR:
        return true;
    default:
        return false;
    }
}

static enum broker_result check_support(struct connection *c, int timeout_ms,
                                        struct broker_error *ret_error)
{
    const struct rd_kafka_metadata *metadata = NULL;
    rd_kafka_resp_err_t err =
        rd_kafka_metadata(c->rk, 0, NULL, &metadata, broker_wait_ms(timeout_ms));
    (void)rd_kafka_poll(c->rk, 0);
    if (err)
        return broker_fail(ret_error, BROKER_RETRY, "members of groups: %s", rd_kafka_err2str(err));
    rd_kafka_metadata_destroy(metadata);
    if (!atomic_load(&c->can_describe))
        return broker_fail(ret_error, BROKER_REFUSED, "the broker does not support DescribeGroups");
    return BROKER_OK;
}

/* NULL if the response is late. The request is then still open. */
static rd_kafka_event_t *describe(struct connection *c, const char *group, int timeout_ms)
{
    rd_kafka_AdminOptions_t *options =
        rd_kafka_AdminOptions_new(c->rk, RD_KAFKA_ADMIN_OP_DESCRIBECONSUMERGROUPS);
    CHECK(!rd_kafka_AdminOptions_set_request_timeout(options, LONGEST_REQUEST_MS, NULL, 0));
    rd_kafka_DescribeConsumerGroups(c->rk, &group, 1, options, c->responses);
    rd_kafka_AdminOptions_destroy(options);
    return rd_kafka_queue_poll(c->responses, broker_wait_ms(timeout_ms));
}

enum broker_result broker_group_members(struct broker_groups *groups, const char *group,
                                        const char *const *topics, size_t n, int timeout_ms,
                                        struct arena *arena, struct broker_member **ret,
                                        struct broker_error *ret_error)
{
    enum broker_result result =
        groups->connection == NULL ? open_connection(groups, ret_error) : BROKER_OK;
    if (result == BROKER_OK)
        result = check_support(groups->connection, timeout_ms, ret_error);
    if (result != BROKER_OK)
        return result;
    rd_kafka_event_t *event = describe(groups->connection, group, timeout_ms);
    if (event == NULL) {
        close_connection(groups);
        return broker_fail(ret_error, BROKER_RETRY, "members of group %s: no response within %d ms",
                           group, timeout_ms);
    }
    const rd_kafka_ConsumerGroupDescription_t *described = NULL;
    rd_kafka_resp_err_t err = group_in(event, &described);
    if (!err || err == RD_KAFKA_RESP_ERR_GROUP_ID_NOT_FOUND)
        *ret = err ? NULL : read_members(described, topics, n, arena);
    else
        result = broker_fail(ret_error, is_transient(err) ? BROKER_RETRY : BROKER_REFUSED,
                             "members of group %s: %s", group, rd_kafka_err2str(err));
    rd_kafka_event_destroy(event);
    return result;
}
