#include <stdlib.h>
#include <string.h>

#include "base/nearest.h"
#include "schemas/codec/canon_int.h"
#include "schemas/codec/timestamp.h"
#include "schemas/messages/envelope_int.h"
#include "schemas/messages/message_int.h"

#define AT(member) offsetof(struct message, member)

enum { NAMES_MAX = 100 };

/* Sorted by name: that is the canonical order, too. request_id and signal_id are read by message.c,
 * which makes the request's key of them. */
const struct field message_fields[] = {
    {"allow_after_hook", FIELD_FLAG, IN_RETRY, 0, false, AT(allow_after_hook), 0, 0, 0},
    {"allow_succeeded", FIELD_FLAG, IN_RETRY, 0, false, AT(allow_succeeded), 0, 0, 0},
    {"allow_superseded", FIELD_FLAG, IN_RETRY, 0, false, AT(allow_superseded), 0, 0, 0},
    {"allow_unsettled", FIELD_BOOL, IN_SUBMIT | IN_RETRY, 0, false, AT(allow_unsettled), 0, 0, 0},
    {"by", FIELD_TEXT, IN_ALL, 0, true, AT(by), 0, 1, MESSAGE_MAX_BY},
    {"concurrency_key", FIELD_ID, IN_STARTS, 0, false, AT(concurrency_key), 0, 1, MESSAGE_MAX_TASK},
    {"concurrency_limit", FIELD_COUNT, IN_STARTS, 0, false, AT(concurrency_limit), 0, 1,
     MESSAGE_MAX_CONCURRENCY},
    {"deadline", FIELD_TIME, IN_STARTS, 0, false, AT(deadline_us), AT(has_deadline), 0, 0},
    {"dedup", FIELD_TEXT, IN_SUBMIT, 0, false, AT(dedup), 0, 1, MESSAGE_MAX_HANDLER},
    {"fresh", FIELD_BOOL, IN_RETRY, 0, false, AT(fresh), 0, 0, 0},
    {"handler", FIELD_IDENTIFIER, IN_STARTS, IN_STARTS, false, AT(handler), 0, 1,
     MESSAGE_MAX_HANDLER},
    {"input", FIELD_OBJECT, IN_STARTS, 0, false, AT(input), 0, 0, 0},
    {"labels", FIELD_LABELS, IN_STARTS, 0, false, AT(labels), 0, 0, 0},
    {"leave_signals", FIELD_NAMES, IN_RETRY, 0, false, AT(leave_signals), 0, 0, NAMES_MAX},
    {"max_attempts", FIELD_COUNT, IN_STARTS, 0, false, AT(max_attempts), 0, 1,
     MESSAGE_MAX_ATTEMPTS},
    {"name", FIELD_IDENTIFIER, IN_SIGNALS, IN_SIGNALS, false, AT(name), 0, 1,
     MESSAGE_MAX_SIGNAL_NAME},
    {"not_before", FIELD_TIME, IN_STARTS, 0, false, AT(not_before_us), AT(has_not_before), 0, 0},
    {"on_active", FIELD_ON_ACTIVE, IN_SUBMIT, 0, false, AT(on_active), AT(has_on_active), 0, 0},
    {"payload", FIELD_JSON, IN_SIGNALS, 0, false, AT(payload), 0, 0, 0},
    {"priority", FIELD_INTEGER, IN_STARTS, 0, false, AT(priority), 0, MESSAGE_MIN_PRIORITY,
     MESSAGE_MAX_PRIORITY},
    {"reason", FIELD_TEXT, IN_SUBMIT | IN_CANCEL | IN_RETRY, 0, false, AT(reason), 0, 1,
     MESSAGE_MAX_REASON},
    {"request_id", FIELD_ID, IN_SUBMIT | IN_CANCEL | IN_RETRY, 0, true, AT(request_id), 0,
     1, MESSAGE_MAX_REQUEST},
    {"resume", FIELD_FLAG, IN_RETRY, 0, false, AT(resume), 0, 0, 0},
    {"reuse_signals", FIELD_NAMES, IN_RETRY, 0, false, AT(reuse_signals), 0, 0, NAMES_MAX},
    {"run_id", FIELD_UUID, IN_CANCEL | IN_RETRY | IN_SIGNAL, 0, false, AT(run_id), AT(has_run), 0,
     0},
    {"signal_id", FIELD_ID, IN_SIGNALS, 0, false, AT(signal_id), 0, 1,
     MESSAGE_MAX_REQUEST},
    {"task_id", FIELD_ID, IN_ALL, IN_STARTS, false, AT(task_id), 0, 1, MESSAGE_MAX_TASK},
    {"tenant_id", FIELD_IDENTIFIER, IN_ALL, 0, false, AT(tenant_id), 0, 1, MESSAGE_MAX_TENANT},
    {"type", FIELD_TYPE, IN_ALL, 0, false, AT(type), 0, 0, 0},
};
const size_t message_field_count = COUNT_OF(message_fields);

