/* Describes a Kafka record's position, key, headers and type in JSON. */
#include "schemas/messages/kafka_record.h"

#include <ctype.h>

#include "base/text.h"
#include "schemas/messages/envelope_int.h"
#include "schemas/messages/message_int.h"
#include "schemas/protect/seal.h"

enum { MAX_KEY_DEPTH = 32, MAX_ATTRIBUTES = 1000 };

/* The bytes if PostgreSQL can store them as text, and otherwise the null span. */
static struct span as_text(struct span bytes)
{
    for (size_t i = 0, step; i < bytes.n; i += step) {
        step = utf8_length((const unsigned char *)bytes.p + i, bytes.n - i);
        if (step == 0 || bytes.p[i] == '\0')
            return SPAN_NULL;
    }
    return bytes;
}

/* Kafka Connect and Schema Registry serializers write keys as JSON too. */
static struct json_node *key_node(const struct raw_record *record, struct logical_types *of_value,
                                  struct json_builder *b, struct arena *arena)
{
    bool decoded = !span_is_null(record->decoded_key);
    const struct raw_record key = {.value = decoded ? record->decoded_key : record->key,
                                   .converted = decoded};
    size_t start = key.value.n > 5 && key.value.p[0] == '\0' ? 5 : 0;
    bool is_json =
        decoded || (key.value.n > 0 && (key.value.p[start] == '{' || key.value.p[start] == '"'));
    const struct json_limits limits = {.max_depth = MAX_KEY_DEPTH};
    struct envelope parsed;
    struct reject reject;
    struct json_error error;
    struct logical_types types = {.convert = of_value->convert};
    bool reads_types = types.convert == CONNECT_ALL || types.convert == CONNECT_ASK;
    bool opened =
        is_json && envelope_open_event(&key, reads_types ? &types : NULL, arena, &parsed, &reject);
    of_value->unconverted |= types.unconverted; /* the choice can change a task ID */
    if (opened && parsed.value != NULL && json_check(parsed.value, &limits, arena, &error))
        return json_new_copy(b, parsed.value);
    return json_new_text(b, as_text(key.value));
}

static struct json_node *headers_node(const struct raw_record *record, struct json_builder *b,
                                      struct arena *arena)
{
    struct json_node *headers = json_new_array(b);
    for (size_t i = 0; i < record->n_headers; i++) {
        const struct raw_header *h = &record->headers[i];
        struct json_node *header = json_new_object(b);
        char *name = arena_printf(arena, "%.*s", SPAN_ARG(h->name));
        text_make_utf8(name);
        json_put_text(b, header, "name", span_of(name));
        if (as_text(h->value).n == h->value.n)
            json_put_text(b, header, "value", h->value);
        else
            json_put_text(b, header, "base64", to_base64(h->value, arena));
        json_push(b, headers, header);
    }
    return headers;
}

/* Attributes are text, so that both of CloudEvents' modes give the same. NULL: it is no CloudEvent.
 */
static struct json_node *attributes_node(const struct raw_record *record,
                                         const struct json_value *structured,
                                         struct json_builder *b, struct arena *arena)
{
    if (structured == NULL && span_is_null(record_header(record, "ce_specversion")))
        return NULL;
    struct json_node *attributes = json_new_object(b);
    for (struct json_iter it = json_iter(structured); json_next(&it);) {
        struct span text = scalar_text(it.value, arena);
        if (!span_is_null(text) && !span_eq_text(it.key, "data") &&
            !span_eq_text(it.key, "data_base64"))
            json_put(b, attributes, it.key, json_new_text(b, text));
    }
    for (size_t i = 0, n = 0; structured == NULL && i < record->n_headers && n < MAX_ATTRIBUTES;
         i++) {
        struct span value = as_text(record->headers[i].value);
        char *name = arena_printf(arena, "%.*s", SPAN_ARG(as_text(record->headers[i].name)));
        for (char *c = name; *c != '\0'; c++)
            *c = (char)tolower((unsigned char)*c);
        bool is_type = strcmp(name, "content-type") == 0;
        if (span_is_null(value) || (!is_type && strncmp(name, "ce_", 3) != 0))
            continue;
        json_set(b, attributes, span_of(is_type ? "datacontenttype" : name + 3),
                 json_new_text(b, value));
        n++;
    }
    return attributes;
}

