/* Tells the database a running pod's IDs in its consumer groups, and logs an overlap (overlap.h).
 */
#ifndef HOLDFAST_POOL_INGEST_OVERLAP_WATCH_INT_H
#define HOLDFAST_POOL_INGEST_OVERLAP_WATCH_INT_H

#include "base/arena.h"
#include "broker/broker.h"

struct pool;
struct overlap_watch;
enum overlap_group { OVERLAP_INGEST, OVERLAP_WAKEUPS, OVERLAP_GROUPS };

MUST_CHECK struct overlap_watch *overlap_watch_new(void);
void overlap_watch_free(struct overlap_watch *watch);

/* Call it at every poll; it is cheap. Thread: the one that polls the consumer. */
void overlap_note_consumer(struct overlap_watch *watch, enum overlap_group group,
                           struct broker_consumer *consumer);
/* Stores new IDs, and checks what overlap_watch_run() has found. Thread: sweep. */
void overlap_report(struct pool *p, struct arena *arena);
/* The body of the thread that asks Kafka. */
void *overlap_watch_run(void *pool);

#endif
