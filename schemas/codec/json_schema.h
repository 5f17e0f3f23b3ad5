/* Checks the structure of a value against a JSON Schema. Threads: any.
 *
 * note_unchecked() lists the keywords that count. $ref counts only as a pointer within the
 * schema. Others, such as format and pattern, are not checked. */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_SCHEMA_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_SCHEMA_H

#include "schemas/codec/json.h"

/* The first mismatch as a sentence in the arena, or NULL. It names the path from `name`, and
 * quotes no values. A schema that is too deep or costs over a million checks is a mismatch.
 * `ret_unchecked` names the unchecked keywords that applied to the value, separated by spaces. */
const char *json_schema_problem(const struct json_value *schema, const struct json_value *value,
                                const char *name, struct arena *arena, struct span *ret_unchecked);

/* The same for a part of an API request, whose schema refers to others in `document`. An integer
 * must also fit json_integer(), the format "uuid" counts, and a field's path omits `name`. */
const char *json_schema_request_problem(const struct json_value *document,
                                        const struct json_value *schema,
                                        const struct json_value *value, const char *name,
                                        struct arena *arena);

#endif
