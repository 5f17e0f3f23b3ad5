#include "schemas/messages/message.h"

#include <stdio.h>
#include <string.h>

#include "schemas/codec/canon.h"
#include "schemas/codec/input_digest.h"
#include "schemas/codec/rfc3339.h"
#include "schemas/messages/call.h"
#include "schemas/messages/envelope_int.h"
#include "schemas/messages/kafka_record.h"
#include "schemas/messages/message_int.h"
#include "schemas/messages/upload.h"

static const char *const type_words[] = {[MESSAGE_SUBMIT] = "submit",
                                         [MESSAGE_CANCEL] = "cancel",
                                         [MESSAGE_RETRY] = "retry",
                                         [MESSAGE_SIGNAL] = "signal",
                                         [MESSAGE_SIGNAL_OR_START] = "signal_or_start",
                                         NULL};

const char *message_type_word(enum message_type type)
{
    return type == MESSAGE_EVENT ? "event" : type_words[type]; /* no record has that type */
}

bool message_refuse(struct reject *ret, struct arena *arena, enum reject_reason reason,
                    struct span place, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    char *sentence = arena_vprintf(arena, format, args);
    va_end(args);
    ret->reason = reason;
    ret->place = arena_dup(arena, place);
    ret->detail = span_of(sentence);
    return false;
}

/* ---- headers ---- */

/* Printable ASCII only: header bytes go into a sentence that is logged. */
const char *message_shown(struct span s, struct arena *arena)
{
    char *text = arena_dup_text(arena, (struct span){s.p, s.n < 80 ? s.n : 80});
    for (char *c = text; *c != '\0'; c++)
        if (*c < 0x20 || *c > 0x7e)
            *c = '?';
    return text;
}

static bool is_hex(struct span s)
{
    for (size_t i = 0; i < s.n; i++)
        if (!((s.p[i] >= '0' && s.p[i] <= '9') || (s.p[i] >= 'a' && s.p[i] <= 'f')))
            return false;
    return true;
}

static bool all_zero(struct span s)
{
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] != '0')
            return false;
    return true;
}

/* W3C trace context: version 00 exactly; a later version may be longer. */
static bool traceparent_valid(struct span t)
{
    enum { LENGTH = 55 };
    if (t.n < LENGTH || t.p[2] != '-' || t.p[35] != '-' || t.p[52] != '-')
        return false;
    struct span version = {t.p, 2}, trace = {t.p + 3, 32}, parent = {t.p + 36, 16},
                flags = {t.p + 53, 2};
    bool hex = is_hex(version) && is_hex(trace) && is_hex(parent) && is_hex(flags);
    if (!hex || all_zero(trace) || all_zero(parent) || memcmp(version.p, "ff", 2) == 0)
        return false;
    return memcmp(version.p, "00", 2) == 0 ? t.n == LENGTH
                                           : t.n == LENGTH || (t.p[LENGTH] == '-' && t.n <= 256);
}

static bool printable(struct span s)
{
    for (size_t i = 0; i < s.n; i++)
        if (s.p[i] < 0x20 || s.p[i] > 0x7e)
            return false;
    return true;
}

static void read_trace(const struct raw_record *record, const struct json_value *cloud_event,
                       struct arena *arena, struct message *m)
{
    struct span parent = record_header(record, "traceparent");
    struct span state = record_header(record, "tracestate");
    if (parent.p == NULL) {
        parent = json_text(json_get(cloud_event, "traceparent"));
        state = json_text(json_get(cloud_event, "tracestate"));
    }
    if (parent.p == NULL || !traceparent_valid(parent) || !printable(parent))
        return;
    m->traceparent = arena_dup(arena, parent);
    if (state.p != NULL && state.n > 0 && state.n <= 512 && printable(state))
        m->tracestate = arena_dup(arena, state);
}

/* ---- identity: what a refused record can still be recorded and answered by ---- */

static struct span position_of(const struct raw_record *record, struct arena *arena)
{
    return span_of(arena_printf(arena, "%.*s/%d/%lld/%lld", SPAN_ARG(record->topic),
                                (int)record->partition, (long long)record->offset,
                                (long long)record->timestamp_ms));
}

