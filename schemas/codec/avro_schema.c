/* libavro validates a schema and resolves its names. It discards logical types, so its result is
 * walked together with the schema's JSON. */
#include <avro/allocation.h>
#include <avro/errors.h>
#include <avro/schema.h>
#include <pthread.h>

#include "schemas/codec/avro_int.h"
#include "schemas/codec/decimal.h"

enum { MAX_NAME = 255, MAX_NAMED_TYPES = 2000, MAX_PARTS = 50000 };

struct named {
    avro_schema_t parsed;
    const struct avro_type *type;
};

struct parser {
    struct arena *arena, *scratch;
    struct named *named;
    size_t n_named, n_parts;
    const char *problem;
};

/* libavro's reference counts leak a recursive schema, so it allocates from an arena. */
static _Thread_local struct arena *library_arena;

static void *allocate(void *opaque, void *old, size_t old_size, size_t size)
{
    (void)opaque;
    void *p = size > 0 ? arena_alloc(library_arena, size) : NULL;
    if (p != NULL && old != NULL)
        memcpy(p, old, old_size < size ? old_size : size);
    return p;
}

static void set_allocator(void)
{
    avro_set_allocator(allocate, NULL);
}

/* Defaults of bytes and decimals contain \u0000, which neither JSON parser accepts. Defaults do
 * not affect decoding, and the replacement is invalid in a name. */
static struct span without_nul(struct span text, struct arena *arena)
{
    char *copy = arena_alloc(arena, text.n + 1);
    for (size_t i = 0; i < text.n; i++)
        copy[i] = text.p[i];
    for (size_t i = 0; i < text.n; i += copy[i] == '\\' ? 2 : 1)
        if (strncmp(copy + i, "\\u0000", 6) == 0)
            copy[i + 4] = '2';
    return (struct span){copy, text.n};
}

/* libavro copies the namespace for each type, so both must be limited before it runs. */
static bool within_limits(struct parser *p, const struct json_value *v)
{
    static const char *const nested[] = {"type", "fields", "items", "values"};
    if (v == NULL)
        return true;
    if (++p->n_parts > MAX_PARTS)
        p->problem = "it has too many fields and types; the limit is about 20,000 fields";
    if (json_text(json_get(v, "name")).n > MAX_NAME ||
        json_text(json_get(v, "namespace")).n > MAX_NAME)
        p->problem = "a name is longer than 255 bytes";
    for (struct json_iter it = json_iter(v); json_is(v, JSON_ARRAY) && json_next(&it);)
        if (!within_limits(p, it.value))
            return false;
    for (size_t i = 0; i < COUNT_OF(nested) && p->problem == NULL; i++)
        (void)within_limits(p, json_get(v, nested[i]));
    return p->problem == NULL;
}

/* As the specification requires, an unknown or misplaced logical type is ignored. */
static void read_logical(struct avro_type *type, const struct json_value *json)
{
    static const struct {
        const char *name;
        avro_type_t kind;
        enum avro_logical logical;
        int scale;
        size_t size; /* 0: any */
    } known[] = {
        {"decimal", AVRO_BYTES, LOGICAL_DECIMAL, 0, 0},
        {"decimal", AVRO_FIXED, LOGICAL_DECIMAL, 0, 0},
        {"big-decimal", AVRO_BYTES, LOGICAL_BIG_DECIMAL, 0, 0},
        {"uuid", AVRO_FIXED, LOGICAL_UUID, 0, 16},
        {"duration", AVRO_FIXED, LOGICAL_DURATION, 0, 12},
        {"date", AVRO_INT32, LOGICAL_DATE, 0, 0},
        {"time-millis", AVRO_INT32, LOGICAL_TIME, 3, 0},
        {"time-micros", AVRO_INT64, LOGICAL_TIME, 6, 0},
        {"timestamp-millis", AVRO_INT64, LOGICAL_TIMESTAMP, 3, 0},
        {"timestamp-micros", AVRO_INT64, LOGICAL_TIMESTAMP, 6, 0},
        {"timestamp-nanos", AVRO_INT64, LOGICAL_TIMESTAMP, 9, 0},
        {"local-timestamp-millis", AVRO_INT64, LOGICAL_LOCAL_TIMESTAMP, 3, 0},
        {"local-timestamp-micros", AVRO_INT64, LOGICAL_LOCAL_TIMESTAMP, 6, 0},
        {"local-timestamp-nanos", AVRO_INT64, LOGICAL_LOCAL_TIMESTAMP, 9, 0},
    };
    struct span name = json_text(json_get(json, "logicalType"));
    for (size_t i = 0; i < COUNT_OF(known); i++)
        if (span_eq_text(name, known[i].name) && type->kind == known[i].kind &&
            (known[i].size == 0 || known[i].size == type->size)) {
            type->logical = known[i].logical;
            type->scale = known[i].scale;
        }
    const struct json_value *scale = json_get(json, "scale");
    int64_t digits = 0;
    if (type->logical != LOGICAL_DECIMAL || scale == NULL)
        return;
    /* A scale above the limit is valid Avro. Decoding a value then fails, and names the limit. */
    if (json_integer(scale, &digits) && digits >= 0)
        type->scale = digits <= DECIMAL_MAX_DIGITS ? (int)digits : DECIMAL_MAX_DIGITS + 1;
    else
        type->logical = LOGICAL_NONE;
}

