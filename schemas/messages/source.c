#include "schemas/messages/source.h"

#include "schemas/codec/canon.h"
#include "schemas/messages/call.h"
#include "schemas/messages/envelope_int.h"
#include "schemas/messages/kafka_record.h"
#include "schemas/messages/message_int.h"
#include "schemas/messages/selector.h"
#include "schemas/messages/source_fields_int.h"

struct event {
    const struct raw_record *record;
    struct envelope envelope;
    struct logical_types types;
    const struct json_value *metadata;   /* NULL if it exceeds its limits */
    const struct json_value *selectable; /* the value; IDs keep unconverted decimals as written */
    bool readable, tombstone;
    struct arena *arena;
    struct reject *reject;
};

static struct span select_text(const struct event *e, const char *selector)
{
    return selector_text(selector, e->selectable, e->metadata, e->arena);
}

/* A key that is no JSON scalar is taken as it was written, because stored task IDs contain it. */
static struct span select_identity(const struct event *e, const char *selector)
{
    if (strcmp(selector, "key") != 0 || !json_is(json_get(e->metadata, "key"), JSON_OBJECT))
        return select_text(e, selector);
    return span_is_null(e->record->decoded_key) ? e->record->key : e->record->decoded_key;
}

bool source_considers(const struct config_topic_source *source, int64_t timestamp_ms,
                      bool tombstone)
{
    return (timestamp_ms < 0 || timestamp_ms >= source->start_ms) &&
           source->tombstones != (tombstone ? TOMBSTONES_SKIP : TOMBSTONES_ONLY);
}

static bool selects(const struct config_topic_source *source, const struct event *e)
{
    if (!source_considers(source, e->record->timestamp_ms, e->tombstone))
        return false;
    if (source->filter[0] == '\0' || (e->tombstone && config_selector_needs_value(source->filter)))
        return true;
    struct span found = select_identity(e, source->filter);
    /* An unreadable event might have matched, so it must become a dead letter. */
    bool unknown = span_is_null(found) ||
                   (e->record->undecodable != NULL && strcmp(source->filter, "type") == 0 &&
                    span_is_null(e->record->avro_type));
    return unknown ? !e->readable : config_filter_matches(source, found);
}

static const char *key_advice(const struct event *e, const char *selector)
{
    size_t size = strncmp(selector, "key", 3) == 0 && span_is_null(e->record->decoded_key)
                      ? e->record->key.n
                      : 0;
    return size == 8   ? "; for a key from Java's LongSerializer, use key:long"
           : size == 4 ? "; for a key from Java's IntegerSerializer, use key:int"
                       : "";
}

static bool select_id(const struct event *e, const char *option, const char *selector,
                      const char *prefix, struct span *ret)
{
    struct span id = select_identity(e, selector);
    if (id.n == 0)
        return message_refuse(e->reject, e->arena, REJECT_MISSING_FIELD, span_of(selector),
                              "%s = %s finds no string or number in the event%s", option, selector,
                              key_advice(e, selector));
    const char *problem = identifier_problem(id, MESSAGE_MAX_TASK - strlen(prefix), true, e->arena);
    if (problem != NULL)
        return message_refuse(e->reject, e->arena, REJECT_BAD_IDENTIFIER, span_of(selector),
                              "the value of %s = %s %s", option, selector, problem);
    *ret = span_of(arena_printf(e->arena, "%s%.*s", prefix, SPAN_ARG(id)));
    return true;
}

/* Sets the task ID, or for an event or completion its name and key. */
static bool select_receiver(const struct config_topic_source *source, const struct event *e,
                            struct message *m)
{
    if (source->action == ACTION_EVENT) {
        m->name = arena_dup(e->arena, span_of(source->event));
        return select_id(e, "event_key", source->event_key, "", &m->task_id);
    }
    if (source->action == ACTION_COMPLETE) {
        bool by_key = source->operation_key[0] != '\0';
        m->name =
            span_of(arena_printf(e->arena, "%s/%s", source->tool, by_key ? "key" : "remote_id"));
        m->verdict = span_of(source->outcome == COMPLETES_FAILED ? "failed_final" : "succeeded");
        return select_id(e, by_key ? "operation_key" : "remote_id",
                         by_key ? source->operation_key : source->remote_id, "", &m->task_id);
    }
    if (source->signal[0] != '\0')
        m->name = arena_dup(e->arena, span_of(source->signal));
    return select_id(e, "task_id", source->task_id, source->task_id_prefix, &m->task_id);
}