const struct field *message_field(struct span name)
{
    size_t low = 0, high = COUNT_OF(message_fields);
    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = span_order(name, span_of(message_fields[middle].name));
        if (order == 0)
            return &message_fields[middle];
        if (order < 0)
            high = middle;
        else
            low = middle + 1;
    }
    return NULL;
}

/* ---- nearest match ---- */

enum { WORDS_MAX = 8 };

const char *message_nearest_field(struct span name, enum message_type type)
{
    struct span names[COUNT_OF(message_fields)];
    size_t n = 0;
    for (size_t i = 0; i < COUNT_OF(message_fields); i++)
        if (message_fields[i].in & (1u << type))
            names[n++] = span_of(message_fields[i].name);
    return nearest_name(name, names, n).p;
}

const char *nearest_word(struct span word, const char *const *words)
{
    struct span names[WORDS_MAX];
    size_t n = 0;
    for (; words[n] != NULL; n++) {
        CHECK(n < WORDS_MAX);
        names[n] = span_of(words[n]);
    }
    return nearest_name(word, names, n).p;
}

/* ---- reading one field ---- */

bool message_field_unset(const struct field *field, const struct json_value *v)
{
    enum field_kind kind = field->kind;
    struct span text = json_text(v);
    struct uuid id;
    int64_t n;
    switch (json_kind(v)) {
    case JSON_NULL:
        return true;
    case JSON_BOOL:
        return (kind == FIELD_BOOL || kind == FIELD_FLAG) && !json_bool(v);
    case JSON_NUMBER:
        return (kind == FIELD_INTEGER || kind == FIELD_COUNT || kind == FIELD_TIME) &&
               json_integer(v, &n) && n == 0;
    case JSON_STRING:
        return text.n == 0 || (kind == FIELD_UUID && uuid_parse(text, &id) && uuid_is_nil(id)) ||
               (kind == FIELD_TIME && timestamp_parse(text, &n) == NULL && n == RFC3339_MIN_US);
    case JSON_ARRAY: /* PHP writes an empty map as [] */
    case JSON_OBJECT:
        break;
    }
    return (kind == FIELD_OBJECT || kind == FIELD_LABELS || kind == FIELD_NAMES ||
            kind == FIELD_JSON) &&
           json_count(v) == 0;
}

struct reading {
    const struct field *field;
    struct arena *arena;
    struct reject *reject;
};

static struct span place_of(const struct reading *r)
{
    return json_pointer_append(SPAN_LIT(""), span_of(r->field->name), r->arena);
}

static bool wrong_kind(const struct reading *r, const struct json_value *v, const char *wanted)
{
    const char *advice = r->field->kind == FIELD_OBJECT ? "; wrap it, as in {\"items\": ...}" : "";
    return message_refuse(r->reject, r->arena, REJECT_WRONG_TYPE, place_of(r),
                          "\"%s\" must be %s, not %s%s", r->field->name, wanted,
                          json_kind_name(json_kind(v)), advice);
}

