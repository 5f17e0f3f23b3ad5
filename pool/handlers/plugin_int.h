/* How a pod looks after its plugins. Thread: sweep, unless noted. */
#ifndef HOLDFAST_POOL_HANDLERS_PLUGIN_INT_H
#define HOLDFAST_POOL_HANDLERS_PLUGIN_INT_H

#include "pool/pool_int.h"

/* The digest of a plugin handler's library, or "". Valid as long as the pool. */
const char *plugin_digest(const struct pool *p, const struct config_handler *config);

/* Marks, logs and counts the invocations that are past their timeout. True if one is new. */
bool plugins_find_overdue(struct pool *p);

/* Adds {"overdue": {handler: [run ID]}} to a pod's report, if there are such invocations. */
void plugins_report_overdue(struct pool *p, struct json_builder *b, struct json_node *report);
/* See runner_release_delayed(). Thread: any. */
void plugins_release_delayed(struct pool *p);

#endif
