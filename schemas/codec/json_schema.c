#include "schemas/codec/json_schema.h"

#include <stdlib.h>
#include <string.h>

#include "base/text.h"
#include "base/uuid.h"
#include "schemas/codec/canon.h"

enum { MAX_DEPTH = 4 * JSON_MAX_DEPTH, MAX_CHECKS = 1000000, MAX_UNCHECKED_BYTES = 200 };

struct checker {
    const struct json_value *root;
    const struct json_value *request; /* the whole value, if it is part of an API request */
    struct arena *arena;
    int depth, checks;
    const char *unchecked; /* keywords between spaces; NULL if they are not wanted */
};

static const char *check(struct checker *c, const struct json_value *schema,
                         const struct json_value *value, const char *path);

static bool has_type(const struct checker *c, const struct json_value *value,
                     const struct json_value *type)
{
    static const char *const names[] = {[JSON_NULL] = "null",     [JSON_BOOL] = "boolean",
                                        [JSON_NUMBER] = "number", [JSON_STRING] = "string",
                                        [JSON_ARRAY] = "array",   [JSON_OBJECT] = "object"};
    const double safe = (double)JSON_SAFE_INTEGER;
    int64_t n;
    if (span_eq_text(json_text(type), "integer"))
        return json_integer(value, &n) ||
               (c->request == NULL && (json_number(value) > safe || json_number(value) < -safe));
    return span_eq_text(json_text(type), names[json_kind(value)]);
}

static bool equal(const struct json_value *a, const struct json_value *b, struct arena *arena)
{
    return json_kind(a) == json_kind(b) && span_eq(canon_by_value(canon_write(a, arena), arena),
                                                   canon_by_value(canon_write(b, arena), arena));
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
        [JSON_ARRAY] = {"minItems", "maxItems", "the number of items in "},
        [JSON_OBJECT] = {"minProperties", "maxProperties", "the number of fields in "}};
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

/* Allows for the rounding of decimals such as 0.01. Above 2^53, a double is always whole. */
static bool is_multiple(const struct json_value *value, const struct json_value *unit)
{
    int64_t n, m;
    if (json_integer(value, &n) && json_integer(unit, &m))
        return n % m == 0;
    double quotient = json_number(value) / json_number(unit);
    quotient = quotient < 0 ? -quotient : quotient;
    if (quotient > (double)JSON_SAFE_INTEGER)
        return true;
    double error = quotient - (double)(int64_t)(quotient + 0.5);
    return (error < 0 ? -error : error) <= quotient * 1e-14;
}

static const char *check_number(const struct checker *c, const struct json_value *schema,
                                const struct json_value *value, const char *path)
{
    const struct json_value *low = json_get(schema, "exclusiveMinimum");
    const struct json_value *high = json_get(schema, "exclusiveMaximum");
    const struct json_value *unit = json_get(schema, "multipleOf");
    if (json_is(low, JSON_NUMBER) && json_number(value) <= json_number(low))
        return arena_printf(c->arena, "%s must be above %s", path, json_write(low, c->arena).p);
    if (json_is(high, JSON_NUMBER) && json_number(value) >= json_number(high))
        return arena_printf(c->arena, "%s must be below %s", path, json_write(high, c->arena).p);
    if (json_number(unit) > 0 && !is_multiple(value, unit))
        return arena_printf(c->arena, "%s must be a multiple of %s", path,
                            json_write(unit, c->arena).p);
    return NULL;
}

