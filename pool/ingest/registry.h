/* Fetches and caches the schemas of a Confluent-compatible Schema Registry. A lookup never blocks:
 * it reports a pending schema, and registry_poll() fetches it. Failed requests are repeated for as
 * long as the schema is looked up. Thread: one for each registry. */
#ifndef HOLDFAST_POOL_INGEST_REGISTRY_H
#define HOLDFAST_POOL_INGEST_REGISTRY_H

#include "schemas/messages/format.h"

struct registry;

/* Borrows cfg. Connects to nothing until a schema is needed. */
MUST_CHECK struct registry *registry_new(const struct config *cfg);
void registry_free(struct registry *registry);

struct schema_lookup registry_lookup(struct registry *registry);
/* Starts and advances requests, waiting at most timeout_us for a response. Returns the number of
 * requests in progress. Invalidates the results of earlier lookups. */
size_t registry_poll(struct registry *registry, int64_t timeout_us);

/* format_convert() for commands: blocks, and tries each URL once. NULL on success; otherwise the
 * reason why the registry could not be used, in the arena. */
const char *registry_convert(const struct config *cfg, const struct raw_record *record,
                             struct arena *arena, struct raw_record *ret);
/* Blocks to check the address and credentials. Returns as registry_convert(). */
const char *registry_check(const struct config *cfg, struct arena *arena);

#endif
