#include <ctype.h>
#include <openssl/evp.h>
#include <strings.h>

#include "schemas/codec/msgpack.h"
#include "schemas/messages/envelope_int.h"
#include "schemas/messages/message_int.h"

enum { REGISTRY_HEADER_BYTES = 5, MAX_ENVELOPES = 4 };
enum format { FORMAT_DETECT, FORMAT_JSON, FORMAT_MSGPACK };

struct span record_header(const struct raw_record *record, const char *name)
{
    for (size_t i = record->n_headers; i > 0; i--) {
        const struct raw_header *h = &record->headers[i - 1];
        if (h->name.n == strlen(name) && strncasecmp(h->name.p, name, h->name.n) == 0)
            return h->value;
    }
    return SPAN_NULL;
}

static bool refuse_json(struct reject *ret, const struct json_error *error)
{
    CHECK(reject_from_word(error->reason, &ret->reason));
    ret->place = error->place;
    ret->detail = error->detail;
    return false;
}

static bool refuse_format(struct reject *ret, struct arena *arena, const char *format)
{
    return message_refuse(ret, arena, REJECT_CONTENT_TYPE, SPAN_LIT(""),
                          "%s is not supported here; send JSON or MessagePack, or use a source "
                          "with format = avro or bytes",
                          format);
}

/* Lower case, without blanks and quotes. */
static char *normalized(struct span header, struct arena *arena)
{
    char *text = arena_alloc(arena, header.n + 1), *out = text;
    for (size_t i = 0; i < header.n; i++)
        if (header.p[i] != ' ' && header.p[i] != '\t' && header.p[i] != '"')
            *out++ = (char)tolower((unsigned char)header.p[i]);
    return text;
}

static bool ends_with(const char *text, const char *end)
{
    size_t n = strlen(text), m = strlen(end);
    return n >= m && strcmp(text + n - m, end) == 0;
}

static bool is_utf8(const char *type)
{
    const char *charset = strstr(type, ";charset=");
    if (charset == NULL)
        return true;
    charset += strlen(";charset=");
    struct span name = {charset, strcspn(charset, ";")};
    return span_eq_text(name, "utf-8") || span_eq_text(name, "utf8") ||
           span_eq_text(name, "us-ascii");
}

static bool read_format(struct span content_type, struct arena *arena, enum format *ret,
                        struct reject *ret_reject)
{
    char *type = normalized(content_type, arena);
    bool utf8 = is_utf8(type);
    type[strcspn(type, ";")] = '\0';
    bool json = ends_with(type, "/json") || ends_with(type, "+json");
    *ret = json ? FORMAT_JSON : ends_with(type, "msgpack") ? FORMAT_MSGPACK : FORMAT_DETECT;
    if (utf8 && (*ret != FORMAT_DETECT || *type == '\0' || strcmp(type, "text/plain") == 0 ||
                 strcmp(type, "application/octet-stream") == 0))
        return true;
    if (strstr(type, "avro") != NULL)
        return refuse_format(ret_reject, arena, "Avro");
    if (strstr(type, "proto") != NULL)
        return refuse_format(ret_reject, arena, "Protobuf");
    return message_refuse(ret_reject, arena, REJECT_CONTENT_TYPE, SPAN_LIT("header content-type"),
                          "content-type \"%s\" is not supported; use application/json in UTF-8 or "
                          "application/msgpack",
                          message_shown(content_type, arena));
}

static bool parse_bytes(struct span bytes, struct span content_type, struct arena *arena,
                        const struct json_value **ret, struct reject *ret_reject)
{
    enum format format = FORMAT_DETECT;
    struct json_error error;
    if (!read_format(content_type, arena, &format, ret_reject))
        return false;
    if (span_starts_with(bytes, SPAN_LIT("Obj\x01")) ||
        span_starts_with(bytes, SPAN_LIT("\xc3\x01")))
        return refuse_format(ret_reject, arena, "Avro");
    if (format == FORMAT_MSGPACK || (format == FORMAT_DETECT && msgpack_is_map(bytes)))
        return msgpack_parse(bytes, NULL, arena, ret, &error) || refuse_json(ret_reject, &error);
    bool framed = bytes.n > REGISTRY_HEADER_BYTES && bytes.p[0] == '\0';
    if (framed)
        bytes = (struct span){bytes.p + REGISTRY_HEADER_BYTES, bytes.n - REGISTRY_HEADER_BYTES};
    if (json_parse(bytes, NULL, arena, ret, &error))
        return true;
    if (framed && *ret == NULL && !span_starts_with(bytes, SPAN_LIT("{\"")))
        return refuse_format(ret_reject, arena, "Schema Registry framing around Avro or Protobuf");
    return refuse_json(ret_reject, &error);
}

/* Names the schema registry framing of a value that could not be parsed; NULL if there is none. */
static const char *registry_framing(const struct raw_record *record)
{
    enum { GUID_BYTES = 16 };
    struct span v = record->value;
    if (v.n > 1 + GUID_BYTES && v.p[0] == 1)
        return "Schema Registry framing with a schema GUID";
    if (!span_starts_with(v, SPAN_LIT("{\"")) &&
        !span_is_null(record_header(record, "__value_schema_id")))
        return "Avro or Protobuf with the schema ID in a header";
    return NULL;
}

