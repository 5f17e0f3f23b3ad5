#include "schemas/messages/format.h"

#include <endian.h>

#include "base/text.h"
#include "schemas/messages/envelope_int.h"
#include "schemas/messages/message_int.h"
#include "schemas/protect/seal.h"

enum { MAGIC_ID = 0, MAGIC_GUID = 1, ID_BYTES = 5, GUID_BYTES = 17 };

struct conversion {
    const struct schema_lookup *lookup;
    const struct raw_record *record;
    struct arena *arena;
    struct reject reject;
    bool pending;
    int64_t timestamp_ms; /* for the lookup */
    struct logical_types types;
    struct span type_name;
};

/* ---- format = bytes ---- */

static void add_base64(struct text *out, struct span bytes, struct arena *arena)
{
    if (span_is_null(bytes))
        text_add_str(out, "null");
    else
        text_addf(out, "\"%s\"", to_base64(bytes, arena).p);
}

static bool wrap_bytes(struct conversion *c, struct span *ret)
{
    const struct raw_record *record = c->record;
    size_t size = record->value.n + record->key.n;
    for (size_t i = 0; i < record->n_headers; i++)
        size += record->headers[i].name.n + record->headers[i].value.n;
    struct text out CLEANUP(text_free) = TEXT_EMPTY;
    if (size <= MESSAGE_MAX_BYTES) {
        struct arena *scratch CLEANUP(arena_drop) = arena_new();
        text_add_str(&out, "{\"value\":");
        add_base64(&out, record->value, scratch);
        text_add_str(&out, ",\"key\":");
        add_base64(&out, record->key, scratch);
        text_add_str(&out, ",\"headers\":[");
        for (size_t i = 0; i < record->n_headers && out.n <= MESSAGE_MAX_BYTES; i++) {
            text_add_str(&out, i > 0 ? ",{\"name\":\"" : "{\"name\":\"");
            text_add_json(&out, record->headers[i].name);
            text_add_str(&out, "\",\"value\":");
            add_base64(&out, record->headers[i].value, scratch);
            text_add_char(&out, '}');
        }
        text_add_str(&out, "]}");
    }
    if (size > MESSAGE_MAX_BYTES || out.n > MESSAGE_MAX_BYTES)
        return message_refuse(&c->reject, c->arena, REJECT_TOO_LARGE, SPAN_LIT(""),
                              "the value, key and headers have %zu bytes, which in base64 exceeds "
                              "the limit of %d",
                              size, MESSAGE_MAX_BYTES);
    *ret = arena_dup(c->arena, text_span(&out));
    return true;
}

/* ---- format = avro ---- */

/* Removes a magic byte and a schema ID from the front of *bytes. NULL: there is none. */
static const char *take_id(struct span *bytes, struct arena *arena)
{
    struct span all = *bytes;
    if (all.n >= ID_BYTES && all.p[0] == MAGIC_ID) {
        uint32_t id;
        memcpy(&id, all.p + 1, sizeof(id));
        *bytes = (struct span){all.p + ID_BYTES, all.n - ID_BYTES};
        /* Registries parse the ID as a signed integer. */
        return arena_printf(arena, "%d", (int32_t)be32toh(id));
    }
    if (all.n >= GUID_BYTES && all.p[0] == MAGIC_GUID) {
        struct uuid guid;
        memcpy(&guid, all.p + 1, sizeof(guid));
        *bytes = (struct span){all.p + GUID_BYTES, all.n - GUID_BYTES};
        return uuid_format(guid, arena_alloc(arena, UUID_TEXT_SIZE));
    }
    return NULL;
}

static bool decode(struct conversion *c, const char *part, const char *id, struct span data,
                   struct span *ret)
{
    if (data.n > MESSAGE_MAX_BYTES)
        return message_refuse(&c->reject, c->arena, REJECT_TOO_LARGE, SPAN_LIT(""),
                              "the %s has %zu bytes; the limit is %d", part, data.n,
                              MESSAGE_MAX_BYTES);
    const char *subject = arena_printf(c->arena, "%.*s-%s", SPAN_ARG(c->record->topic), part);
    struct schema schema = c->lookup->find(c->lookup->opaque, id, subject, c->timestamp_ms);
    struct json_error error;
    switch (schema.state) {
    case SCHEMA_PENDING:
        c->pending = true;
        return false;
    case SCHEMA_UNUSABLE:
        return message_refuse(&c->reject, c->arena, REJECT_BAD_SCHEMA, SPAN_LIT(""),
                              "the %s's schema %s %s", part, id, schema.problem);
    case SCHEMA_JSON:
        *ret = data;
        return data.n > 0 || message_refuse(&c->reject, c->arena, REJECT_EMPTY, SPAN_LIT(""),
                                            "the %s has no JSON after its schema ID", part);
    case SCHEMA_AVRO:
        break;
    }
    c->type_name = arena_dup(c->arena, avro_type_name(schema.type, data));
    if (avro_decode(schema.type, data, MESSAGE_MAX_BYTES, &c->types, c->arena, ret, &error))
        return true;
    enum reject_reason reason = REJECT_NOT_AVRO;
    CHECK(reject_from_word(error.reason, &reason));
    return message_refuse(&c->reject, c->arena, reason, error.place,
                          "the %s cannot be decoded with Avro schema %s: %s", part, id,
                          error.detail.p);
}

