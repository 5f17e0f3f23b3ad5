// Summaries and groups of failures. Pure; results live in the arena. Thread: any.
#ifndef HOLDFAST_SCHEMAS_MESSAGES_FAILURE_GROUP_H
#define HOLDFAST_SCHEMAS_MESSAGES_FAILURE_GROUP_H

#include "schemas/codec/json.h"

// {"reason", "step", "message"} of a decrypted and masked failure.
const struct json_value *failure_summary_of(const struct json_value *failure, struct arena *arena);
// An ID that is equal for summaries that differ only in numbers and IDs, other than status and
// error codes. `error` may be NULL.
struct span failure_group(struct span handler, const struct json_value *error, struct arena *arena);

#endif
