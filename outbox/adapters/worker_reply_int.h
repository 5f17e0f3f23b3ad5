/* Replies of tool and lookup functions (sdk/worker-protocol.md, "Tool calls").
 * Threads: any. */
#ifndef HOLDFAST_OUTBOX_ADAPTERS_WORKER_REPLY_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_WORKER_REPLY_INT_H

#include "schemas/codec/json.h"

/* Returns `json` with the strings escaped that PostgreSQL cannot store. May return its argument. */
struct span worker_reply_storable(struct span json, struct arena *arena);
/* The reply's retry_after_ms, limited to between zero and one day. */
int64_t worker_reply_delay_ms(const struct json_value *reply);

#endif
