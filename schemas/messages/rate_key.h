// The key of a call for a tool's rate limit. Pure; results live in the arena. Threads: any.
#ifndef HOLDFAST_SCHEMAS_MESSAGES_RATE_KEY_H
#define HOLDFAST_SCHEMAS_MESSAGES_RATE_KEY_H

#include "schemas/codec/json.h"

// The text of the value at the JSON pointer `key_by`; the null span if it is absent or null.
struct span rate_key_select(const struct json_value *request, struct span key_by,
                            struct arena *arena);
// The tool's declaration with "rate_key", a digest of the key that its "key_by" selects from the
// unencrypted request, and "budget_amount", the number at its "budget_of". Each only if it exists.
struct span rate_key_declare(struct span declaration, struct span request, struct arena *arena);

#endif