struct span message_position_id(const struct raw_record *record, struct arena *arena)
{
    struct span position = position_of(record, arena);
    return position.n <= 128 ? position : digest_span(position, arena);
}

static void make_request_key(const struct raw_record *record, struct arena *arena,
                             struct message *m)
{
    struct span own = IN_SIGNALS & (1u << m->type) ? m->signal_id : m->request_id;
    m->source = position_of(record, arena);
    m->own_key = own.p != NULL;
    const char *key = m->own_key ? arena_printf(arena, "r:%.*s", SPAN_ARG(own))
                                 : arena_printf(arena, "kafka:%.*s/%.*s", SPAN_ARG(record->cluster),
                                                SPAN_ARG(m->source));
    m->request_key = span_of(key);
}

static bool is_unset(const struct json_value *root, const char *name)
{
    return message_field_unset(message_field(span_of(name)), json_get(root, name));
}

/* Fills the identity of a refused record as far as it can be read; false: not enough to record it.
 */
static bool salvage(const struct json_value *root, const struct raw_record *record,
                    const struct message_limits *limits, struct arena *arena, struct message *m)
{
    static const char *const names[] = {"task_id", "tenant_id", "request_id", "signal_id"};
    struct message found = {.type = m->type};
    struct reject ignored;
    for (size_t i = 0; i < COUNT_OF(names); i++)
        (void)!message_read_field(message_field(span_of(names[i])), json_get(root, names[i]), arena,
                                  &found, &ignored);
    if (limits->tenant.p != NULL)
        found.tenant_id = arena_dup(
            arena,
            limits->tenant); /* an event of somebody else's tenant must not come from this topic */
    else if (is_unset(root, "tenant_id"))
        found.tenant_id = SPAN_LIT("default");
    make_request_key(record, arena, &found);
    found.digest = digest_span(record->value, arena);
    *m = found;
    return m->task_id.p != NULL && m->tenant_id.p != NULL;
}

/* ---- decode ---- */

static bool check_object(const struct envelope *e, struct arena *arena, struct reject *ret_reject)
{
    return json_is(e->value, JSON_OBJECT) ||
           message_refuse(ret_reject, arena, REJECT_WRONG_TYPE, SPAN_LIT(""),
                          "%s must be an object, not %s",
                          e->cloud_event != NULL ? "a CloudEvent's data" : "a record",
                          json_kind_name(json_kind(e->value)));
}

static const char *source_advice(const struct json_value *root)
{
    return json_get(root, "handler") || json_get(root, "task_id") || json_get(root, "run_id")
               ? ""
               : "; to run a handler for business events, map their topic with [source.NAME]";
}

static bool read_type(const struct json_value *root, struct arena *arena, enum message_type *ret,
                      struct reject *ret_reject)
{
    const struct json_value *v = json_get(root, "type");
    struct span word = json_text(v);
    if (is_unset(root, "type") || span_eq_text(word, "call"))
        return true; /* a submission */
    if (word.p == NULL)
        return message_refuse(ret_reject, arena, REJECT_WRONG_TYPE, SPAN_LIT("/type"),
                              "\"type\" must be a string, not %s", json_kind_name(json_kind(v)));
    for (size_t i = 0; type_words[i] != NULL; i++) {
        if (span_eq_text(word, type_words[i])) {
            *ret = (enum message_type)i;
            return true;
        }
    }
    const char *near = nearest_word(word, type_words);
    return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/type"),
                          "\"type\" must be submit, call, cancel, retry, signal or signal_or_start%s%s%s",
                          near ? "; did you mean \"" : "", near ? near : "",
                          near ? "\"?" : source_advice(root));
}

/* Without one of these, a retry would do something else than its sender meant. */
static bool is_operator_option(struct span name)
{
    return span_eq_text(name, "from") || span_eq_text(name, "reuse") ||
           span_eq_text(name, "leave") || span_eq_text(name, "undo");
}

