/* The topics from which a pod reads task records. */
#ifndef HOLDFAST_POOL_INGEST_INGEST_H
#define HOLDFAST_POOL_INGEST_INGEST_H

#include "base/arena.h"
#include "config/config.h"

enum { INGEST_TOPICS_MAX = 512 };

/* Lists the tasks, control and tenant topics and returns their number. The names belong to `cfg` or
 * `arena`. Thread: any. */
size_t ingest_topics(const struct config *cfg, const char *ret[INGEST_TOPICS_MAX],
                     struct arena *arena);

/* The tenant that ingest.tenants or control_tenants assigns to the topic, or the null span. */
struct span tenant_of(const struct config *cfg, struct span topic);

#endif