/* Decodes the key or the value in place. Without a schema ID, it is left as it is. */
static bool decode_part(struct conversion *c, const char *part, struct span *bytes)
{
    const char *name = arena_printf(c->arena, "__%s_schema_id", part);
    struct span header = record_header(c->record, name), data = *bytes;
    if (span_is_null(data))
        return true;
    const char *id = take_id(span_is_null(header) ? &data : &header, c->arena);
    if (!span_is_null(header) && (id == NULL || header.n > 0))
        return message_refuse(&c->reject, c->arena, REJECT_CONTENT_TYPE, SPAN_LIT(""),
                              "the header %s is not a schema ID or GUID", name);
    return id == NULL || decode(c, part, id, data, bytes);
}

static bool decode_value(struct conversion *c, struct raw_record *ret)
{
    const struct raw_record *record = c->record;
    bool in_header = !span_is_null(record_header(record, "__value_schema_id"));
    if (span_is_null(record->value) || (record->value.n == 0 && !in_header))
        return true;
    struct span rest = record->value;
    bool in_prefix = !in_header && take_id(&rest, c->arena) != NULL;
    ret->converted = true;
    if (in_header || (in_prefix && !framing_is_apicurio(record)))
        return decode_part(c, "value", &ret->value);
    const char *framing = framing_unsupported(record);
    if (framing != NULL)
        return message_refuse(&c->reject, c->arena, REJECT_CONTENT_TYPE, SPAN_LIT(""), "%s",
                              framing);
    /* A topic can contain JSON from before its producers moved to Avro. */
    ret->converted = false;
    return envelope_object(record->value, c->arena) != NULL ||
           message_refuse(&c->reject, c->arena, REJECT_CONTENT_TYPE, SPAN_LIT(""),
                          "the value has no schema ID in its prefix or in the header "
                          "__value_schema_id; to pass it on undecoded, set format = bytes");
}

static bool is_tombstone(const struct raw_record *record)
{
    return (span_is_null(record->value) ||
            (record->value.n == 0 && span_is_null(record_header(record, "__value_schema_id")))) &&
           span_is_null(record_header(record, "ce_specversion"));
}

/* Keys are often not Avro, and a binary integer looks like a schema ID. A key that cannot be
 * decoded is therefore an error only if a selector needs it. */
static bool decode_key(struct conversion *c, const struct config *cfg, struct raw_record *ret)
{
    bool wanted = false, needed = false, tombstone = is_tombstone(ret);
    for (const struct config_topic_source *s = cfg->sources; s < cfg->sources + cfg->n_sources; s++)
        if (span_eq_text(ret->topic, s->topic) &&
            !(tombstone && s->tombstones == TOMBSTONES_SKIP)) {
            wanted = true;
            needed = needed || config_source_selects_key(s);
        }
    bool small_long = ret->key.n == 8 && span_starts_with(ret->key, SPAN_LIT("\0\0\0\0\0"));
    if (!wanted || (small_long && !needed))
        return true;
    struct conversion of_key = *c;
    if (!needed)
        of_key.timestamp_ms = 0; /* an old record does not wait for its schema to appear */
    struct span key = ret->key;
    if (decode_part(&of_key, "key", &key)) {
        ret->decoded_key = key.p != ret->key.p ? key : SPAN_NULL;
        c->types.unconverted |= c->types.convert == CONNECT_ASK && of_key.types.unconverted;
        return true;
    }
    c->pending = of_key.pending;
    c->reject = of_key.reject;
    return !needed && !c->pending;
}

bool format_convert(const struct config *cfg, const struct schema_lookup *lookup,
                    const struct raw_record *record, struct arena *arena, struct raw_record *ret)
{
    const struct config_topic_source *first = config_first_source(cfg, record->topic);
    *ret = *record;
    if (first == NULL)
        return true;
    struct conversion c = {.lookup = lookup,
                           .record = record,
                           .arena = arena,
                           .timestamp_ms = record->timestamp_ms,
                           .types = {.convert = first->connect_types}};
    bool ok = true;
    switch (first->format) {
    case SOURCE_FORMAT_JSON:
        break;
    case SOURCE_FORMAT_BYTES:
        ret->converted = !span_is_null(record->value);
        ok = !ret->converted || wrap_bytes(&c, &ret->value);
        break;
    case SOURCE_FORMAT_AVRO:
        ok = decode_key(&c, cfg, ret) && decode_value(&c, ret);
        ret->avro_type = c.type_name;
        ret->avro_found = memcpy(arena_alloc(arena, sizeof(c.types)), &c.types, sizeof(c.types));
        break;
    }
    if (!ok && !c.pending) {
        struct reject *reject = arena_alloc(arena, sizeof(*reject));
        *reject = c.reject;
        ret->undecodable = reject;
        if (ret->value.n == 0 &&
            !is_tombstone(record)) /* so that it is not skipped as a tombstone */
            ret->value = SPAN_LIT("{}");
    }
    return !c.pending;
}
