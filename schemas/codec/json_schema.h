/* Checks the structure of a value against a JSON Schema. Threads: any.
 *
 * These keywords count: type, enum, const, required, properties, additionalProperties, items,
 * prefixItems, anyOf, oneOf (as anyOf), allOf, $ref within the schema, and the bounds minimum,
 * maximum, minLength, maxLength, minItems and maxItems. Others, such as format, are ignored. */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_SCHEMA_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_SCHEMA_H

#include "schemas/codec/json.h"

/* The first mismatch as a sentence in the arena, or NULL. It names the path from `name`, and
 * quotes no values. A schema that is too deep or costs over a million checks is a mismatch. */
const char *json_schema_problem(const struct json_value *schema, const struct json_value *value,
                                const char *name, struct arena *arena);

/* The same for a part of an API request, whose schema refers to others in `document`. An integer
 * must also fit json_integer(), the format "uuid" counts, and a field's path omits `name`. */
const char *json_schema_request_problem(const struct json_value *document,
                                        const struct json_value *schema,
                                        const struct json_value *value, const char *name,
                                        struct arena *arena);

#endif