static bool read_identifier(const struct reading *r, const struct json_value *v, struct span *ret)
{
    struct span text = identifier_text(v, r->arena);
    if (text.p == NULL && json_is(v, JSON_NUMBER))
        return message_refuse(r->reject, r->arena, REJECT_WRONG_TYPE, place_of(r),
                              "\"%s\" must be a string or an integer, not a float", r->field->name);
    if (text.p == NULL)
        return wrong_kind(r, v, "a string or an integer");
    const char *problem =
        identifier_problem(text, (size_t)r->field->max, r->field->kind == FIELD_ID, r->arena);
    if (problem != NULL)
        return message_refuse(r->reject, r->arena, REJECT_BAD_IDENTIFIER, place_of(r), "\"%s\" %s",
                              r->field->name, problem);
    *ret = text;
    return true;
}

static bool read_text(const struct reading *r, const struct json_value *v, struct span *ret)
{
    struct span text = json_text(v);
    if (text.p == NULL)
        return wrong_kind(r, v, "a string");
    if (text.n < (size_t)r->field->min || text.n > (size_t)r->field->max)
        return message_refuse(r->reject, r->arena, REJECT_OUT_OF_RANGE, place_of(r),
                              "\"%s\" must be 1 to %d bytes long, not %zu", r->field->name,
                              (int)r->field->max, text.n);
    for (size_t i = 0; i < text.n; i++)
        if ((unsigned char)text.p[i] < 0x20 || text.p[i] == 0x7f)
            return message_refuse(r->reject, r->arena, REJECT_BAD_TEXT, place_of(r),
                                  "\"%s\" must not contain control characters such as line breaks",
                                  r->field->name);
    *ret = text;
    return true;
}

static bool read_uuid(const struct reading *r, const struct json_value *v, struct message *m)
{
    struct span text = json_text(v);
    if (text.p == NULL)
        return wrong_kind(r, v, "a string");
    if (!uuid_parse(text, &m->run_id))
        return message_refuse(r->reject, r->arena, REJECT_BAD_IDENTIFIER, place_of(r),
                              "\"%s\" must be a UUID such as 0192f0c1-7a3b-7cde-8f01-23456789abcd",
                              r->field->name);
    m->has_run = true;
    return true;
}

static bool read_integer(const struct reading *r, const struct json_value *v, int32_t *ret)
{
    int64_t n;
    int min = (int)r->field->min, max = (int)r->field->max;
    if (!json_is(v, JSON_NUMBER))
        return wrong_kind(r, v, "a whole number");
    if (!json_integer(v, &n) || n < min || n > max)
        return message_refuse(r->reject, r->arena, REJECT_OUT_OF_RANGE, place_of(r),
                              "\"%s\" must be a whole number from %d to %d", r->field->name, min,
                              max);
    *ret = (int32_t)n;
    return true;
}

static bool read_time(const struct reading *r, const struct json_value *v, int64_t *ret,
                      bool *ret_has)
{
    if (!json_is(v, JSON_STRING) && !json_is(v, JSON_NUMBER))
        return wrong_kind(r, v, "a time such as 2026-12-01T09:30:00Z");
    const char *problem = timestamp_parse(scalar_text(v, r->arena), ret);
    if (problem != NULL)
        return message_refuse(r->reject, r->arena, REJECT_BAD_TIME, place_of(r), "\"%s\" %s",
                              r->field->name, problem);
    *ret_has = true;
    return true;
}

static const char *const on_active_words[] = {"reject", "cancel_previous", "join", NULL};

static bool read_on_active(const struct reading *r, const struct json_value *v,
                           enum message_on_active *ret)
{
    struct span text = json_text(v);
    if (text.p == NULL)
        return wrong_kind(r, v, "a string");
    for (size_t i = 0; on_active_words[i] != NULL; i++)
        if (span_eq_text(text, on_active_words[i])) {
            *ret = (enum message_on_active)i;
            return true;
        }
    const char *near = nearest_word(text, on_active_words);
    return message_refuse(r->reject, r->arena, REJECT_OUT_OF_RANGE, place_of(r),
                          "\"on_active\" must be \"join\", \"reject\" or \"cancel_previous\"%s%s%s",
                          near ? "; did you mean \"" : "", near ? near : "", near ? "\"?" : "");
}

