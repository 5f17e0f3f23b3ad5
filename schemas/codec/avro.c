/* The value reader. libavro's own allocates and loops for any length that the data claims, and
 * recurses without a limit, so a malformed record could stop the pod. */
#include <endian.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "schemas/codec/avro_int.h"
#include "schemas/codec/decimal.h"
#include "schemas/codec/json_int.h"
#include "schemas/protect/seal.h"

struct reader {
    struct span rest;
    struct text out;
    size_t max_bytes; /* of out; every value adds to it, so this also limits the time */
    struct arena *scratch;
    struct logical_types *types;
    struct span field; /* the innermost */
    enum reject_reason reason;
    const char *problem;
};

static bool fail(struct reader *r, enum reject_reason reason, const char *problem)
{
    r->reason = reason;
    r->problem = problem;
    return false;
}

static bool read_fixed(struct reader *r, size_t n, struct span *ret)
{
    if (n > r->rest.n)
        return fail(r, REJECT_NOT_AVRO, "the data ends too early");
    *ret = (struct span){r->rest.p, n};
    r->rest = (struct span){r->rest.p + n, r->rest.n - n};
    return true;
}

static bool read_long(struct reader *r, int64_t *ret)
{
    uint64_t zigzag = 0;
    struct span next;
    for (int shift = 0; read_fixed(r, 1, &next); shift += 7) {
        unsigned char byte = (unsigned char)next.p[0];
        if (shift == 63 && byte > 1)
            return fail(r, REJECT_NOT_AVRO, "an integer has more than 64 bits");
        zigzag |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            *ret = (zigzag & 1) != 0 ? -(int64_t)(zigzag >> 1) - 1 : (int64_t)(zigzag >> 1);
            return true;
        }
    }
    return false;
}

static bool read_bytes(struct reader *r, struct span *ret)
{
    int64_t n = 0;
    return read_long(r, &n) && (n >= 0 ? read_fixed(r, (size_t)n, ret)
                                       : fail(r, REJECT_NOT_AVRO, "a length is negative"));
}

static bool read_member(struct reader *r, const struct avro_type *type,
                        const struct avro_member **ret)
{
    int64_t index = 0;
    if (!read_long(r, &index))
        return false;
    if (index < 0 || (size_t)index >= type->n_members)
        return fail(r, REJECT_NOT_AVRO, "a union or enum index is out of range");
    *ret = &type->members[index];
    return true;
}

static void add_quoted(struct text *out, struct span text)
{
    text_add_char(out, '"');
    text_add_json(out, text);
    text_add_char(out, '"');
}

static bool decode_string(struct reader *r)
{
    struct span text;
    if (!read_bytes(r, &text))
        return false;
    for (size_t i = 0, step; i < text.n; i += step) {
        step = utf8_length((const unsigned char *)text.p + i, text.n - i);
        if (step == 0)
            return fail(r, REJECT_BAD_TEXT, "a string is not UTF-8");
    }
    add_quoted(&r->out, text);
    return true;
}

static bool decode_integer(struct reader *r, const struct avro_type *type)
{
    int64_t v = 0;
    if (!read_long(r, &v))
        return false;
    if (type->kind == AVRO_INT32 && (v < INT32_MIN || v > INT32_MAX))
        return fail(r, REJECT_NOT_AVRO, "an int has more than 32 bits");
    if (type->connect != NULL && r->types->convert == CONNECT_ALL)
        type = type->connect;
    r->types->nanoseconds |= type->scale == 9 && v % 1000 != 0;
    if (type->logical != LOGICAL_NONE && avro_format_time(&r->out, type, v))
        return true;
    if (type->logical != LOGICAL_NONE || type->connect != NULL)
        connect_note_time(r->types, r->field, type->connect != NULL ? type->connect : type, v);
    text_addf(&r->out, "%lld", (long long)v);
    return true;
}

static uint32_t little_endian(const char *p)
{
    uint32_t v;
    memcpy(&v, p, sizeof(v));
    return le32toh(v);
}

/* The double with the fewest digits that identifies this float: 0.1, not 0.10000000149. */
static double widen(float v)
{
    char text[32];
    for (int digits = 6; digits <= 9; digits++) {
        (void)snprintf(text, sizeof(text), "%.*g", digits, (double)v);
        if (strtof(text, NULL) == v)
            break;
    }
    return strtod(text, NULL);
}

