/* Walks a Kafka Connect payload together with its schema. */
#include "schemas/codec/connect.h"

#include <errno.h>
#include <stdlib.h>

#include "schemas/codec/avro_int.h"
#include "schemas/codec/json_int.h"
#include "schemas/protect/seal.h"

enum { MAX_STEPS = 20000000 }; /* lookups are linear, so a crafted schema could take minutes */

struct walk {
    struct logical_types *types;
    struct text out;
    size_t max_bytes, steps;
    struct arena *scratch;
    struct span field; /* the innermost */
};

const struct avro_type *connect_type(struct span name)
{
#define TYPE(text, of, as, digits)                                                                 \
    {                                                                                              \
        .name = {text, sizeof(text) - 1}, .kind = AVRO_##of, .logical = LOGICAL_##as,              \
        .scale = (digits)                                                                          \
    }
    static const struct avro_type types[] = {
        TYPE("org.apache.kafka.connect.data.Decimal", BYTES, DECIMAL, 0),
        TYPE("org.apache.kafka.connect.data.Date", INT32, DATE, 0),
        TYPE("org.apache.kafka.connect.data.Time", INT32, TIME, 3),
        TYPE("org.apache.kafka.connect.data.Timestamp", INT64, TIMESTAMP, 3),
        TYPE("io.debezium.data.VariableScaleDecimal", RECORD, BIG_DECIMAL, 0),
        TYPE("io.debezium.time.Date", INT32, DATE, 0),
        TYPE("io.debezium.time.Time", INT32, TIME, 3),
        TYPE("io.debezium.time.MicroTime", INT64, TIME, 6),
        TYPE("io.debezium.time.NanoTime", INT64, TIME, 9),
        TYPE("io.debezium.time.Timestamp", INT64, LOCAL_TIMESTAMP, 3),
        TYPE("io.debezium.time.MicroTimestamp", INT64, LOCAL_TIMESTAMP, 6),
        TYPE("io.debezium.time.NanoTimestamp", INT64, LOCAL_TIMESTAMP, 9),
        TYPE("io.debezium.time.MicroDuration", INT64, DURATION, 6),
        TYPE("io.debezium.time.NanoDuration", INT64, DURATION, 9),
    };
#undef TYPE
    for (size_t i = 0; name.n > 0 && i < COUNT_OF(types); i++)
        if (span_eq(name, types[i].name))
            return &types[i];
    return NULL;
}

/* Also from a string, as in a schema's parameters. json_integer() stops at 53 bits. */
static bool read_integer(struct walk *w, const struct json_value *v, int64_t *ret)
{
    struct span text = json_is(v, JSON_NUMBER) ? json_write(v, w->scratch) : json_text(v);
    if (text.n == 0 || text.n > 20)
        return false;
    char *end = NULL;
    errno = 0;
    *ret = strtoll(text.p, &end, 10);
    return errno == 0 && *end == '\0';
}

static bool add_decimal(struct walk *w, const struct json_value *base64,
                        const struct json_value *parameters)
{
    struct span bytes;
    int64_t scale = 0;
    w->types->changed = true;
    w->steps += json_count(parameters);
    return read_integer(w, json_get(parameters, "scale"), &scale) &&
           from_base64(json_text(base64), w->scratch, &bytes) &&
           avro_format_decimal(&w->out, bytes, scale);
}

/* A numeric field would take base64 such as "1e10" for a number. With its sign extended by a byte,
 * it is the same decimal and ends in "==". False: it is safe as written, and nothing was added. */
static bool add_unmistakable(struct walk *w, struct span base64)
{
    char *end = NULL;
    struct span bytes;
    (void)strtod(base64.p, &end);
    end += *end != '\0' && strchr("dDfF", *end) != NULL; /* Java's suffixes */
    if (*end != '\0' || !from_base64(base64, w->scratch, &bytes) || bytes.n == 0)
        return false;
    char *longer = arena_alloc(w->scratch, bytes.n + 1);
    longer[0] = (unsigned char)bytes.p[0] >= 0x80 ? '\xff' : '\0';
    memcpy(longer + 1, bytes.p, bytes.n);
    struct span text = to_base64((struct span){longer, bytes.n + 1}, w->scratch);
    text_addf(&w->out, "\"%.*s\"", SPAN_ARG(text));
    w->types->changed = true;
    return true;
}

void connect_note_time(struct logical_types *types, struct span field, const struct avro_type *type,
                       int64_t n)
{
    const int64_t max_seconds = 20000000000; /* Pydantic reads larger timestamps as milliseconds */
    bool is_timestamp =
        type->logical == LOGICAL_TIMESTAMP || type->logical == LOGICAL_LOCAL_TIMESTAMP;
    types->unconverted |=
        types->convert != CONNECT_ALL && type->name.n > 0 && type->logical != LOGICAL_DURATION;
    if (is_timestamp && type->scale == 3 && (n > max_seconds || n < -max_seconds))
        return;
    for (size_t i = 0; i < types->n_time_fields; i++)
        if (span_eq(types->time_fields[i], field))
            return;
    if (types->n_time_fields < MAX_TIME_FIELDS)
        types->time_fields[types->n_time_fields++] = field;
}

