/* The members of the consumer groups that pods join. Errors and ownership: as in broker.h. */
#ifndef HOLDFAST_BROKER_MEMBERS_H
#define HOLDFAST_BROKER_MEMBERS_H

#include "base/arena.h"
#include "broker/broker.h"

/* The session.timeout.ms of holdfast's consumers with the classic protocol, unless it is set. */
#define BROKER_CLASSIC_SESSION_MS "10000"

/* Everything lives in the arena. */
struct broker_member {
    struct broker_member *next;
    const char *id, *host;
    const char *topic; /* the first of the given topics that it reads; NULL during a rebalance */
};

/* A client that describes groups with the consumers' login. It connects at its first use and stays
 * connected. One thread at a time may use it. `broker` must outlive it. */
struct broker_groups;
struct broker_groups *broker_groups_new(struct broker *broker);
void broker_groups_free(struct broker_groups *groups); /* NULL is allowed */

/* The members of the group that read one of the topics, or may do so after a rebalance. Needs the
 * DESCRIBE privilege, which READ implies. Waits up to timeout_ms for a connection, and as long for
 * the response. RETRY: Kafka is slow or unreachable. REFUSED: any other error, such as a missing
 * privilege or a cluster that lacks the request. */
MUST_CHECK enum broker_result broker_group_members(struct broker_groups *groups, const char *group,
                                                   const char *const *topics, size_t n,
                                                   int timeout_ms, struct arena *arena,
                                                   struct broker_member **ret,
                                                   struct broker_error *ret_error);

/* The ID that Kafka gave this consumer, or NULL before it has joined. The caller frees it.
 * Thread: the one that polls. */
char *broker_member_id(struct broker_consumer *consumer);

#endif
