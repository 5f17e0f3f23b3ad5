// Shorthand for small JSON objects. Results live in the arena. Thread: any.
#ifndef HOLDFAST_ADMIN_VALUE_H
#define HOLDFAST_ADMIN_VALUE_H

#include "schemas/codec/json.h"

// Each returns a copy of `object` (NULL: an empty one) with one field set.
const struct json_value *value_with(struct arena *arena, const struct json_value *object,
                                    const char *key, const struct json_value *value);
// A null span gives JSON null. Bytes that are not UTF-8 become '?'.
const struct json_value *value_with_text(struct arena *arena, const struct json_value *object,
                                         const char *key, struct span text);
const struct json_value *value_with_integer(struct arena *arena, const struct json_value *object,
                                            const char *key, int64_t n);
const struct json_value *value_with_true(struct arena *arena, const struct json_value *object,
                                         const char *key);

// A copy that is safe in JSON: NUL and bytes that are not UTF-8 become '?'. Null stays null.
struct span value_utf8(struct arena *arena, struct span bytes);

// NUL-terminated; the null span if the field is not a string.
static inline struct span value_text(const struct json_value *object, const char *key)
{
    return json_text(json_get(object, key));
}

#endif
