/* Request signatures in the Standard Webhooks format. Thread: any. */
#ifndef HOLDFAST_SCHEMAS_PROTECT_WEBHOOK_H
#define HOLDFAST_SCHEMAS_PROTECT_WEBHOOK_H

#include "base/arena.h"

/* Returns "v1," and the base64 HMAC-SHA-256 of "id.timestamp.body", in the arena. `secret` is the
 * key in padded base64, as validated by the configuration. */
const char *webhook_signature(const char *secret, const char *id, const char *timestamp,
                              struct span body, struct arena *arena);

#endif
