/* Parses Avro schemas. It checks only what decoding depends on, because the registry and the
 * producer have already accepted the schema. libavro refuses several that Java's Avro accepts. */
#include "schemas/codec/avro_int.h"
#include "schemas/codec/decimal.h"

enum { MAX_NAME = 255, MAX_NAMED_TYPES = 2000, MAX_PARTS = 50000, NAME_SLOTS = 4096 };

/* The use of a name that is defined later. */
struct forward {
    struct forward *next;
    struct span space, name;
    const struct avro_type **target;
};

struct parser {
    struct arena *arena, *scratch;
    struct avro_member *named; /* a hash table of NAME_SLOTS */
    struct forward *forwards;
    size_t n_named, n_parts;
    const char *problem;
};

/* Defaults of bytes and decimals contain \u0000, which json_parse() refuses. Defaults do
 * not affect decoding. */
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

/* As the specification requires, an unknown or misplaced logical type is ignored. */
static void read_logical(struct avro_type *type, const struct json_value *json)
{
    static const struct {
        const char *name;
        enum avro_kind kind;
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

static struct avro_member *slot_of(const struct parser *p, struct span name)
{
    uint32_t hash = 2166136261U;
    for (size_t i = 0; i < name.n; i++)
        hash = (hash ^ (unsigned char)name.p[i]) * 16777619U;
    size_t at = hash % NAME_SLOTS;
    while (p->named[at].type != NULL && !span_eq(p->named[at].name, name))
        at = (at + 1) % NAME_SLOTS;
    return &p->named[at];
}

static struct span full_name(struct span space, struct span name, struct arena *arena)
{
    if (strrchr(name.p, '.') == name.p)
        return arena_dup(arena, (struct span){name.p + 1, name.n - 1});
    if (space.n == 0 || strchr(name.p, '.') != NULL)
        return arena_dup(arena, name);
    return span_of(arena_printf(arena, "%.*s.%s", SPAN_ARG(space), name.p));
}

/* As in Java, a name that is not in the enclosing namespace may be one without a namespace. */
static const struct avro_type *find_named(const struct parser *p, struct span space,
                                          struct span name)
{
    const struct avro_type *type = slot_of(p, full_name(space, name, p->scratch))->type;
    return type != NULL ? type : slot_of(p, name)->type;
}

/* Returns the namespace of the types inside it. */
static struct span define(struct parser *p, struct avro_type *type, const struct json_value *json,
                          struct span space)
{
    struct span name = json_text(json_get(json, "name"));
    if (json_is(json_get(json, "namespace"), JSON_STRING))
        space = json_text(json_get(json, "namespace"));
    if (name.n == 0)
        p->problem = "a record, enum or fixed has no name";
    else if (name.n > MAX_NAME || space.n > MAX_NAME)
        p->problem = "a name is longer than 255 bytes";
    else if (p->n_named++ == MAX_NAMED_TYPES)
        p->problem = "it has more than 2,000 named types";
    if (p->problem != NULL)
        return space;
    type->name = full_name(space, name, p->arena);
    *slot_of(p, type->name) = (struct avro_member){type->name, type};
    const char *dot = strrchr(type->name.p, '.');
    return (struct span){type->name.p, dot != NULL ? (size_t)(dot - type->name.p) : 0};
}

static bool read_kind(struct span word, bool in_object, enum avro_kind *ret)
{
    static const char *const words[] = {
        [AVRO_NULL] = "null",   [AVRO_BOOLEAN] = "boolean", [AVRO_INT32] = "int",
        [AVRO_INT64] = "long",  [AVRO_FLOAT] = "float",     [AVRO_DOUBLE] = "double",
        [AVRO_BYTES] = "bytes", [AVRO_STRING] = "string",   [AVRO_RECORD] = "record",
        [AVRO_ENUM] = "enum",   [AVRO_FIXED] = "fixed",     [AVRO_ARRAY] = "array",
        [AVRO_MAP] = "map"};
    for (size_t i = 0; i < (in_object ? COUNT_OF(words) : (size_t)AVRO_RECORD); i++)
        if (span_eq_text(word, words[i])) {
            *ret = (enum avro_kind)i;
            return true;
        }
    return false;
}

static void read_type(struct parser *p, const struct json_value *json, struct span space,
                      const struct avro_type **ret);

static void read_members(struct parser *p, const struct json_value *list, struct span space,
                         struct avro_type *type)
{
    if (!json_is(list, JSON_ARRAY))
        p->problem = "a record has no fields, or an enum no symbols";
    type->n_members = json_count(list);
    type->members = arena_array(p->arena, type->n_members + 1, sizeof(*type->members));
    for (struct json_iter it = json_iter(list); p->problem == NULL && json_next(&it);) {
        struct avro_member *member = &type->members[it.index];
        if (type->kind == AVRO_UNION) {
            if (json_is(it.value, JSON_ARRAY))
                p->problem = "a union directly contains a union";
            read_type(p, it.value, space, &member->type);
            continue;
        }
        bool is_field = type->kind == AVRO_RECORD;
        member->name =
            arena_dup(p->arena, json_text(is_field ? json_get(it.value, "name") : it.value));
        if (span_is_null(member->name))
            p->problem = "a field or symbol has no name";
        p->n_parts += is_field;
        if (is_field)
            read_type(p, json_get(it.value, "type"), space, &member->type);
    }
}

static void read_details(struct parser *p, const struct json_value *json, struct span space,
                         struct avro_type *type)
{
    if (type->kind == AVRO_UNION) {
        read_members(p, json, space, type);
    } else if (type->kind == AVRO_RECORD || type->kind == AVRO_ENUM) {
        read_members(p, json_get(json, type->kind == AVRO_ENUM ? "symbols" : "fields"),
                     define(p, type, json, space), type);
    } else if (type->kind == AVRO_FIXED) {
        (void)define(p, type, json, space);
        double size = json_number(json_get(json, "size"));
        if (size < 0 || !json_is(json_get(json, "size"), JSON_NUMBER))
            p->problem = size < 0 ? "a fixed has a negative size" : "a fixed has no size";
        else
            type->size = size < INT32_MAX ? (size_t)size : INT32_MAX;
    } else if (type->kind == AVRO_ARRAY || type->kind == AVRO_MAP) {
        type->n_members = 1;
        type->members = arena_array(p->arena, 1, sizeof(*type->members));
        read_type(p, json_get(json, type->kind == AVRO_MAP ? "values" : "items"), space,
                  &type->members->type);
    }
    read_logical(type, json);
    const struct avro_type *connect = connect_type(json_text(json_get(json, "connect.name")));
    if (connect != NULL && connect->kind == type->kind && type->logical == LOGICAL_NONE)
        type->connect = connect;
}

/* *ret may be set only when the forward references are resolved. */
static void read_type(struct parser *p, const struct json_value *json, struct span space,
                      const struct avro_type **ret)
{
    bool is_object = json_is(json, JSON_OBJECT);
    struct span word = json_text(is_object ? json_get(json, "type") : json);
    enum avro_kind kind = AVRO_UNION;
    if (span_eq_text(word, "error") &&
        json_get(json, "fields") != NULL) /* otherwise it is a name */
        word = SPAN_LIT("record");
    if (++p->n_parts > MAX_PARTS)
        p->problem = "it has too many fields and types; the limit is about 20,000 fields";
    if (p->problem != NULL)
        return;
    if (json_is(json, JSON_ARRAY) || read_kind(word, is_object, &kind)) {
        struct avro_type *type = arena_alloc(p->arena, sizeof(*type));
        type->kind = kind;
        *ret = type;
        read_details(p, json, space, type);
    } else if (word.n == 0) {
        p->problem = "a type is missing, or is neither a name nor a definition";
    } else {
        *ret = find_named(p, space, word);
        if (*ret != NULL)
            return;
        struct forward *forward = arena_alloc(p->scratch, sizeof(*forward));
        *forward = (struct forward){p->forwards, space, word, ret};
        p->forwards = forward;
    }
}

static const struct avro_type *parse(struct parser *p, const struct span *texts, size_t n)
{
    const struct json_limits limits = {.any_number = true};
    struct avro_member *roots = arena_array(p->scratch, n, sizeof(*roots));
    for (size_t i = 0; i < n && p->problem == NULL; i++) {
        const struct json_value *json = NULL;
        struct json_error error;
        if (json_parse(without_nul(texts[i], p->scratch), &limits, p->scratch, &json, &error))
            read_type(p, json, SPAN_LIT(""), &roots[i].type);
        else
            p->problem = error.detail.p;
    }
    for (const struct forward *f = p->forwards; f != NULL && p->problem == NULL; f = f->next) {
        *f->target = find_named(p, f->space, f->name);
        if (*f->target == NULL)
            p->problem = arena_printf(p->scratch, "the type %s is not defined", f->name.p);
    }
    return roots[n - 1].type;
}

const struct avro_type *avro_type_parse(const struct span *texts, size_t n, struct arena *arena,
                                        const char **ret_problem)
{
    CHECK(n > 0);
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
                       .named = arena_array(scratch, NAME_SLOTS, sizeof(struct avro_member))};
    const struct avro_type *type = parse(&p, texts, n);
    if (p.problem == NULL)
        return type;
    char *problem = arena_printf(arena, "%.300s", p.problem);
    text_make_utf8(problem);
    *ret_problem = problem;
    return NULL;
}
