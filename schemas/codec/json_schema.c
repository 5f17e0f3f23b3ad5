#include "schemas/codec/json_schema.h"

#include "base/text.h"
#include "base/uuid.h"
#include "schemas/codec/canon.h"

enum { MAX_DEPTH = 4 * JSON_MAX_DEPTH, MAX_CHECKS = 1000000 };

struct checker {
    const struct json_value *root;
    const struct json_value *request; /* the whole value, if it is part of an API request */
    struct arena *arena;
    int depth, checks;
};

static const char *check(struct checker *c, const struct json_value *schema,
                         const struct json_value *value, const char *path);

static bool has_type(const struct checker *c, const struct json_value *value,
                     const struct json_value *type)
{
    static const char *const names[] = {
        [JSON_NULL] = "null",     [JSON_BOOL] = "boolean", [JSON_NUMBER] = "number",
        [JSON_STRING] = "string", [JSON_ARRAY] = "array",  [JSON_OBJECT] = "object"};
    const double safe = (double)JSON_SAFE_INTEGER;
    int64_t n;
    if (span_eq_text(json_text(type), "integer"))
        return json_integer(value, &n) ||
               (c->request == NULL && (json_number(value) > safe || json_number(value) < -safe));
    return span_eq_text(json_text(type), names[json_kind(value)]);
}

static bool equal(const struct json_value *a, const struct json_value *b, struct arena *arena)
{
    if (json_is(a, JSON_NUMBER) && json_is(b, JSON_NUMBER))
        return json_number(a) == json_number(b);
    return json_kind(a) == json_kind(b) && span_eq(canon_write(a, arena), canon_write(b, arena));
}

static const char *check_kind(const struct checker *c, const struct json_value *schema,
                              const struct json_value *value, const char *path)
{
    const struct json_value *type = json_get(schema, "type"), *constant = json_get(schema, "const");
    const struct json_value *choices = json_get(schema, "enum");
    bool typed = type == NULL || has_type(c, value, type), listed = choices == NULL;
    for (struct json_iter it = json_iter(type); json_next(&it);)
        typed |= has_type(c, value, it.value);
    for (struct json_iter it = json_iter(choices); !listed && json_next(&it);)
        listed = equal(it.value, value, c->arena);
    if (!typed)
        return arena_printf(c->arena, "%s must be of type %s, not %s", path,
                            json_write(type, c->arena).p, json_kind_name(json_kind(value)));
    if (!listed)
        return arena_printf(c->arena, "%s must be one of %s", path,
                            json_write(choices, c->arena).p);
    if (constant != NULL && !equal(constant, value, c->arena))
        return arena_printf(c->arena, "%s must be %s", path, json_write(constant, c->arena).p);
    struct uuid id;
    if (c->request != NULL && span_eq_text(json_text(json_get(schema, "format")), "uuid") &&
        !uuid_parse(json_text(value), &id))
        return arena_printf(c->arena, "%s must be a UUID", path);
    return NULL;
}

static const char *check_bounds(const struct checker *c, const struct json_value *schema,
                                const struct json_value *value, const char *path)
{
    static const char *const keywords[JSON_OBJECT + 1][3] = {
        [JSON_NUMBER] = {"minimum", "maximum", ""},
        [JSON_STRING] = {"minLength", "maxLength", "the length of "},
        [JSON_ARRAY] = {"minItems", "maxItems", "the number of items in "}};
    const char *const *bounds = keywords[json_kind(value)];
    double size = json_number(value) + (double)json_count(value);
    struct span text = json_text(value);
    for (size_t i = 0; i < text.n; i++)
        size += ((unsigned char)text.p[i] & 0xC0) != 0x80;
    for (size_t i = 0; i < 2 && bounds[i] != NULL; i++) {
        const struct json_value *bound = json_get(schema, bounds[i]);
        if (json_is(bound, JSON_NUMBER) &&
            (i == 0 ? size < json_number(bound) : size > json_number(bound)))
            return arena_printf(c->arena, "%s%s must be at %s %s", bounds[2], path,
                                i == 0 ? "least" : "most", json_write(bound, c->arena).p);
    }
    return NULL;
}