static bool parse_record(const struct raw_record *record, struct arena *arena,
                         const struct json_value **ret, struct reject *ret_reject)
{
    struct json_error error;
    if (record->converted)
        return json_parse(record->value, NULL, arena, ret, &error) ||
               refuse_json(ret_reject, &error);
    const char *coding = normalized(record_header(record, "content-encoding"), arena);
    if (*coding != '\0' && strcmp(coding, "identity") != 0 && strcmp(coding, "utf-8") != 0)
        return message_refuse(
            ret_reject, arena, REJECT_CONTENT_TYPE, SPAN_LIT("header content-encoding"),
            "content-encoding \"%s\" is not supported; let the Kafka client compress",
            message_shown(span_of(coding), arena));
    bool ok =
        parse_bytes(record->value, record_header(record, "content-type"), arena, ret, ret_reject);
    if (ok || *ret != NULL)
        return ok;
    const char *framing = registry_framing(record);
    if (framing != NULL)
        return refuse_format(ret_reject, arena, framing);
    framing = framing_unsupported(record);
    return framing != NULL &&
           message_refuse(ret_reject, arena, REJECT_CONTENT_TYPE, SPAN_LIT(""), "%s", framing);
}

bool envelope_parse_string(const struct json_value **v, struct arena *arena,
                           struct reject *ret_reject)
{
    struct span text = json_text(*v);
    struct json_error error;
    if (text.n == 0 || text.p[strspn(text.p, " \t\r\n")] != '{' ||
        json_parse(text, NULL, arena, v, &error))
        return true;
    error.detail = span_of(arena_printf(arena, "JSON inside a string: %s", error.detail.p));
    return refuse_json(ret_reject, &error);
}

static bool is_connect_envelope(const struct json_value *v)
{
    const struct json_value *schema = json_get(v, "schema");
    return json_count(v) == 2 && json_get(v, "payload") != NULL &&
           (json_is(schema, JSON_NULL) || json_is(json_get(schema, "type"), JSON_STRING));
}

static bool is_cloud_event(const struct json_value *v)
{
    return json_is(json_get(v, "specversion"), JSON_STRING) && json_get(v, "id") != NULL &&
           json_get(v, "source") != NULL && json_get(v, "type") != NULL;
}

static bool open_cloud_event(struct envelope *e, struct arena *arena, struct reject *ret_reject)
{
    e->cloud_event = e->value;
    e->value = json_get(e->cloud_event, "data");
    struct span base64 = json_text(json_get(e->cloud_event, "data_base64"));
    if (base64.n == 0)
        return true;
    unsigned char *bytes = arena_alloc(arena, base64.n);
    int n = EVP_DecodeBlock(bytes, (const unsigned char *)base64.p, (int)base64.n);
    if (n < 3)
        return message_refuse(ret_reject, arena, REJECT_BAD_TEXT, SPAN_LIT("/data_base64"),
                              "the CloudEvent's \"data_base64\" is not valid base64");
    n -= ends_with(base64.p, "=") + ends_with(base64.p, "==");
    return parse_bytes((struct span){(const char *)bytes, (size_t)n},
                       json_text(json_get(e->cloud_event, "datacontenttype")), arena, &e->value,
                       ret_reject);
}

const struct json_value *envelope_object(struct span bytes, struct arena *arena)
{
    const struct raw_record record = {.value = bytes};
    struct envelope e;
    struct reject ignored;
    bool ok = envelope_open(&record, bytes.n, arena, &e, &ignored);
    return ok && json_is(e.value, JSON_OBJECT) ? e.value : NULL;
}

static bool open_connect(struct envelope *e, struct logical_types *types, struct arena *arena,
                         struct reject *ret_reject)
{
    const struct json_value *schema = json_get(e->value, "schema");
    struct json_error error;
    e->value = json_get(e->value, "payload");
    return types == NULL ||
           connect_convert(schema, &e->value, MESSAGE_MAX_BYTES, types, arena, &error) ||
           refuse_json(ret_reject, &error);
}

static bool open_all(const struct raw_record *record, size_t max_bytes, struct logical_types *types,
                     struct arena *arena, struct envelope *ret, struct reject *ret_reject)
{
    *ret = (struct envelope){NULL, NULL};
    if (record->undecodable != NULL) {
        *ret_reject = *record->undecodable;
        return false;
    }
    if (record->value.n == 0)
        return message_refuse(ret_reject, arena, REJECT_EMPTY, SPAN_LIT(""),
                              "the record has no value");
    if (record->value.n > max_bytes)
        return message_refuse(
            ret_reject, arena, REJECT_TOO_LARGE, SPAN_LIT(""),
            "%zu bytes are more than the allowed %zu; send an input or payload of "
            "up to 16 MiB through the HTTP API",
            record->value.n, max_bytes);
    bool ok = parse_record(record, arena, &ret->value, ret_reject);
    for (int i = 0; ok && i < MAX_ENVELOPES; i++) {
        if (json_is(ret->value, JSON_STRING))
            ok = envelope_parse_string(&ret->value, arena, ret_reject);
        else if (is_connect_envelope(ret->value))
            ok = open_connect(ret, types, arena, ret_reject);
        else if (is_cloud_event(ret->value))
            ok = open_cloud_event(ret, arena, ret_reject);
        else
            break;
    }
    return ok;
}

bool envelope_open(const struct raw_record *record, size_t max_bytes, struct arena *arena,
                   struct envelope *ret, struct reject *ret_reject)
{
    return open_all(record, max_bytes, NULL, arena, ret, ret_reject);
}

bool envelope_open_event(const struct raw_record *record, struct logical_types *types,
                         struct arena *arena, struct envelope *ret, struct reject *ret_reject)
{
    return open_all(record, MESSAGE_MAX_BYTES, types, arena, ret, ret_reject);
}