/* What an SDK needs to notice that a declared type would misread the value. */
static void put_types(struct json_builder *b, struct json_node *o,
                      const struct logical_types *types)
{
    if (types->unconverted)
        json_put_bool(b, o, "unconverted", true);
    struct span action = span_of(types->convert == CONNECT_WARN ? "warn" : "refuse");
    if (types->base64_bytes && types->convert != CONNECT_NONE)
        json_put_text(b, o, "base64_bytes", action);
    if (types->nanoseconds && types->convert != CONNECT_NONE)
        json_put_text(b, o, "nanoseconds", action);
    if (types->n_time_fields == MAX_TIME_FIELDS) {
        json_put_bool(b, o, "numeric_times", true);
    } else if (types->n_time_fields > 0) {
        struct json_node *names = json_new_array(b);
        for (size_t i = 0; i < types->n_time_fields; i++)
            json_push(b, names, json_new_text(b, types->time_fields[i]));
        json_put_node(b, o, "numeric_times", names);
    }
}

bool kafka_record_fits(const struct raw_record *record)
{
    size_t size = record->key.n;
    for (size_t i = 0; i < record->n_headers; i++)
        size += record->headers[i].name.n + record->headers[i].value.n;
    return size <= KAFKA_RECORD_MAX_BYTES && record->n_headers <= KAFKA_RECORD_MAX_HEADERS;
}

const struct json_value *kafka_record_describe(const struct raw_record *record,
                                               const struct json_value *cloud_event, bool tombstone,
                                               struct logical_types types, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "topic", record->topic);
    json_put_integer(b, o, "partition", record->partition);
    json_put_integer(b, o, "offset", record->offset);
    json_put_integer(b, o, "timestamp_ms", record->timestamp_ms);
    if (!span_is_null(record->key)) {
        json_put_node(b, o, "key", key_node(record, &types, b, arena));
        json_put_text(b, o, "key_base64", to_base64(record->key, arena));
    }
    if (record->n_headers > 0)
        json_put_node(b, o, "headers", headers_node(record, b, arena));
    struct json_node *attributes = attributes_node(record, cloud_event, b, arena);
    if (attributes != NULL)
        json_put_node(b, o, "cloud_event", attributes);
    struct span type = record->avro_type;
    if (span_is_null(type))
        type = cloud_event != NULL ? json_text(json_get(cloud_event, "type"))
                                   : as_text(record_header(record, "ce_type"));
    if (!span_is_null(type))
        json_put_text(b, o, "type", type);
    if (tombstone)
        json_put_bool(b, o, "tombstone", true);
    put_types(b, o, &types);
    return json_seal(b, o);
}

static bool is_optional(const struct json_value *object, const char *name, enum json_kind kind)
{
    return json_get(object, name) == NULL || json_is(json_get(object, name), kind);
}

static bool is_optional_base64(const struct json_value *object, const char *name,
                               struct arena *arena)
{
    struct span text = json_text(json_get(object, name)), bytes;
    return is_optional(object, name, JSON_STRING) &&
           (text.n == 0 ||
            (from_base64(text, arena, &bytes) && span_eq(to_base64(bytes, arena), text)));
}

/* Any producer can write the header, and the SDKs rely on these types. */
static bool is_well_formed(const struct json_value *v, struct arena *arena)
{
    static const char *const numbers[] = {"partition", "offset", "timestamp_ms"};
    bool ok = json_is(json_get(v, "topic"), JSON_STRING) && is_optional(v, "type", JSON_STRING) &&
              is_optional(v, "headers", JSON_ARRAY) && is_optional(v, "cloud_event", JSON_OBJECT) &&
              is_optional(v, "tombstone", JSON_BOOL) && is_optional_base64(v, "key_base64", arena);
    for (size_t i = 0; ok && i < COUNT_OF(numbers); i++) {
        const struct json_value *number = json_get(v, numbers[i]);
        ok = json_is(number, JSON_NUMBER) && identifier_text(number, arena).n > 0 &&
             json_number(number) >= -1 && json_number(number) < 9e18;
    }
    for (struct json_iter it = json_iter(json_get(v, "headers")); ok && json_next(&it);)
        ok = json_is(json_get(it.value, "name"), JSON_STRING) &&
             is_optional_base64(it.value, "base64", arena) &&
             (is_optional(it.value, "value", JSON_STRING) ||
              is_optional(it.value, "value", JSON_NULL));
    for (struct json_iter it = json_iter(json_get(v, "cloud_event")); ok && json_next(&it);)
        ok = json_is(it.value, JSON_STRING);
    return ok;
}

void kafka_record_restore(const struct raw_record *record, struct arena *arena, struct message *m)
{
    const struct json_limits limits = {.max_bytes = KAFKA_RECORD_MAX_BYTES,
                                       .max_depth = MAX_KEY_DEPTH + 1};
    struct span header = record_header(record, KAFKA_RECORD_HEADER);
    const struct json_value *v = NULL;
    struct json_error error;
    if (header.n == 0 || !json_parse(header, &limits, arena, &v, &error) ||
        !is_well_formed(v, arena))
        return;
    m->kafka_record_value = v;
    m->kafka_record = json_write(v, arena);
}