static bool refuse_field(const struct json_value *root, struct span name, enum message_type type,
                         struct arena *arena, struct reject *ret_reject)
{
    const char *advice = source_advice(root);
    if (type == MESSAGE_RETRY && is_operator_option(name)) {
        advice = "; use holdfast retry or the API for this option";
    } else if (type == MESSAGE_SUBMIT && (span_eq_text(name, "tool") || span_eq_text(name, "request"))) {
        advice = "; to call a tool, add \"type\": \"call\"";
    } else if (*advice == '\0' && message_field(name) == NULL) {
        const char *near = message_nearest_field(name, type);
        advice = near != NULL ? arena_printf(arena, "; did you mean \"%s\"?", near)
                              : "; remove it or set ingest.ignore_unknown_fields";
    }
    return message_refuse(ret_reject, arena, REJECT_UNKNOWN_FIELD,
                          json_pointer_append(SPAN_LIT(""), name, arena),
                          "a %s has no field \"%s\"%s",
                          type == MESSAGE_SUBMIT ? "submission" : message_type_word(type),
                          message_shown(name, arena), advice);
}

static bool read_fields(const struct json_value *root, const struct message_limits *limits,
                        struct arena *arena, struct message *m, struct reject *ret_reject)
{
    struct json_iter it = json_iter(root);
    while (json_next(&it)) {
        const struct field *field = message_field(it.key);
        bool applies = field != NULL && (field->in & (1u << m->type));
        bool is_payload = applies && field->kind == FIELD_JSON; /* where "" and null are values */
        if (field != NULL && !is_payload && message_field_unset(field, it.value))
            continue;
        if (!applies && !limits->ignore_unknown_fields)
            return refuse_field(root, it.key, m->type, arena, ret_reject);
        if (applies && !message_read_field(field, it.value, arena, m, ret_reject))
            return false;
    }
    for (size_t i = 0; i < message_field_count; i++) {
        const struct field *field = &message_fields[i];
        if (field->required & (1u << m->type) && is_unset(root, field->name))
            return message_refuse(ret_reject, arena, REJECT_MISSING_FIELD,
                                  json_pointer_append(SPAN_LIT(""), span_of(field->name), arena),
                                  "the field \"%s\" is missing or empty%s", field->name,
                                  source_advice(root));
    }
    return true;
}

static bool check_dedup(const struct message *m, struct arena *arena, struct reject *ret_reject)
{
    if (span_is_null(m->dedup) || span_eq_text(m->dedup, "none"))
        return true;
    if (!span_eq_text(m->dedup, "task_id"))
        return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/dedup"),
                              "\"dedup\" must be \"task_id\" or \"none\"");
    if (m->on_active == ON_ACTIVE_JOIN)
        return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/dedup"),
                              "\"dedup\": \"task_id\" never starts a second run; use "
                              "\"request_id\" with \"join\"");
    if (m->on_active == ON_ACTIVE_CANCEL)
        return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/dedup"),
                              "\"dedup\": \"task_id\" never replaces a run; use \"request_id\" "
                              "with \"cancel_previous\"");
    return true;
}

static bool check_signal_names(const struct message *m, struct arena *arena,
                               struct reject *ret_reject)
{
    const struct json_value *reused = NULL, *left = NULL;
    struct json_error error;
    if (m->reuse_signals.p == NULL)
        return true;
    if (m->fresh)
        return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/reuse_signals"),
                              "\"reuse_signals\" and \"fresh\" cannot be combined");
    if (m->leave_signals.p == NULL || !json_parse(m->reuse_signals, NULL, arena, &reused, &error) ||
        !json_parse(m->leave_signals, NULL, arena, &left, &error))
        return true;
    for (struct json_iter a = json_iter(reused); json_next(&a);)
        for (struct json_iter b = json_iter(left); json_next(&b);)
            if (span_eq(json_text(a.value), json_text(b.value)))
                return message_refuse(
                    ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/leave_signals"),
                    "\"%.*s\" is in both \"reuse_signals\" and \"leave_signals\"",
                    SPAN_ARG(json_text(a.value)));
    return true;
}