static bool read_labels(const struct reading *r, const struct json_value *v, struct span *ret)
{
    if (!json_is(v, JSON_OBJECT))
        return wrong_kind(r, v, "an object");
    if (json_count(v) > MESSAGE_MAX_LABELS)
        return message_refuse(r->reject, r->arena, REJECT_OUT_OF_RANGE, place_of(r),
                              "\"labels\" may have at most %d entries, not %zu", MESSAGE_MAX_LABELS,
                              json_count(v));
    struct json_builder *b = json_builder_new(r->arena);
    struct json_node *labels = json_new_object(b);
    struct json_iter it = json_iter(v);
    while (json_next(&it)) {
        if (json_is(it.value, JSON_NULL))
            continue;
        struct span text = scalar_text(it.value, r->arena);
        struct span place = json_pointer_append(place_of(r), it.key, r->arena);
        const char *problem = identifier_problem(it.key, MESSAGE_MAX_LABEL_KEY, true, r->arena);
        if (problem != NULL)
            return message_refuse(r->reject, r->arena, REJECT_BAD_IDENTIFIER, place,
                                  "a label's key %s", problem);
        if (text.p == NULL)
            return message_refuse(r->reject, r->arena, REJECT_WRONG_TYPE, place,
                                  "a label must be a string, number or boolean, not %s",
                                  json_kind_name(json_kind(it.value)));
        if (text.n > MESSAGE_MAX_LABEL_VALUE)
            return message_refuse(r->reject, r->arena, REJECT_OUT_OF_RANGE, place,
                                  "a label may be %d bytes long, not %zu", MESSAGE_MAX_LABEL_VALUE,
                                  text.n);
        json_put(b, labels, it.key, json_new_text(b, text));
    }
    *ret = canon_write(json_seal(b, labels), r->arena);
    return true;
}

static bool read_names(const struct reading *r, const struct json_value *v, struct span *ret)
{
    if (!json_is(v, JSON_ARRAY))
        return wrong_kind(r, v, "an array of signal names");
    if (json_count(v) > (size_t)r->field->max)
        return message_refuse(r->reject, r->arena, REJECT_OUT_OF_RANGE, place_of(r),
                              "\"%s\" may have at most %d names, not %zu", r->field->name,
                              (int)r->field->max, json_count(v));
    for (struct json_iter it = json_iter(v); json_next(&it);) {
        struct span name = json_text(it.value);
        if (span_is_null(name) || !identifier_valid(name, MESSAGE_MAX_SIGNAL_NAME))
            return message_refuse(r->reject, r->arena, REJECT_BAD_IDENTIFIER, place_of(r),
                                  "\"%s\": item %zu must be a signal's name, 1 to %d characters of "
                                  "A-Z a-z 0-9 _ . : -",
                                  r->field->name, it.index, MESSAGE_MAX_SIGNAL_NAME);
    }
    *ret = canon_write(v, r->arena);
    return true;
}

static bool read_object(const struct reading *r, const struct json_value *v, struct message *m)
{
    if (json_is(v, JSON_STRING)) {
        /* As an object it would have been one level down. */
        const struct json_limits nested = {.max_depth = JSON_MAX_DEPTH - 1};
        struct json_error error;
        if (!envelope_parse_string(&v, r->arena, r->reject))
            return false;
        if (!json_check(v, &nested, r->arena, &error))
            return message_refuse(r->reject, r->arena, REJECT_TOO_DEEP, place_of(r), "%s",
                                  error.detail.p);
    }
    if (!json_is(v, JSON_OBJECT))
        return wrong_kind(r, v, "an object");
    m->input_value = v;
    m->input = canon_write(v, r->arena);
    return true;
}

bool message_read_field(const struct field *field, const struct json_value *v, struct arena *arena,
                        struct message *m, struct reject *ret_reject)
{
    struct reading r = {field, arena, ret_reject};
    void *at = (char *)m + field->at;
    switch (field->kind) {
    case FIELD_TYPE:
        return true;
    case FIELD_IDENTIFIER:
    case FIELD_ID:
        return read_identifier(&r, v, at);
    case FIELD_TEXT:
        return read_text(&r, v, at);
    case FIELD_UUID:
        return read_uuid(&r, v, m);
    case FIELD_INTEGER:
    case FIELD_COUNT:
        return read_integer(&r, v, at);
    case FIELD_BOOL:
    case FIELD_FLAG:
        if (!json_is(v, JSON_BOOL))
            return wrong_kind(&r, v, "true or false");
        *(bool *)at = json_bool(v);
        return true;
    case FIELD_TIME:
        return read_time(&r, v, at, (bool *)((char *)m + field->has));
    case FIELD_ON_ACTIVE:
        m->has_on_active = true;
        return read_on_active(&r, v, at);
    case FIELD_OBJECT:
        return read_object(&r, v, m);
    case FIELD_LABELS:
        return read_labels(&r, v, at);
    case FIELD_NAMES:
        return read_names(&r, v, at);
    case FIELD_JSON:
        *(struct span *)at = canon_write(v, arena);
        break;
    }
    return true;
}

