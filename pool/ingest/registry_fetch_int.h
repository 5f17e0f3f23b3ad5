/* One attempt to fetch a schema: an OAuth token if one is needed, the schema, then its references.
 * Thread: the one that polls the HTTP client. */
#ifndef HOLDFAST_POOL_INGEST_REGISTRY_FETCH_INT_H
#define HOLDFAST_POOL_INGEST_REGISTRY_FETCH_INT_H

#include "net/http_client.h"
#include "schemas/messages/format.h"

enum fetch_result {
    FETCH_DONE,    /* the registry returned the schema, which may still be unusable */
    FETCH_MISSING, /* the registry says that the schema does not exist */
    FETCH_FAILED,  /* no usable response; schema.problem says why */
};

/* Called once for each fetch. It takes over the arena, in which the schema lives. */
typedef void fetch_done_fn(void *opaque, enum fetch_result result, struct schema schema,
                           struct arena *arena);

/* Copies `url` and `id`. May call `done` before it returns. */
void fetch_start(const struct config *cfg, struct http_client *http, struct span url,
                 const char *id, fetch_done_fn *done, void *opaque);

#endif