static bool decode_real(struct reader *r, const struct avro_type *type)
{
    struct span bytes;
    double v;
    if (!read_fixed(r, type->kind == AVRO_FLOAT ? sizeof(float) : sizeof(double), &bytes))
        return false;
    if (type->kind == AVRO_FLOAT) {
        uint32_t bits = little_endian(bytes.p);
        float single;
        memcpy(&single, &bits, sizeof(single));
        v = widen(single);
    } else {
        uint64_t bits = (uint64_t)little_endian(bytes.p + 4) << 32 | little_endian(bytes.p);
        memcpy(&v, &bits, sizeof(v));
    }
    if (!isfinite(v)) {
        text_add_str(&r->out, isnan(v) ? "\"NaN\"" : v > 0 ? "\"Infinity\"" : "\"-Infinity\"");
        return true;
    }
    struct decimal d;
    char text[DECIMAL_TEXT_SIZE];
    decimal_from_double(v, &d);
    text_add(&r->out, text, decimal_format_plain(&d, text));
    return true;
}

static bool add_decimal(struct reader *r, struct span unscaled, int64_t scale)
{
    return avro_format_decimal(&r->out, unscaled, scale) ||
           fail(r, REJECT_BAD_NUMBER, "a decimal exceeds 166 bytes or a scale of 400");
}

static bool decode_decimal(struct reader *r, const struct avro_type *type, struct span bytes)
{
    int64_t scale = type->scale;
    struct reader inner = {.rest = bytes};
    if (type->logical == LOGICAL_BIG_DECIMAL &&
        (!read_bytes(&inner, &bytes) || !read_long(&inner, &scale) || inner.rest.n > 0))
        return fail(r, REJECT_NOT_AVRO, "a big-decimal is malformed");
    return add_decimal(r, bytes, scale);
}

static bool decode_binary(struct reader *r, const struct avro_type *type)
{
    struct span bytes;
    if (!(type->kind == AVRO_FIXED ? read_fixed(r, type->size, &bytes) : read_bytes(r, &bytes)))
        return false;
    if (type->logical == LOGICAL_DECIMAL || type->logical == LOGICAL_BIG_DECIMAL)
        return decode_decimal(r, type, bytes);
    if (type->logical == LOGICAL_DURATION) {
        text_addf(&r->out, "{\"months\":%u,\"days\":%u,\"milliseconds\":%u}",
                  little_endian(bytes.p), little_endian(bytes.p + 4), little_endian(bytes.p + 8));
    } else if (type->logical == LOGICAL_UUID) {
        struct uuid id;
        memcpy(&id, bytes.p, sizeof(id));
        char text[UUID_TEXT_SIZE];
        add_quoted(&r->out, span_of(uuid_format(id, text)));
    } else {
        add_quoted(&r->out, to_base64(bytes, r->scratch));
        arena_reset(r->scratch);
        r->types->base64_bytes = true;
    }
    return true;
}

static bool decode(struct reader *r, const struct avro_type *type, int depth);

static bool is_variable_decimal(const struct avro_type *type)
{
    return type->connect != NULL && type->n_members == 2 &&
           type->members[0].type->kind == AVRO_INT32 && type->members[1].type->kind == AVRO_BYTES;
}

static bool decode_variable_decimal(struct reader *r)
{
    int64_t scale = 0;
    struct span bytes;
    return read_long(r, &scale) && read_bytes(r, &bytes) && add_decimal(r, bytes, scale);
}

static bool decode_record(struct reader *r, const struct avro_type *type, int depth)
{
    if (r->types->convert == CONNECT_ALL && is_variable_decimal(type))
        return decode_variable_decimal(r);
    r->types->unconverted |= is_variable_decimal(type);
    text_add_char(&r->out, '{');
    for (size_t i = 0; i < type->n_members; i++) {
        text_add_str(&r->out, i > 0 ? "," : "");
        r->field = type->members[i].name;
        add_quoted(&r->out, r->field);
        text_add_char(&r->out, ':');
        if (!decode(r, type->members[i].type, depth))
            return false;
    }
    text_add_char(&r->out, '}');
    return true;
}