static bool check_together(const struct message_limits *limits, struct arena *arena,
                           struct message *m, struct reject *ret_reject)
{
    if (m->task_id.p == NULL && !m->has_run)
        return message_refuse(ret_reject, arena, REJECT_MISSING_FIELD, SPAN_LIT("/task_id"),
                              "a %s record needs \"task_id\" or \"run_id\"",
                              message_type_word(m->type));
    if (m->concurrency_limit != 0 && m->concurrency_key.p == NULL)
        return message_refuse(ret_reject, arena, REJECT_MISSING_FIELD, SPAN_LIT("/concurrency_key"),
                              "\"concurrency_limit\" needs \"concurrency_key\"");
    if (m->fresh && m->resume)
        return message_refuse(ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/resume"),
                              "\"resume\" and \"fresh\" cannot be combined");
    if (!check_signal_names(m, arena, ret_reject))
        return false;
    if (m->has_deadline && m->has_not_before && m->deadline_us <= m->not_before_us)
        return message_refuse(
            ret_reject, arena, REJECT_OUT_OF_RANGE, SPAN_LIT("/deadline"),
            "\"deadline\" is not after \"not_before\": the run could never start");
    if (limits->tenant.p != NULL && m->tenant_id.p != NULL &&
        !span_eq(limits->tenant, m->tenant_id))
        return message_refuse(ret_reject, arena, REJECT_TENANT, SPAN_LIT("/tenant_id"),
                              "this topic belongs to tenant \"%.*s\"; the record says \"%.*s\"",
                              SPAN_ARG(limits->tenant), SPAN_ARG(m->tenant_id));
    if (m->tenant_id.p == NULL)
        m->tenant_id =
            limits->tenant.p != NULL ? arena_dup(arena, limits->tenant) : SPAN_LIT("default");
    return true;
}

void message_complete(const struct raw_record *record, const struct json_value *cloud_event,
                      struct arena *arena, struct message *m)
{
    if (IN_STARTS & (1u << m->type) && m->input.p == NULL) {
        m->input = SPAN_LIT("{}");
        struct json_builder *b = json_builder_new(arena);
        m->input_value = json_seal(b, json_new_object(b));
    }
    if (IN_STARTS & (1u << m->type) && m->labels.p == NULL)
        m->labels = SPAN_LIT("{}");
    if (IN_STARTS & (1u << m->type))
        m->input_digest = input_digest(m->input_value, arena);
    make_request_key(record, arena, m);
    read_trace(record, cloud_event, arena, m);
    if (!(IN_STARTS & (1u << m->type)) && m->type != MESSAGE_EVENT)
        m->record = message_record(m, arena);
    struct span content = canon_by_value(message_canonical(m, true, arena), arena);
    struct span rounded = canon_rounded(content, arena);
    m->digest = digest_span(content, arena);
    m->legacy_digest = span_is_null(rounded) ? SPAN_NULL : digest_span(rounded, arena);
    if (IN_SIGNALS & (1u << m->type) && !m->own_key)
        m->signal_id = message_position_id(record, arena);
}

struct span message_record(const struct message *m, struct arena *arena)
{
    return m->record.p != NULL ? m->record : message_canonical(m, false, arena);
}

/* Release 0.1.0 took Go's zero time literally, so it is part of the digests stored then. */
static void digest_zero_times(const struct json_value *root, struct arena *arena, struct message *m)
{
    struct message old = *m;
    old.has_not_before |= rfc3339_parse(json_text(json_get(root, "not_before")), &old.not_before_us);
    old.has_deadline |= rfc3339_parse(json_text(json_get(root, "deadline")), &old.deadline_us);
    if (old.has_not_before == m->has_not_before && old.has_deadline == m->has_deadline)
        return;
    struct span content = message_canonical(&old, true, arena);
    struct span rounded = canon_rounded(content, arena);
    m->legacy_digest = digest_canonical(span_is_null(rounded) ? content : rounded, arena);
}