static bool read_value(const struct event *e, const char *field, struct message *m)
{
    return json_kind(e->envelope.value) == JSON_NULL ||
           message_read_field(message_field(span_of(field)), e->envelope.value, e->arena, m,
                              e->reject);
}

static bool read_input(const struct config_topic_source *source, const struct event *e,
                       struct message *m)
{
    if (source->tool[0] == '\0')
        return read_value(e, "input", m);
    if (!call_check_depth(e->envelope.value, e->arena, e->reject))
        return false;
    m->input_value = call_input(span_of(source->tool), e->envelope.value, e->arena);
    m->input = canon_write(m->input_value, e->arena);
    return true;
}

static struct selection selection_of(const struct event *e)
{
    return (struct selection){e->selectable, e->metadata, e->arena, e->reject};
}

static bool make_message(const struct config_topic_source *source, const struct event *e,
                         struct message *m)
{
    static const enum message_type types[] = {[ACTION_START] = MESSAGE_SUBMIT,
                                              [ACTION_SIGNAL] = MESSAGE_SIGNAL,
                                              [ACTION_SIGNAL_OR_START] = MESSAGE_SIGNAL_OR_START,
                                              [ACTION_CANCEL] = MESSAGE_CANCEL,
                                              [ACTION_EVENT] = MESSAGE_EVENT,
                                              [ACTION_COMPLETE] = MESSAGE_EVENT};
    *m = (struct message){.type = types[source->action],
                          .handler = arena_dup(e->arena, span_of(source->handler)),
                          .by = span_of(arena_printf(e->arena, "source.%s", source->name)),
                          .max_attempts = (int32_t)source->max_attempts,
                          .keep_ms = source->keep_ms};
    bool starts = IN_STARTS & (1U << m->type);
    bool signals = IN_SIGNALS & (1U << m->type);
    const struct selection from = selection_of(e);
    if ((starts && !read_input(source, e, m)) || (signals && !read_value(e, "payload", m)) ||
        !select_receiver(source, e, m) || !source_select_tenant(source, &from, m))
        return false;
    if (m->type == MESSAGE_CANCEL)
        m->reason = span_of(arena_printf(e->arena, "an event on topic %s", source->topic));
    if (source->dedup_key[0] != '\0' &&
        !select_id(e, "dedup_key", source->dedup_key, arena_printf(e->arena, "%s:", source->name),
                   signals ? &m->signal_id : &m->request_id))
        return false;
    if (source->dedup_key[0] == '\0' && m->type == MESSAGE_SUBMIT)
        m->dedup = SPAN_LIT("task_id");
    message_complete(e->record, e->envelope.cloud_event, e->arena, m);
    m->kafka_record_value = e->metadata;
    if (source->action != ACTION_CANCEL && source->action != ACTION_COMPLETE)
        m->kafka_record = json_write(e->metadata, e->arena);
    return true;
}

/* A CloudEvent without data is still an event, not a tombstone. */
static struct event open_event(const struct raw_record *record, enum config_connect_types convert,
                               struct arena *arena, struct reject *reject)
{
    struct event e = {.record = record, .arena = arena, .reject = reject};
    if (record->avro_found != NULL)
        e.types = *record->avro_found;
    e.types.convert = convert;
    bool empty = record->value.n == 0;
    e.readable = (empty && record->undecodable == NULL) ||
                 envelope_open_event(record, &e.types, arena, &e.envelope, reject);
    e.tombstone = empty ? span_is_null(record_header(record, "ce_specversion"))
                        : e.envelope.cloud_event == NULL && json_is(e.envelope.value, JSON_NULL);
    e.selectable = e.envelope.value;
    struct envelope written;
    if (e.readable && e.types.changed && convert == CONNECT_WARN &&
        envelope_open_event(record, NULL, arena, &written, reject))
        e.selectable = written.value;
    if (kafka_record_fits(record))
        e.metadata =
            kafka_record_describe(record, e.envelope.cloud_event, e.tombstone, e.types, arena);
    else
        e.readable = message_refuse(reject, arena, REJECT_TOO_LARGE, SPAN_LIT(""),
                                    "the key and headers exceed %d bytes or %d headers",
                                    KAFKA_RECORD_MAX_BYTES, KAFKA_RECORD_MAX_HEADERS);
    return e;
}

/* A record that is delivered again must have its first digest, also on a pod that converts other
 * Kafka Connect types. */