static int compare_texts(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

static const char *check_unique(const struct checker *c, const struct json_value *array,
                                const char *path)
{
    size_t n = json_count(array);
    const char **texts = arena_array(c->arena, n + 1, sizeof *texts);
    for (struct json_iter it = json_iter(array); json_next(&it);)
        texts[it.index] =
            arena_dup_text(c->arena, canon_by_value(canon_write(it.value, c->arena), c->arena));
    qsort((void *)texts, n, sizeof *texts, compare_texts);
    for (size_t i = 1; i < n; i++)
        if (strcmp(texts[i - 1], texts[i]) == 0)
            return arena_printf(c->arena, "%s must not repeat an item", path);
    return NULL;
}

static const char *check_names(struct checker *c, const struct json_value *names,
                               const struct json_value *object, const char *path)
{
    const char *problem = NULL, *what = arena_printf(c->arena, "a field's name in %.200s", path);
    for (struct json_iter it = json_iter(object); problem == NULL && json_next(&it);) {
        struct json_builder *b = json_builder_new(c->arena);
        problem = check(c, names, json_seal(b, json_new_text(b, it.key)), what);
    }
    return problem;
}

static void note_keyword(struct checker *c, const char *keyword)
{
    if (c->unchecked == NULL)
        return;
    char *word = arena_printf(c->arena, " %.40s ", keyword);
    text_make_utf8(word);
    if (strstr(c->unchecked, word) == NULL && strlen(c->unchecked) < MAX_UNCHECKED_BYTES)
        c->unchecked = arena_printf(c->arena, "%s%s", c->unchecked, word + 1);
}

/* NULL for a remote schema, an anchor or a pointer that leads nowhere. */
static const struct json_value *referenced(const struct checker *c, struct span ref)
{
    return span_eq_text(ref, "#") || span_starts_with(ref, SPAN_LIT("#/"))
               ? json_pointer(c->root, span_of(ref.p + 1), NULL)
               : NULL;
}

/* Whether a known keyword has a form that is not checked, such as that of an earlier draft. */
static bool has_other_form(const struct checker *c, const struct json_value *schema,
                           const struct json_iter *keyword)
{
    if (span_eq_text(keyword->key, "$ref"))
        return referenced(c, json_text(keyword->value)) == NULL;
    if (span_eq_text(keyword->key, "additionalProperties"))
        return json_get(schema, "patternProperties") != NULL;
    if (span_eq_text(keyword->key, "items"))
        return json_is(keyword->value, JSON_ARRAY);
    if (span_eq_text(keyword->key, "required"))
        return !json_is(keyword->value, JSON_ARRAY);
    return span_starts_with(keyword->key, SPAN_LIT("exclusive")) && json_bool(keyword->value);
}

static void note_unchecked(struct checker *c, const struct json_value *schema)
{
    static const char known[] =
        " type enum const required properties additionalProperties propertyNames items prefixItems"
        " uniqueItems anyOf oneOf allOf not $ref minimum maximum exclusiveMinimum exclusiveMaximum"
        " multipleOf minLength maxLength minItems maxItems minProperties maxProperties"
        /* These assert nothing. */
        " $schema $id id $defs definitions $comment title description default examples deprecated"
        " readOnly writeOnly discriminator ";
    for (struct json_iter it = json_iter(schema); json_is(schema, JSON_OBJECT) && json_next(&it);) {
        if (strstr(known, arena_printf(c->arena, " %.40s ", it.key.p)) == NULL ||
            has_other_form(c, schema, &it))
            note_keyword(c, it.key.p);
    }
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

enum fit { FITS_NOT, FITS_PERHAPS, FITS };

/* An unchecked keyword could be the one that refuses the value. */
static enum fit fit_of(struct checker *c, const struct json_value *schema,
                       const struct json_value *value, const char *path, const char **ret_problem)
{
    struct checker inner = *c;
    inner.unchecked = " ";
    *ret_problem = check(&inner, schema, value, path);
    c->checks = inner.checks;
    if (*ret_problem != NULL)
        return FITS_NOT;
    char *rest = arena_dup_text(c->arena, span_of(inner.unchecked + 1));
    while (*rest != '\0')
        note_keyword(c, strsep(&rest, " "));
    return inner.unchecked[1] != '\0' ? FITS_PERHAPS : FITS;
}

static const char *check_one(struct checker *c, const struct json_value *alternatives,
                             const struct json_value *value, const char *path)
{
    size_t count[FITS + 1] = {};
    const char *first = NULL;
    for (struct json_iter it = json_iter(alternatives); json_next(&it);) {
        const char *problem;
        count[fit_of(c, it.value, value, path, &problem)]++;
        first = first != NULL ? first : problem;
    }
    if (count[FITS] > 1)
        return arena_printf(c->arena, "%s must fit only one alternative of oneOf, not %zu", path,
                            count[FITS]);
    size_t possible = count[FITS] + count[FITS_PERHAPS];
    if (possible > 1 || c->checks == MAX_CHECKS)
        note_keyword(c, "oneOf");
    return possible > 0 ? NULL : first;
}

static const char *check_others(struct checker *c, const struct json_value *schema,
                                const struct json_value *value, const char *path)
{
    const char *problem = check_any(c, json_get(schema, "anyOf"), value, path);
    if (problem == NULL && json_get(schema, "oneOf") != NULL)
        problem = check_one(c, json_get(schema, "oneOf"), value, path);
    for (struct json_iter it = json_iter(json_get(schema, "allOf")); !problem && json_next(&it);)
        problem = check(c, it.value, value, path);
    const struct json_value *forbidden = json_get(schema, "not");
    if (problem == NULL && forbidden != NULL) {
        const char *mismatch;
        enum fit fit = fit_of(c, forbidden, value, path, &mismatch);
        if (fit == FITS)
            problem = arena_printf(c->arena, "%s is not allowed", path);
        else if (fit == FITS_PERHAPS || c->checks == MAX_CHECKS)
            note_keyword(c, "not");
    }
    const struct json_value *other = referenced(c, json_text(json_get(schema, "$ref")));
    return problem == NULL && other != NULL ? check(c, other, value, path) : problem;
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
    if (problem == NULL && json_is(value, JSON_NUMBER))
        problem = check_number(c, schema, value, path);
    if (problem == NULL && json_is(value, JSON_ARRAY) && json_bool(json_get(schema, "uniqueItems")))
        problem = check_unique(c, value, path);
    if (problem == NULL && json_is(value, JSON_OBJECT) && json_get(schema, "propertyNames") != NULL)
        problem = check_names(c, json_get(schema, "propertyNames"), value, path);
    if (problem == NULL)
        problem = check_parts(c, schema, value, path);
    if (problem == NULL)
        problem = check_others(c, schema, value, path);
    if (problem == NULL && c->unchecked != NULL)
        note_unchecked(c, schema);
    c->depth--;
    return problem;
}

const char *json_schema_problem(const struct json_value *schema, const struct json_value *value,
                                const char *name, struct arena *arena, struct span *ret_unchecked)
{
    struct checker c = {.root = schema, .arena = arena, .unchecked = " "};
    const char *problem = check(&c, schema, value, name);
    size_t n = strlen(c.unchecked);
    *ret_unchecked = (struct span){c.unchecked + 1, n > 1 ? n - 2 : 0};
    return problem;
}

const char *json_schema_request_problem(const struct json_value *document,
                                        const struct json_value *schema,
                                        const struct json_value *value, const char *name,
                                        struct arena *arena)
{
    struct checker c = {.root = document, .request = value, .arena = arena};
    return check(&c, schema, value, name);
}
