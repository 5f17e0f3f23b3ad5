// The digest that tells a resent task from another task under the same ID. Thread: any.
#ifndef HOLDFAST_SCHEMAS_CODEC_INPUT_DIGEST_H
#define HOLDFAST_SCHEMAS_CODEC_INPUT_DIGEST_H

#include "schemas/codec/json.h"

// Ignores key order, the spelling of numbers and the SDKs' type tags. The SQL function
// input_digest() gives the same result. The text is in the arena and ends in NUL.
struct span input_digest(const struct json_value *input, struct arena *arena);

#endif