static void digest_unconverted(const struct config_topic_source *source, const struct event *e,
                               struct message *m)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct reject ignored;
    struct message plain;
    const struct event unconverted = open_event(e->record, CONNECT_NONE, scratch, &ignored);
    if (!unconverted.readable || !make_message(source, &unconverted, &plain))
        return;
    m->digest = arena_dup(e->arena, plain.digest);
    m->legacy_digest = arena_dup(e->arena, plain.legacy_digest);
    m->input_digest = arena_dup(e->arena, plain.input_digest);
}

static struct source_request *make_request(const struct config_topic_source *source, struct event e)
{
    struct source_request *r = arena_alloc(e.arena, sizeof(*r));
    r->source = arena_dup_text(e.arena, span_of(source->name));
    r->fan_out = source->fan_out;
    r->reject = *e.reject;
    e.reject = &r->reject;
    /* The options are not in the digest, so that a record which is delivered again after they have
     * changed is a duplicate and not a conflict. */
    const struct selection from = selection_of(&e);
    r->accepted = e.readable && make_message(source, &e, &r->message) &&
                  source_select_options(source, &from, &r->message);
    if (!r->accepted)
        r->reject.detail =
            span_of(arena_printf(e.arena, "source.%s: %s", source->name, r->reject.detail.p));
    else if (e.types.changed)
        digest_unconverted(source, &e, &r->message);
    r->needs_connect_types = source->connect_types == CONNECT_ASK && e.readable &&
                             json_bool(json_get(e.metadata, "unconverted"));
    r->needs_order = r->accepted && source->ordered && source->action == ACTION_START;
    if (source->first_only)
        r->message.input_digest = SPAN_NULL;
    /* Each dedup_key runs the task ID again. Stored digests lack this field. */
    if (r->accepted && message_needs_new_task(&r->message))
        r->message.dedup = SPAN_LIT("none");
    if (r->accepted && r->fan_out && !r->message.own_key)
        r->message.request_key =
            span_of(arena_printf(e.arena, "%s#%s", r->message.request_key.p, r->source));
    return r;
}

/* A task receives each signal ID once, and a keyed event can reach any task. */
static bool signals_collide(const struct message *a, const struct message *b)
{
    return a->signal_id.n > 0 && span_eq(a->signal_id, b->signal_id) &&
           span_eq(a->tenant_id, b->tenant_id) &&
           (a->type == MESSAGE_EVENT || b->type == MESSAGE_EVENT ||
            span_eq(a->task_id, b->task_id));
}

/* Task and signal IDs change only where they must, so that they deduplicate a record that is
 * delivered again after fan_out was switched or a source was renamed. */
static void append(struct source_requests *requests, struct source_request *r, struct arena *arena)
{
    struct source_request **link = &requests->first;
    for (; *link != NULL; link = &(*link)->next)
        if (r->accepted && (*link)->accepted && span_eq(r->message.digest, (*link)->message.digest))
            return;
    for (struct source_request *other = requests->first; other != NULL; other = other->next)
        if (r->accepted && other->accepted && signals_collide(&r->message, &other->message)) {
            struct source_request *renamed = r->fan_out ? r : other;
            const char *id = arena_printf(arena, "%s#%s", r->message.signal_id.p, renamed->source);
            renamed->message.signal_id =
                strlen(id) <= MESSAGE_MAX_REQUEST ? span_of(id) : digest_span(span_of(id), arena);
        }
    *link = r;
    requests->n++;
}

const struct source_request *source_request_of(const struct source_requests *requests,
                                               const char *name)
{
    const struct source_request *r = requests->first;
    while (r != NULL && strcmp(r->source, name) != 0)
        r = r->next;
    return r;
}

void source_decode(const struct config *cfg, const struct raw_record *record, struct arena *arena,
                   struct source_requests *requests)
{
    const struct config_topic_source *source = config_first_source(cfg, record->topic);
    if (source == NULL)
        return;
    struct reject reject = {0};
    const struct event e = open_event(record, source->connect_types, arena, &reject);
    requests->tombstone = e.tombstone;
    for (; source < cfg->sources + cfg->n_sources; source++) {
        if (!span_eq_text(record->topic, source->topic) || (requests->taken && !source->fan_out) ||
            !selects(source, &e))
            continue;
        requests->taken = requests->taken || !source->fan_out;
        if (source_request_of(requests, source->name) == NULL)
            append(requests, make_request(source, e), arena);
    }
}