static bool decode(const struct raw_record *record, const struct message_limits *limits,
                   struct arena *arena, struct envelope *e, struct message *m,
                   struct reject *ret_reject)
{
    size_t max_bytes = limits->max_bytes > 0 ? limits->max_bytes : MESSAGE_MAX_BYTES;
    if (!envelope_open(record, max_bytes, arena, e, ret_reject) ||
        !check_object(e, arena, ret_reject) || !upload_unwrap(&e->value, arena, m, ret_reject) ||
        !read_type(e->value, arena, &m->type, ret_reject) ||
        !call_to_submission(&e->value, arena, ret_reject) ||
        !read_fields(e->value, limits, arena, m, ret_reject) ||
        !upload_check_sizes(m, arena, ret_reject) ||
        !check_dedup(m, arena, ret_reject) || !check_together(limits, arena, m, ret_reject))
        return false;
    message_complete(record, e->cloud_event, arena, m);
    digest_zero_times(e->value, arena, m);
    kafka_record_restore(record, arena, m);
    return true;
}

bool message_decode(const struct raw_record *record, const struct message_limits *limits,
                    struct arena *arena, struct message *ret, struct reject *ret_reject)
{
    static const struct message_limits none = {0};
    struct envelope envelope;
    if (limits == NULL)
        limits = &none;
    *ret = (struct message){.type = MESSAGE_SUBMIT};
    *ret_reject = (struct reject){0};
    if (decode(record, limits, arena, &envelope, ret, ret_reject))
        return true;
    enum message_type type = MESSAGE_SUBMIT;
    bool known = read_type(envelope.value, arena, &type, &(struct reject){0});
    ret_reject->record_type = known ? message_type_word(type) : "unknown";
    bool ambiguous = ret_reject->reason == REJECT_DUPLICATE_KEY &&
                     (span_eq_text(ret_reject->place, "/task_id") ||
                      span_eq_text(ret_reject->place, "/tenant_id"));
    ret_reject->has_task = salvage(envelope.value, record, limits, arena, ret) && !ambiguous;
    return false;
}

bool message_identify(const struct raw_record *record, const struct message_limits *limits,
                      struct arena *arena, struct message *m, struct reject *reject)
{
    enum { MAX_READ_BYTES = 16 * 1024 * 1024 };
    struct envelope envelope;
    struct reject problem = {0};
    if (!envelope_open(record, MAX_READ_BYTES, arena, &envelope, &problem) &&
        problem.reason == REJECT_DUPLICATE_KEY && span_eq_text(problem.place, "/tenant_id"))
        envelope.value = NULL;
    bool is_object = json_is(envelope.value, JSON_OBJECT);
    enum message_type type = MESSAGE_SUBMIT;
    bool known = is_object && read_type(envelope.value, arena, &type, &(struct reject){0});
    if ((!is_object && limits->tenant.p == NULL) || !message_is_answered(type))
        return false;
    *m = (struct message){.type = MESSAGE_SUBMIT};
    (void)salvage(envelope.value, record, limits, arena, m);
    if (m->task_id.p == NULL || span_eq_text(problem.place, "/task_id"))
        m->task_id = message_position_id(record, arena);
    /* The producer may send a corrected record under the same request_id. */
    m->request_id = SPAN_NULL;
    make_request_key(record, arena, m);
    reject->record_type = known ? message_type_word(type) : "unknown";
    return m->tenant_id.p != NULL;
}

bool message_is_answered(enum message_type type)
{
    return type == MESSAGE_SUBMIT || type == MESSAGE_RETRY || type == MESSAGE_SIGNAL_OR_START;
}

bool message_dedups_by_default(const struct message *m)
{
    return m->type == MESSAGE_SUBMIT && span_is_null(m->dedup) && !m->own_key && !m->has_on_active;
}

bool message_needs_new_task(const struct message *m)
{
    return m->type == MESSAGE_SUBMIT && span_is_null(m->dedup) &&
           m->on_active == ON_ACTIVE_REJECT && (m->own_key || m->has_on_active);
}
