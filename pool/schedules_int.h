/* The schedules that this pod's handlers declare, as part of its report. Thread: sweep. */
#ifndef HOLDFAST_POOL_SCHEDULES_INT_H
#define HOLDFAST_POOL_SCHEDULES_INT_H

#include "schemas/codec/canon.h"
#include "schemas/protect/seal.h"

/* Adds what declare_schedules() reads to the report. A stopping pod declares none. */
void schedules_describe(const struct config *cfg, const struct seal *seal, bool stopping,
                        struct json_builder *b, struct json_node *report, struct arena *arena);

/* Logs the errors in pod_report()'s reply unless their digest is *logged, which it updates. */
void schedules_log_errors(struct span reply, struct digest *logged, struct arena *arena);

#endif
