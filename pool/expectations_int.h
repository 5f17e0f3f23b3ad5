/* The settings that refer to a task or tool of a connected worker. A deploy that renames it would
 * leave them without effect. */
#ifndef HOLDFAST_POOL_EXPECTATIONS_INT_H
#define HOLDFAST_POOL_EXPECTATIONS_INT_H

#include "pool/pool_int.h"

/* [{kind, name, setting, service, protects}] of the configuration and the live builds. `protects`
 * marks an approval or mask. Thread: any. */
struct json_node *expectations_describe(const struct pool *p, struct json_builder *b);
/* False, with a text for workers_admit(), if the build lacks a name whose section names its
 * service. Thread: any. */
bool expectations_are_met(const struct pool *p, const struct worker_build *build,
                          struct text *ret_refusal);

#endif
