// Tells clients that a new database has taken over the topics of an earlier installation.
//
// The event installation.replaced goes to every partition of the results topics. A client that
// waits for a task disregards what precedes it in the partition. Kafka deletes those records before
// the event, so nothing else has to be stored. Threads: any.
#ifndef HOLDFAST_POOL_INGEST_TAKEOVER_H
#define HOLDFAST_POOL_INGEST_TAKEOVER_H

#include "broker/broker.h"
#include "config/config.h"

// Call it only while the database has published nothing. It may be repeated after a failure.
MUST_CHECK enum broker_result takeover_announce(struct broker *broker, const struct config *cfg,
                                                struct broker_error *ret_error);

#endif
