// Refuses an openapi.json whose request schemas go beyond a plain subset of JSON Schema, so that
// no keyword is silently ignored.
#include "console/api/api_int.h"

static const char *const annotations[] = {"description", "default", "title", "examples"};
static const char *const assertions[] = {
    "type",     "enum",     "format",   "required", "properties", "additionalProperties",
    "items",    "minItems", "maxItems", "minimum",  "maximum",    "minLength",
    "maxLength"};

static bool is_among(struct span word, const char *const *words, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (span_eq_text(word, words[i]))
            return true;
    return false;
}

// Whether the subset has the keyword with this value.
static bool is_enforced(const struct json_value *schema, struct span key,
                        const struct json_value *value)
{
    static const char *const types[] = {"null",  "boolean", "number", "string",
                                        "array", "object",  "integer"};
    if (!is_among(key, assertions, COUNT_OF(assertions)) || json_get(schema, "$ref") != NULL ||
        !is_among(value_text(schema, "type"), types, COUNT_OF(types)))
        return false;
    if (span_eq_text(key, "format"))
        return span_eq_text(json_text(value), "uuid");
    if (span_eq_text(key, "enum"))
        return span_eq_text(value_text(schema, "type"), "string");
    if (span_eq_text(key, "additionalProperties"))
        return json_is(value, JSON_BOOL) && !json_bool(value);
    return true;
}

static const char *check_schema(const struct json_value *spec, const struct json_value *schema,
                                int depth, struct arena *arena)
{
    if (!json_is(schema, JSON_OBJECT) || depth > JSON_MAX_DEPTH)
        return "a schema is missing, recursive or not an object";
    const char *error = NULL;
    for (struct json_iter it = json_iter(schema); error == NULL && json_next(&it);) {
        if (span_eq_text(it.key, "$ref") && span_starts_with(json_text(it.value), SPAN_LIT("#/"))) {
            const struct json_value *target =
                json_pointer(spec, span_of(json_text(it.value).p + 1), NULL);
            error = json_get(target, "$ref") != NULL ? "a $ref to another $ref is not supported"
                                                     : check_schema(spec, target, depth + 1, arena);
        } else if (is_among(it.key, annotations, COUNT_OF(annotations))) {
            continue;
        } else if (!is_enforced(schema, it.key, it.value)) {
            error = arena_printf(arena, "the keyword %s is not supported in %s", it.key.p,
                                 json_write(schema, arena).p);
        } else if (span_eq_text(it.key, "items")) {
            error = check_schema(spec, it.value, depth + 1, arena);
        } else if (span_eq_text(it.key, "properties")) {
            for (struct json_iter p = json_iter(it.value); error == NULL && json_next(&p);)
                error = check_schema(spec, p.value, depth + 1, arena);
        }
    }
    return error;
}

static const char *check_operation(const struct json_value *spec,
                                   const struct json_value *operation, struct arena *arena)
{
    const char *error = NULL;
    const struct json_value *content = json_get(json_get(operation, "requestBody"), "content");
    const struct json_value *parts[] = {json_get(operation, "parameters"), content};
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        for (struct json_iter it = json_iter(parts[i]); error == NULL && json_next(&it);)
            error = check_schema(spec, json_get(it.value, "schema"), 0, arena);
    return error;
}

const char *api_check_spec(const struct json_value *spec, struct arena *arena)
{
    for (struct json_iter path = json_iter(json_get(spec, "paths")); json_next(&path);)
        for (struct json_iter method = json_iter(path.value); json_next(&method);) {
            const char *error = check_operation(spec, method.value, arena);
            if (error != NULL)
                return arena_printf(arena, "%s %s: %s", method.key.p, path.key.p, error);
        }
    return NULL;
}