/* ---- the canonical record ---- */

static bool field_present(const struct field *field, const struct message *m)
{
    const char *at = (const char *)m + field->at;
    switch (field->kind) {
    case FIELD_IDENTIFIER:
    case FIELD_ID:
    case FIELD_TEXT:
    case FIELD_OBJECT:
    case FIELD_LABELS:
    case FIELD_NAMES:
    case FIELD_JSON:
        return ((const struct span *)(const void *)at)->p != NULL;
    case FIELD_UUID:
    case FIELD_TIME:
    case FIELD_ON_ACTIVE:
        return *(const bool *)((const char *)m + field->has);
    case FIELD_FLAG:
        return *(const bool *)at;
    case FIELD_TYPE:
    case FIELD_INTEGER:
    case FIELD_BOOL:
        return true;
    case FIELD_COUNT:
        return *(const int32_t *)(const void *)at != 0;
    }
    return false;
}

static void write_field(struct canon_out *out, const struct field *field, const struct message *m)
{
    const void *at = (const char *)m + field->at;
    char buf[UUID_TEXT_SIZE > CANON_NUMBER_SIZE ? UUID_TEXT_SIZE : CANON_NUMBER_SIZE];
    switch (field->kind) {
    case FIELD_TYPE:
        canon_text(out, span_of(message_type_word(m->type)));
        return;
    case FIELD_IDENTIFIER:
    case FIELD_ID:
    case FIELD_TEXT:
        canon_text(out, *(const struct span *)at);
        return;
    case FIELD_OBJECT:
    case FIELD_LABELS:
    case FIELD_NAMES:
    case FIELD_JSON:
        canon_bytes(out, ((const struct span *)at)->p, ((const struct span *)at)->n);
        return;
    case FIELD_UUID:
        canon_text(out, span_of(uuid_format(*(const struct uuid *)at, buf)));
        return;
    case FIELD_TIME:
        rfc3339_format(*(const int64_t *)at, buf);
        canon_text(out, span_of(buf));
        return;
    case FIELD_INTEGER:
    case FIELD_COUNT:
        canon_bytes(out, buf, canon_number(*(const int32_t *)at, buf));
        return;
    case FIELD_BOOL:
    case FIELD_FLAG:
        canon_bytes(out, *(const bool *)at ? "true" : "false", *(const bool *)at ? 4 : 5);
        return;
    case FIELD_ON_ACTIVE:
        canon_text(out, span_of(on_active_words[*(const enum message_on_active *)at]));
        return;
    }
}

struct span message_canonical(const struct message *m, bool for_digest, struct arena *arena)
{
    struct canon_out out = {.arena = arena};
    /* Stored digests have the former defaults in place of an absent max_attempts and on_active. */
    struct message digested = *m;
    if (for_digest) {
        digested.max_attempts = m->max_attempts != 0 ? m->max_attempts : MESSAGE_DEFAULT_ATTEMPTS;
        digested.has_on_active = true;
        m = &digested;
    }
    canon_bytes(&out, "{", 1);
    for (size_t i = 0; i < COUNT_OF(message_fields); i++) {
        const struct field *field = &message_fields[i];
        if (!(field->in & (1u << m->type)) || (for_digest && field->names_only) ||
            !field_present(field, m))
            continue;
        if (out.n > 1)
            canon_bytes(&out, ",", 1);
        canon_text(&out, span_of(field->name));
        canon_bytes(&out, ":", 1);
        write_field(&out, field, m);
    }
    canon_bytes(&out, "}", 1);
    return canon_end(&out);
}
