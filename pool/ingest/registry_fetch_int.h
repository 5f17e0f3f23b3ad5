/* One attempt to fetch a schema: an OAuth token if one is needed, the schema, then its references.
 * Thread: the one that polls the HTTP client. */
#ifndef HOLDFAST_POOL_INGEST_REGISTRY_FETCH_INT_H
#define HOLDFAST_POOL_INGEST_REGISTRY_FETCH_INT_H

#include "net/http_client.h"
#include "schemas/messages/format.h"

enum fetch_result {
    FETCH_DONE,    /* the registry returned the schema, which may still be unusable */
    FETCH_MISSING, /* the registry works, but lacks or withholds the schema */
    FETCH_FAILED,  /* no usable response; schema.problem says why */
};

/* Called once for each fetch. It takes over the arena, in which the schema lives. */
typedef void fetch_done_fn(void *opaque, enum fetch_result result, struct schema schema,
                           struct arena *arena);

#define FETCH_UNUSED_ID "2147483647"

struct fetch_target {
    const char *id, *subject;             /* the subject may be empty */
    const char *known_id, *known_subject; /* of a schema that was fetched before, or NULL */
};

/* Copies `url` and `target`. May call `done` before it returns. */
void fetch_start(const struct config *cfg, struct http_client *http, struct span url,
                 const struct fetch_target *target, fetch_done_fn *done, void *opaque);

#endif
