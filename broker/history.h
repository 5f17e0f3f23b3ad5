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

// Whether the group's offset in a partition is past a record of that time or later.
MUST_CHECK enum broker_result broker_has_read_since(struct broker_history *history,
                                                    const char *topic, int64_t unix_ms, bool *ret,
                                                    struct broker_error *ret_error);

// A reader's position in a partition, beside what Kafka has there.
struct broker_stored_place {
    int32_t partition;
    int64_t position;
    int64_t moved_ms; // the Unix time by which the reader had reached the position
    // Set by broker_compare_places(); the offsets only if the group has none.
    bool has_offset;
    int64_t first;       // the offset of the partition's first record, or else its end
    int64_t first_later; // the same for the records of moved_ms or later
};
// Sets nothing for a partition that does not exist, and nothing at all if it fails.
MUST_CHECK enum broker_result broker_compare_places(struct broker_history *history,
                                                    const char *topic,
                                                    struct broker_stored_place *places, size_t n,
                                                    struct broker_error *ret_error);

// Whether the topic has ever had a record, even if that has expired.
MUST_CHECK enum broker_result broker_was_written(struct broker_history *history, const char *topic,
                                                 bool *ret, struct broker_error *ret_error);

// The brokers' transaction.max.timeout.ms, or Kafka's default if it cannot be read.
int64_t broker_longest_transaction_ms(struct broker *broker, int timeout_ms);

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