/* Arrays and maps are blocks of items. A negative count is followed by the block's size. */
static bool decode_blocks(struct reader *r, const struct avro_type *type, int depth)
{
    bool is_map = type->kind == AVRO_MAP;
    const char *separator = "";
    int64_t count = 0, size = 0;
    text_add_char(&r->out, is_map ? '{' : '[');
    while (read_long(r, &count) && (count >= 0 || read_long(r, &size))) {
        if (count == 0) {
            text_add_char(&r->out, is_map ? '}' : ']');
            return true;
        }
        for (; count != 0; count += count < 0 ? 1 : -1) {
            text_add_str(&r->out, separator);
            separator = ",";
            if (is_map && !decode_string(r))
                return false;
            text_add_str(&r->out, is_map ? ":" : "");
            if (!decode(r, type->members->type, depth))
                return false;
        }
    }
    return false;
}

static bool decode_unchecked(struct reader *r, const struct avro_type *type, int depth)
{
    const struct avro_member *member = NULL;
    struct span byte;
    switch (type->kind) {
    case AVRO_NULL:
        text_add_str(&r->out, "null");
        return true;
    case AVRO_BOOLEAN:
        if (!read_fixed(r, 1, &byte))
            return false;
        text_add_str(&r->out, byte.p[0] != 0 ? "true" : "false");
        return (unsigned char)byte.p[0] <= 1 ||
               fail(r, REJECT_NOT_AVRO, "a boolean is neither 0 nor 1");
    case AVRO_INT32:
    case AVRO_INT64:
        return decode_integer(r, type);
    case AVRO_FLOAT:
    case AVRO_DOUBLE:
        return decode_real(r, type);
    case AVRO_STRING:
        return decode_string(r);
    case AVRO_BYTES:
    case AVRO_FIXED:
        return decode_binary(r, type);
    case AVRO_ENUM:
        if (!read_member(r, type, &member))
            return false;
        add_quoted(&r->out, member->name);
        return true;
    case AVRO_UNION:
        return read_member(r, type, &member) && decode(r, member->type, depth);
    case AVRO_RECORD:
    case AVRO_ARRAY:
    case AVRO_MAP:
        if (depth == JSON_MAX_DEPTH)
            return fail(r, REJECT_TOO_DEEP, "it is nested more than 64 levels deep");
        return type->kind == AVRO_RECORD ? decode_record(r, type, depth + 1)
                                         : decode_blocks(r, type, depth + 1);
    }
    return fail(r, REJECT_NOT_AVRO, "the schema has an unresolved name");
}

static bool decode(struct reader *r, const struct avro_type *type, int depth)
{
    return decode_unchecked(r, type, depth) &&
           (r->out.n <= r->max_bytes || fail(r, REJECT_TOO_LARGE, "it is too large as JSON"));
}

bool avro_decode(const struct avro_type *type, struct span bytes, size_t max_bytes,
                 struct logical_types *types, struct arena *arena, struct span *ret,
                 struct json_error *ret_error)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct reader r = {.rest = bytes,
                       .max_bytes = max_bytes,
                       .scratch = scratch,
                       .types = types,
                       .field = SPAN_LIT("")};
    bool ok = decode(&r, type, 0) &&
              (r.rest.n == 0 || fail(&r, REJECT_NOT_AVRO, "more bytes follow after the value"));
    if (ok)
        *ret = arena_dup(arena, text_span(&r.out));
    for (size_t i = 0; i < types->n_time_fields; i++) /* the schema may be freed first */
        types->time_fields[i] = arena_dup(arena, types->time_fields[i]);
    text_free(&r.out);
    if (ok)
        return true;
    const char *place = arena_printf(arena, "byte %zu", bytes.n - r.rest.n);
    return json_refuse(ret_error, arena, r.reason, span_of(place), "%s (%s)", r.problem, place);
}

struct span avro_type_name(const struct avro_type *type, struct span bytes)
{
    struct reader r = {.rest = bytes};
    const struct avro_member *branch = NULL;
    return type->kind == AVRO_UNION && read_member(&r, type, &branch) ? branch->type->name
                                                                      : type->name;
}
