/* Slows down the topics whose backlog of ready runs is full. */
#ifndef HOLDFAST_POOL_INGEST_THROTTLE_INT_H
#define HOLDFAST_POOL_INGEST_THROTTLE_INT_H

#include "broker/broker.h"
#include "fence/fence.h"

struct throttle;

/* `cfg` must outlive the result. */
MUST_CHECK struct throttle *throttle_new(const struct config *cfg);
void throttle_free(struct throttle *throttle);
/* Asks the database. After an error, the last response still applies. Thread: sweep. */
void throttle_update(struct throttle *throttle, struct fence *fence, struct arena *arena);
/* Sets the pace of each topic that has changed since the last call, or of all for a new consumer.
 * Returns whether any backlog is full. Thread: ingest. */
bool throttle_apply(struct throttle *throttle, struct broker_consumer *consumer, bool is_new);

#endif
