// Checks a value against a request schema of openapi.json. Only the keywords below are
// implemented, and api_check_spec() refuses a document that relies on another.
#include "console/api/api_int.h"

static const char *const annotations[] = {"description", "default", "title", "examples"};
static const char *const assertions[] = {
    "type",     "enum",     "format",   "required", "properties", "additionalProperties",
    "items",    "minItems", "maxItems", "minimum",  "maximum",    "minLength",
    "maxLength"};

static bool has_type(const struct json_value *value, struct span type)
{
    static const char *const names[] = {
        [JSON_NULL] = "null",     [JSON_BOOL] = "boolean", [JSON_NUMBER] = "number",
        [JSON_STRING] = "string", [JSON_ARRAY] = "array",  [JSON_OBJECT] = "object"};
    int64_t n;
    return span_eq_text(type, "integer") ? json_integer(value, &n)
                                         : span_eq_text(type, names[json_kind(value)]);
}

static const char *check_bounds(const struct json_value *schema, const struct json_value *value,
                                const char *name, struct arena *arena)
{
    struct span text = json_text(value);
    size_t characters = 0;
    for (size_t i = 0; i < text.n; i++)
        characters += ((unsigned char)text.p[i] & 0xC0) != 0x80;
    const struct {
        const char *min, *max, *subject;
        double actual;
    } bounds[] = {
        {"minimum", "maximum", "", json_number(value)},
        {"minLength", "maxLength", "the length of ", (double)characters},
        {"minItems", "maxItems", "the number of items in ", (double)json_count(value)},
    };
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        const struct json_value *min = json_get(schema, bounds[i].min),
                                *max = json_get(schema, bounds[i].max);
        if (min != NULL && bounds[i].actual < json_number(min))
            return arena_printf(arena, "%s%s must be at least %.0f", bounds[i].subject, name,
                                json_number(min));
        if (max != NULL && bounds[i].actual > json_number(max))
            return arena_printf(arena, "%s%s must be at most %.0f", bounds[i].subject, name,
                                json_number(max));
    }
    return NULL;
}

static bool is_listed(const struct json_value *choices, struct span text)
{
    for (struct json_iter it = json_iter(choices); json_next(&it);)
        if (span_eq(json_text(it.value), text))
            return true;
    return false;
}

const char *api_validate(const struct json_value *spec, const struct json_value *schema,
                         const struct json_value *value, const char *name, struct arena *arena)
{
    struct span ref = value_text(schema, "$ref");
    if (!span_is_null(ref))
        schema = json_pointer(spec, span_of(ref.p + 1), NULL);
    struct span type = value_text(schema, "type");
    if (span_is_null(type))
        return NULL;
    if (!has_type(value, type))
        return arena_printf(arena, "%s must be of type %s", name, type.p);
    const struct json_value *choices = json_get(schema, "enum");
    if (choices != NULL && !is_listed(choices, json_text(value)))
        return arena_printf(arena, "%s must be one of %s", name, json_write(choices, arena).p);
    struct uuid id;
    if (span_eq_text(value_text(schema, "format"), "uuid") && !uuid_parse(json_text(value), &id))
        return arena_printf(arena, "%s must be a UUID", name);
    for (struct json_iter it = json_iter(json_get(schema, "required")); json_next(&it);)
        if (json_get_span(value, json_text(it.value)) == NULL)
            return arena_printf(arena, "%s is required", json_text(it.value).p);

    const char *error = check_bounds(schema, value, name, arena);
    for (struct json_iter it = json_iter(value); error == NULL && json_next(&it);) {
        bool is_item = span_is_null(it.key);
        const struct json_value *inner =
            is_item ? json_get(schema, "items")
                    : json_get_span(json_get(schema, "properties"), it.key);
        if (inner == NULL && json_is(json_get(schema, "additionalProperties"), JSON_BOOL))
            return arena_printf(arena, "%s has an unknown field \"%.*s\"", name, SPAN_ARG(it.key));
        error = api_validate(spec, inner, it.value, is_item ? name : it.key.p, arena);
    }
    return error;
}

static bool is_among(struct span word, const char *const *words, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (span_eq_text(word, words[i]))
            return true;
    return false;
}

// Whether api_validate() enforces the keyword with this value.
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
            error = i == 0 && json_bool(json_get(it.value, "required")) &&
                            !span_eq_text(value_text(it.value, "in"), "path")
                        ? "required query parameters are not supported"
                        : check_schema(spec, json_get(it.value, "schema"), 0, arena);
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
