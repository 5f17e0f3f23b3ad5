// Checks a value against the JSON Schema keywords that requests use in openapi.json.
#include "console/api/api_int.h"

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
