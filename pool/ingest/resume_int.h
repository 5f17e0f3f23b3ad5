// Where to read a partition in which the consumer group has no offset. Kafka deletes the offsets of
// an idle group, and a renamed group has none, but the database keeps its own position.
// Thread: that of ingest. These calls block.
#ifndef HOLDFAST_POOL_INGEST_RESUME_INT_H
#define HOLDFAST_POOL_INGEST_RESUME_INT_H

#include "broker/broker.h"
#include "config/config.h"

struct resume;

enum resume_result {
    RESUME_READY,
    RESUME_IN_DOUBT, // a position does not fit its topic; an operator has to set the group's offset
    RESUME_FAILED,   // PostgreSQL or Kafka did not answer
};

// Compares the database's positions with the group. Logs any result but RESUME_READY, which alone
// sets *ret. That borrows `cfg` and `broker`.
MUST_CHECK enum resume_result resume_open(const struct config *cfg, struct broker *broker,
                                          struct resume **ret);
// Accepts NULL.
void resume_free(struct resume *resume);
// The offset at which to start a partition that was just assigned, or -1 for that of the group.
// `resume` may be NULL.
int64_t resume_start(struct resume *resume, const char *topic, int32_t partition);

#endif