static const struct avro_type *convert(struct parser *p, avro_schema_t parsed,
                                       const struct json_value *json);

static void convert_members(struct parser *p, avro_schema_t parsed, const struct json_value *json,
                            struct avro_type *type)
{
    bool is_array = type->kind == AVRO_ARRAY;
    if (is_array || type->kind == AVRO_MAP) {
        type->n_members = 1;
        type->members = arena_array(p->arena, 1, sizeof(*type->members));
        type->members->type =
            convert(p, is_array ? avro_schema_array_items(parsed) : avro_schema_map_values(parsed),
                    json_get(json, is_array ? "items" : "values"));
        return;
    }
    if (type->kind != AVRO_RECORD && type->kind != AVRO_ENUM && type->kind != AVRO_UNION)
        return;
    const struct json_value *list =
        type->kind == AVRO_UNION ? json
                                 : json_get(json, type->kind == AVRO_ENUM ? "symbols" : "fields");
    type->n_members = json_count(list);
    type->members = arena_array(p->arena, type->n_members + 1, sizeof(*type->members));
    for (struct json_iter it = json_iter(list); p->problem == NULL && json_next(&it);) {
        struct avro_member *member = &type->members[it.index];
        if (type->kind == AVRO_ENUM) {
            member->name = arena_dup(p->arena, json_text(it.value));
        } else if (type->kind == AVRO_RECORD) {
            member->name = arena_dup(p->arena, json_text(json_get(it.value, "name")));
            member->type = convert(p, avro_schema_record_field_get_by_index(parsed, (int)it.index),
                                   json_get(it.value, "type"));
        } else if (json_is(it.value, JSON_ARRAY)) {
            p->problem = "a union directly contains a union";
        } else {
            member->type = convert(p, avro_schema_union_branch(parsed, (int)it.index), it.value);
        }
    }
}

/* Check p->problem before using the result. */
static const struct avro_type *convert(struct parser *p, avro_schema_t parsed,
                                       const struct json_value *json)
{
    if (parsed->type == AVRO_LINK) {
        avro_schema_t target = avro_schema_link_target(parsed);
        for (size_t i = 0; i < p->n_named; i++)
            if (p->named[i].parsed == target)
                return p->named[i].type;
        p->problem = "a type is used before it is defined";
        return NULL;
    }
    struct avro_type *type = arena_alloc(p->arena, sizeof(*type));
    type->kind = parsed->type;
    if (is_avro_named_type(parsed)) {
        if (p->n_named == MAX_NAMED_TYPES) {
            p->problem = "it has more than 2,000 named types";
            return NULL;
        }
        p->named[p->n_named++] = (struct named){parsed, type};
    }
    if (type->kind == AVRO_FIXED) {
        if (avro_schema_fixed_size(parsed) < 0)
            p->problem = "a fixed has a negative size";
        type->size = (size_t)avro_schema_fixed_size(parsed);
    }
    read_logical(type, json);
    convert_members(p, parsed, json, type);
    return type;
}

/* libavro has no references, so the texts become the fields of one record. */
static const struct avro_type *parse(struct parser *p, const struct span *texts, size_t n)
{
    const struct json_limits limits = {.any_number = true};
    struct text whole CLEANUP(text_free) = TEXT_EMPTY;
    struct {
        const struct json_value *value;
    } *json = arena_array(p->scratch, n, sizeof(*json));
    text_add_str(&whole, "{\"type\":\"record\",\"name\":\"holdfast_schemas\",\"fields\":[");
    for (size_t i = 0; i < n; i++) {
        struct json_error error;
        if (!json_parse(without_nul(texts[i], p->scratch), &limits, p->scratch, &json[i].value,
                        &error))
            p->problem = error.detail.p;
        if (p->problem != NULL || !within_limits(p, json[i].value))
            return NULL;
        text_addf(&whole, "%s{\"name\":\"s%zu\",\"type\":%s}", i > 0 ? "," : "", i,
                  json_write(json[i].value, p->scratch).p);
    }
    text_add_str(&whole, "]}");
    avro_schema_t root = NULL;
    if (avro_schema_from_json_length(whole.p, whole.n, &root) != 0) {
        p->problem = avro_strerror();
        return NULL;
    }
    const struct avro_type *type = NULL;
    for (size_t i = 0; i < n && p->problem == NULL; i++)
        type = convert(p, avro_schema_record_field_get_by_index(root, (int)i), json[i].value);
    return type;
}

const struct avro_type *avro_type_parse(const struct span *texts, size_t n, struct arena *arena,
                                        const char **ret_problem)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    CHECK(n > 0 && pthread_once(&once, set_allocator) == 0);
    size_t bytes = 0;
    for (size_t i = 0; i < n; i++)
        bytes += texts[i].n;
    if (bytes > AVRO_MAX_SCHEMA_BYTES) {
        *ret_problem = "it is larger than 1,000,000 bytes";
        return NULL;
    }
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct parser p = {.arena = arena,
                       .scratch = scratch,
                       .named = arena_array(scratch, MAX_NAMED_TYPES, sizeof(struct named))};
    library_arena = scratch;
    const struct avro_type *type = parse(&p, texts, n);
    library_arena = NULL;
    if (p.problem == NULL)
        return type;
    char *problem = arena_printf(arena, "%.300s", p.problem);
    text_make_utf8(problem);
    *ret_problem = problem;
    return NULL;
}