static const struct json_value *schema_of_part(const struct json_value *schema,
                                               const struct json_iter *part)
{
    bool is_item = span_is_null(part->key);
    const struct json_value *own = is_item
                                       ? json_at(json_get(schema, "prefixItems"), part->index)
                                       : json_get_span(json_get(schema, "properties"), part->key);
    if (own != NULL || (!is_item && json_get(schema, "patternProperties") != NULL))
        return own;
    return json_get(schema, is_item ? "items" : "additionalProperties");
}

static const char *field_path(const struct checker *c, const struct json_value *object,
                              const char *path, struct span key)
{
    char *field = object == c->request ? arena_printf(c->arena, "%.100s", key.p)
                                       : arena_printf(c->arena, "%.200s.%.100s", path, key.p);
    text_make_utf8(field);
    return field;
}

static const char *check_parts(struct checker *c, const struct json_value *schema,
                               const struct json_value *value, const char *path)
{
    for (struct json_iter it = json_iter(json_get(schema, "required")); json_next(&it);) {
        struct span key = json_text(it.value);
        if (json_is(value, JSON_OBJECT) && !span_is_null(key) && json_get_span(value, key) == NULL)
            return arena_printf(c->arena, "%s is required", field_path(c, value, path, key));
    }
    const char *problem = NULL;
    for (struct json_iter it = json_iter(value); problem == NULL && json_next(&it);) {
        const struct json_value *inner = schema_of_part(schema, &it);
        if (inner != NULL)
            problem =
                check(c, inner, it.value,
                      span_is_null(it.key) ? arena_printf(c->arena, "%.200s[%zu]", path, it.index)
                                           : field_path(c, value, path, it.key));
    }
    return problem;
}

/* If no alternative fits, the first one's problem stands for all. */
static const char *check_any(struct checker *c, const struct json_value *alternatives,
                             const struct json_value *value, const char *path)
{
    const char *first = NULL;
    for (struct json_iter it = json_iter(alternatives); json_next(&it);) {
        const char *problem = check(c, it.value, value, path);
        if (problem == NULL)
            return NULL;
        first = first != NULL ? first : problem;
    }
    return first;
}

static const char *check_others(struct checker *c, const struct json_value *schema,
                                const struct json_value *value, const char *path)
{
    struct span ref = json_text(json_get(schema, "$ref"));
    const char *problem = check_any(c, json_get(schema, "anyOf"), value, path);
    if (problem == NULL)
        problem = check_any(c, json_get(schema, "oneOf"), value, path);
    for (struct json_iter it = json_iter(json_get(schema, "allOf")); !problem && json_next(&it);)
        problem = check(c, it.value, value, path);
    if (problem == NULL && span_starts_with(ref, SPAN_LIT("#")))
        problem = check(c, json_pointer(c->root, span_of(ref.p + 1), NULL), value, path);
    return problem;
}

static const char *check(struct checker *c, const struct json_value *schema,
                         const struct json_value *value, const char *path)
{
    if (json_is(schema, JSON_BOOL) && !json_bool(schema))
        return arena_printf(c->arena, "%s is not allowed", path);
    if (c->depth == MAX_DEPTH || c->checks == MAX_CHECKS)
        return "the schema is circular or too complex";
    c->depth++;
    c->checks++;
    const char *problem = check_kind(c, schema, value, path);
    if (problem == NULL)
        problem = check_bounds(c, schema, value, path);
    if (problem == NULL)
        problem = check_parts(c, schema, value, path);
    if (problem == NULL)
        problem = check_others(c, schema, value, path);
    c->depth--;
    return problem;
}

const char *json_schema_problem(const struct json_value *schema, const struct json_value *value,
                                const char *name, struct arena *arena)
{
    struct checker c = {.root = schema, .arena = arena};
    return check(&c, schema, value, name);
}

const char *json_schema_request_problem(const struct json_value *document,
                                        const struct json_value *schema,
                                        const struct json_value *value, const char *name,
                                        struct arena *arena)
{
    struct checker c = {.root = document, .request = value, .arena = arena};
    return check(&c, schema, value, name);
}