static bool add_time(struct walk *w, const struct avro_type *type, const struct json_value *v)
{
    int64_t n = 0;
    bool added = read_integer(w, v, &n) && w->types->convert == CONNECT_ALL &&
                 (type->kind == AVRO_INT64 || (n >= INT32_MIN && n <= INT32_MAX)) &&
                 avro_format_time(&w->out, type, n);
    w->types->changed |= added;
    w->types->nanoseconds |= added && type->scale == 9 && n % 1000 != 0;
    if (!added)
        connect_note_time(w->types, w->field, type, n);
    return added;
}

/* The search continues at *cursor, because a payload normally has the order of its schema. */
static const struct json_value *field_schema(struct walk *w, const struct json_value *fields,
                                             struct json_iter *cursor, struct span name)
{
    for (int pass = 0; pass < 2; pass++) {
        while (json_next(cursor)) {
            w->steps += 1 + json_count(cursor->value);
            if (span_eq(json_text(json_get(cursor->value, "field")), name))
                return cursor->value;
        }
        *cursor = json_iter(fields);
    }
    return NULL;
}

static bool add_value(struct walk *w, const struct json_value *schema, const struct json_value *v);

static bool add_object(struct walk *w, const struct json_value *schema, const struct json_value *v)
{
    const struct json_value *fields = json_get(schema, "fields"),
                            *values = json_get(schema, "values");
    struct json_iter cursor = json_iter(fields);
    text_add_char(&w->out, '{');
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        text_add_str(&w->out, it.index > 0 ? ",\"" : "\"");
        text_add_json(&w->out, it.key);
        text_add_str(&w->out, "\":");
        if (fields != NULL)
            w->field = it.key;
        if (!add_value(w, fields != NULL ? field_schema(w, fields, &cursor, it.key) : values,
                       it.value))
            return false;
    }
    text_add_char(&w->out, '}');
    return true;
}

/* A map whose keys are not strings is an array of pairs. */
static bool add_array(struct walk *w, const struct json_value *schema, const struct json_value *v)
{
    const struct json_value *items = json_get(schema, "items"), *keys = json_get(schema, "keys"),
                            *values = json_get(schema, "values");
    text_add_char(&w->out, '[');
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        text_add_str(&w->out, it.index > 0 ? "," : "");
        if (keys == NULL || !json_is(it.value, JSON_ARRAY) || json_count(it.value) != 2) {
            if (!add_value(w, items, it.value))
                return false;
            continue;
        }
        for (size_t i = 0; i < 2; i++) {
            text_add_char(&w->out, i == 0 ? '[' : ',');
            if (!add_value(w, i == 0 ? keys : values, json_at(it.value, i)))
                return false;
        }
        text_add_char(&w->out, ']');
    }
    text_add_char(&w->out, ']');
    return true;
}

static bool within_limits(const struct walk *w)
{
    return w->steps <= MAX_STEPS && (w->out.n <= w->max_bytes || !w->types->changed);
}

static bool add_value(struct walk *w, const struct json_value *schema, const struct json_value *v)
{
    w->steps += json_count(schema);
    if (!within_limits(w))
        return false;
    arena_reset(w->scratch);
    const struct avro_type *type = connect_type(json_text(json_get(schema, "name")));
    enum avro_kind kind = type != NULL ? type->kind : AVRO_NULL;
    bool is_decimal = kind == AVRO_BYTES && json_is(v, JSON_STRING);
    if (is_decimal || (kind == AVRO_RECORD && json_is(v, JSON_OBJECT))) {
        if (w->types->convert == CONNECT_ALL)
            return is_decimal ? add_decimal(w, v, json_get(schema, "parameters"))
                              : add_decimal(w, json_get(v, "value"), v);
        w->types->unconverted = true;
    }
    if (is_decimal && w->types->convert == CONNECT_WARN && add_unmistakable(w, json_text(v)))
        return true;
    if ((kind == AVRO_INT32 || kind == AVRO_INT64) && json_is(v, JSON_NUMBER) &&
        add_time(w, type, v))
        return true;
    if (schema != NULL && json_is(v, JSON_OBJECT))
        return add_object(w, schema, v);
    if (schema != NULL && json_is(v, JSON_ARRAY))
        return add_array(w, schema, v);
    w->types->base64_bytes |=
        json_is(v, JSON_STRING) && span_eq_text(json_text(json_get(schema, "type")), "bytes");
    text_add_span(&w->out, json_write(v, w->scratch));
    return true;
}

bool connect_convert(const struct json_value *schema, const struct json_value **payload,
                     size_t max_bytes, struct logical_types *types, struct arena *arena,
                     struct json_error *ret_error)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct walk w = {
        .types = types, .max_bytes = max_bytes, .scratch = scratch, .field = SPAN_LIT("payload")};
    bool ok = add_value(&w, schema, *payload);
    struct text out CLEANUP(text_free) = w.out;
    if (!within_limits(&w))
        return json_refuse(ret_error, arena, REJECT_TOO_LARGE, SPAN_LIT(""),
                           "the Kafka Connect record is too large to convert");
    if (!ok)
        return json_refuse(
            ret_error, arena, REJECT_BAD_NUMBER, SPAN_LIT(""),
            "the decimal in \"%s\" needs base64 of at most 166 bytes, and a scale of at most 400",
            w.field.n <= 255 ? w.field.p : "a field");
    return !types->changed || json_parse(text_span(&out), NULL, arena, payload, ret_error);
}
