#ifndef HOLDFAST_SCHEMAS_CODEC_MSGPACK_H
#define HOLDFAST_SCHEMAS_CODEC_MSGPACK_H

#include "schemas/codec/json.h"

/*
 * MessagePack to JSON values and back. A bounded scan without allocations comes first, because
 * msgpack-c reserves what a five-byte message claims to hold, calls deep nesting out of memory, and
 * lets bad UTF-8 pass. The rules are those of json_parse. Binary data becomes base64, a timestamp an
 * RFC 3339 string. Refused: other extension types, keys that are not strings, bytes after the
 * value. Errors name a JSON pointer; threads: any.
 */
MUST_CHECK bool msgpack_parse(struct span bytes, const struct json_limits *limits,
                              struct arena *arena, const struct json_value **ret,
                              struct json_error *ret_error);

/* A number that no 64-bit integer or float holds becomes a string with all its digits. */
struct span msgpack_write(const struct json_value *v, struct arena *arena);

/* True if the first byte can only begin a MessagePack map. */
bool msgpack_is_map(struct span bytes);

#endif
