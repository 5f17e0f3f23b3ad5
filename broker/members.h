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

/* The members of the group that read one of the topics, or may do so after a rebalance. Needs the
 * DESCRIBE privilege, which READ implies. REFUSED: it is missing, or the cluster lacks the request.
 * Thread: any. */
MUST_CHECK enum broker_result broker_group_members(struct broker *broker, const char *group,
                                                   const char *const *topics, size_t n,
                                                   int timeout_ms, struct arena *arena,
                                                   struct broker_member **ret,
                                                   struct broker_error *ret_error);

/* The ID that Kafka gave this consumer, or NULL before it has joined. The caller frees it.
 * Thread: the one that polls. */
char *broker_member_id(struct broker_consumer *consumer);

#endif
