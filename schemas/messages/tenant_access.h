/* Whether a tenant may start a handler, and call the tools that a plan or call record names.
 * Results live in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_TENANT_ACCESS_H
#define HOLDFAST_SCHEMAS_MESSAGES_TENANT_ACCESS_H

#include "schemas/codec/json.h"

/* On a record that the API has sent for a token of some tenants only. It can only restrict a
 * record, so it needs no authentication. */
#define TENANT_BOUND_HEADER "holdfast-bound"

struct tenant_access {
    struct span tenant;
    bool is_bound; /* the sender could not have named another tenant */
    /* Returns the option `tenants` of a "handler" or "tool"; "" if it has none or is unknown. */
    const char *(*tenants_of)(void *opaque, const char *kind, struct span name);
    void *opaque;
};

struct tenant_refusal {
    struct span place, detail; /* null detail: nothing is refused */
};

struct tenant_refusal tenant_check_start(const struct tenant_access *access, struct span handler,
                                         const struct json_value *input, struct arena *arena);

/* `place` is that of the tool's name in the request. */
struct tenant_refusal tenant_check_call(const struct tenant_access *access, struct span tool,
                                        struct span place, struct arena *arena);

#endif
