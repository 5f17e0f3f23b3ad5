/* Checks the structure of a value against a JSON Schema. Threads: any.
 *
 * These keywords count: type, enum, const, required, properties, additionalProperties, items,
 * prefixItems, anyOf, oneOf (as anyOf), allOf, $ref within the schema, and the bounds minimum,
 * maximum, minLength, maxLength, minItems and maxItems. Others, such as format, are ignored. */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_SCHEMA_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_SCHEMA_H

#include "schemas/codec/json.h"

/* The first mismatch as a sentence in the arena, or NULL. It begins with `name` and the path, and
 * quotes no values. A schema that is too deep or costs over a million checks is a mismatch. */
const char *json_schema_problem(const struct json_value *schema, const struct json_value *value,
                                const char *name, struct arena *arena);

#endif
