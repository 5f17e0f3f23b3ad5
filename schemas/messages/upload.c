#include "schemas/messages/upload.h"

#include <string.h>

#include "schemas/messages/envelope_int.h"
#include "schemas/messages/message_int.h"

static const char suffix[] = "_upload";

struct span upload_content(const struct message *m, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *content = json_new_object(b);
    if (!span_is_null(m->input))
        json_put_raw(b, content, "input", m->input);
    if (!span_is_null(m->payload))
        json_put_raw(b, content, "payload", m->payload);
    return json_build(b, content);
}

static struct json_node *retyped(struct json_builder *b, const struct json_value *record,
                                 struct span type)
{
    struct json_node *copy = json_new_object(b);
    json_put_text(b, copy, "type", type);
    for (struct json_iter it = json_iter(record); json_next(&it);)
        if (!span_eq_text(it.key, "type") && !span_eq_text(it.key, "upload_id"))
            json_put(b, copy, it.key, json_new_copy(b, it.value));
    return copy;
}

struct span upload_reference(const struct message *m, struct uuid id, struct arena *arena)
{
    struct message rest = *m;
    rest.input = rest.payload = rest.record = SPAN_NULL;
    if (!m->own_key)
        rest.signal_id = SPAN_NULL; /* its position in Kafka will identify it */
    const char *type = arena_printf(arena, "%s%s", message_type_word(m->type), suffix);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *record =
        retyped(b, envelope_object(message_record(&rest, arena), arena), span_of(type));
    char text[UUID_TEXT_SIZE];
    json_put_text(b, record, "upload_id", span_of(uuid_format(id, text)));
    return json_build(b, record);
}

bool upload_unwrap(const struct json_value **record, struct arena *arena, struct message *m,
                   struct reject *ret_reject)
{
    struct span type = json_text(json_get(*record, "type"));
    if (!span_eq_text(type, "submit_upload") && !span_eq_text(type, "signal_upload") &&
        !span_eq_text(type, "signal_or_start_upload"))
        return true;
    if (!uuid_parse(json_text(json_get(*record, "upload_id")), &m->upload_id) ||
        uuid_is_nil(m->upload_id))
        return message_refuse(ret_reject, arena, REJECT_MISSING_FIELD, SPAN_LIT("/upload_id"),
                              "a %s record needs the \"upload_id\" from POST /api/v1/uploads",
                              type.p);
    m->record = json_write(*record, arena);
    type.n -= strlen(suffix);
    struct json_builder *b = json_builder_new(arena);
    *record = json_seal(b, retyped(b, *record, type));
    return true;
}

bool upload_attach(const struct raw_record *record, struct span content, struct arena *arena,
                   struct message *m, struct reject *ret_reject)
{
    const struct json_value *values;
    struct json_error error;
    if (!json_parse(content, NULL, arena, &values, &error))
        return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/upload_id"),
                              "the upload cannot be read: %s", error.reason);
    for (struct json_iter it = json_iter(values); json_next(&it);) {
        const struct field *field = message_field(it.key);
        if (field == NULL || (field->in & (1U << m->type)) == 0)
            return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/type"),
                                  "the upload was made for another type of record");
        if (!message_read_field(field, it.value, arena, m, ret_reject))
            return false;
    }
    if (!m->own_key)
        m->signal_id = SPAN_NULL;
    message_complete(record, NULL, arena, m);
    return true;
}

bool upload_check_sizes(const struct message *m, struct arena *arena, struct reject *ret_reject)
{
    bool input = m->input.n > m->payload.n;
    size_t n = input ? m->input.n : m->payload.n;
    const char *place = input ? "/input" : "/payload";
    return n <= VALUE_MAX_BYTES ||
           message_refuse(ret_reject, arena, REJECT_TOO_LARGE, span_of(place),
                          "the %s has %zu bytes, and the limit is %d; store it elsewhere and pass "
                          "a reference",
                          place + 1, n, VALUE_MAX_BYTES);
}
