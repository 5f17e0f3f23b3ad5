// The topics that the configuration names and that may belong to its user: those of sources, of
// tenants, for control records and of publish.topics. Threads: any.
#ifndef HOLDFAST_ADMIN_INSTALLATION_USER_TOPICS_H
#define HOLDFAST_ADMIN_INSTALLATION_USER_TOPICS_H

#include "base/arena.h"
#include "broker/broker.h"
#include "config/config.h"

struct user_topic {
    struct broker_topic topic;
    struct broker_topic_state state;
    bool is_described; // otherwise Kafka has refused or not answered, and state.detail says why
};

// Checks each of them with its own requests, so that an ACL on one does not hide the others.
// The result lives in the arena.
struct user_topic *user_topics_check(struct broker *broker, const struct config *cfg,
                                     struct arena *arena, size_t *ret_n);

#endif
