/* names: what this pod declares, and what any pod ever declared. */
#ifndef HOLDFAST_POOL_NAMES_INT_H
#define HOLDFAST_POOL_NAMES_INT_H

#include "schemas/codec/json.h"

#include "fence/fence.h"
#include "pool/handlers/plan.h"

struct names;

/* `build_token` is that of a connected build, or "". */
MUST_CHECK struct names *names_new(const struct config *cfg, const char *build_token);
void names_free(struct names *n);

/* The pod's tools as plans need them; live as long as names. */
const struct plan_tool *names_plan_tools(const struct names *n, size_t *ret_n);

/* Declares this pod's handlers and tools. Thread: any, one lane each. */
MUST_CHECK enum outcome names_register(const struct names *n, struct fence *f);

/* Reads what is known, unless a reading that began at since_us (monotonic) or later has answered:
 * of what was polled together it is read once. Thread: submit. */
MUST_CHECK enum outcome names_refresh(struct names *n, struct fence *f, int64_t since_us);
/* Thread: submit. */
bool names_has_handler(const struct names *n, struct span name);
/* The key_by of an ordered or debounced handler, or NULL for any other. Valid until a refresh. */
const char *names_order_key(const struct names *n, struct span name);
/* The option `tenants` that was last registered for the name, or "". Valid until a refresh. */
const char *names_tenants(const struct names *n, bool is_tool, struct span name);
struct span names_nearest_handler(const struct names *n, struct span name);
struct plan_names names_tools(const struct names *n);

/* The flow control options, as the database stores them. */
struct json_node *flow_declaration(const struct config_handler *h, struct json_builder *b);

#endif
