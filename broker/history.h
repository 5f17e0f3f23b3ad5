// What Kafka remembers of earlier readers and writers. These calls block. Thread: any.
#ifndef HOLDFAST_BROKER_HISTORY_H
#define HOLDFAST_BROKER_HISTORY_H

#include "base/arena.h"
#include "broker/broker.h"

// A client with the consumers' login that never joins its group. One thread at a time may use it.
// Each request waits up to timeout_ms. The calls below treat a missing topic as empty, and return
// BROKER_REFUSED if an ACL denies the group or the topic.
struct broker_history;
MUST_CHECK enum broker_result broker_history_open(struct broker *broker, const char *group,
                                                  int timeout_ms, struct broker_history **ret,
                                                  struct broker_error *ret_error);
void broker_history_drop(struct broker_history **history);

// Whether a partition in which the group has no offset begins with a record from before that time.
MUST_CHECK enum broker_result broker_has_unread_before(struct broker_history *history,
                                                       const char *topic, int64_t unix_ms,
                                                       bool *ret, struct broker_error *ret_error);

// Whether the topic has ever had a record, even if that has expired.
MUST_CHECK enum broker_result broker_was_written(struct broker_history *history, const char *topic,
                                                 bool *ret, struct broker_error *ret_error);

// An offset of the group.
struct broker_commit {
    struct broker_commit *next;
    const char *owner; // see broker_set_owner(); empty if it names none
};
// Sets *ret to a list in the arena, with one item for each partition in which the group has an
// offset.
MUST_CHECK enum broker_result broker_list_commits(struct broker_history *history, const char *topic,
                                                  struct arena *arena, struct broker_commit **ret,
                                                  struct broker_error *ret_error);

#endif
