// outbox/relay/relay_message.c: what is published: a row as a message of the result topic, and the
// identity of a batch.
#include "outbox/relay/relay_int.h"

#include <stdlib.h>

#include "base/log.h"
#include "base/memory.h"
#include "schemas/messages/dead_letter.h"
#include "schemas/messages/event_details.h"
#include "schemas/messages/publication.h"
#include "schemas/messages/result.h"

enum { VALUE_BYTES_MAX = RESULT_MAX_BYTES, CORRUPT_TRIES = 3 };
enum { OMIT_BODY = 1, OMIT_LETTER_VALUE, OMIT_LETTER_HEADERS };

// On the identity of a batch with dead letters, which a scan of the route's topic cannot find.
#define LETTERS_HEADER "holdfast-dead-letters"

static int omissions(const struct shard *s, int64_t seq)
{
    int n = 0;
    for (size_t i = 0; i < s->omitted_n; i++) {
        n += s->omitted[i] == seq;
    }
    return n;
}

static bool omit_up_to(struct shard *s, int64_t seq, int most)
{
    if (omissions(s, seq) >= most) {
        return false;
    }
    s->omitted = memory_resize(s->omitted, s->omitted_n + 1, sizeof *s->omitted);
    s->omitted[s->omitted_n++] = seq;
    return true;
}

bool shard_omits(const struct shard *s, int64_t seq)
{
    return omissions(s, seq) > 0;
}

void shard_omit(struct shard *s, int64_t seq)
{
    (void)omit_up_to(s, seq, OMIT_BODY);
}

bool shard_omit_more(const struct relay_lane *lane, struct shard *s, int64_t seq)
{
    return omit_up_to(s, seq, lane->routes ? OMIT_LETTER_HEADERS : OMIT_BODY);
}

bool shard_refusal_lasts(struct shard *s, int64_t seq, enum broker_cause cause)
{
    if (cause != BROKER_CAUSE_CORRUPT) {
        return true;
    }
    s->corrupt_n = s->corrupt_seq == seq ? s->corrupt_n + 1 : 1;
    s->corrupt_seq = seq;
    return s->corrupt_n >= CORRUPT_TRIES;
}

void shard_forget_omitted(struct shard *s)
{
    free(s->omitted);
    s->omitted = NULL;
    s->omitted_n = 0;
    s->corrupt_n = 0;
}

static const struct broker_header *headers_of(const struct raw_header *raw, size_t n,
                                              struct arena *arena)
{
    struct broker_header *headers = arena_array(arena, n + 1, sizeof *headers);
    for (size_t i = 0; i < n; i++) {
        headers[i] = (struct broker_header){.name = raw[i].name, .value = raw[i].value};
    }
    return headers;
}

// A message cannot go without its value, as an event can. It becomes a dead letter in the same
// transaction, so that the messages behind it are not blocked.
static struct broker_message dead_letter_of(struct relay_lane *lane, const struct shard *s,
                                            const struct ledger_event *row,
                                            const struct publication *p, const char *why)
{
    int omitted = omissions(s, row->seq);
    bool bare = omitted >= OMIT_LETTER_HEADERS;
    const struct raw_record record = {.topic = span_of(s->to->topic),
                                      .offset = row->seq,
                                      .timestamp_ms = row->at.us / 1000,
                                      .key = bare ? SPAN_NULL : p->key,
                                      .value = p->value,
                                      .headers = p->headers,
                                      .n_headers = bare ? 0 : p->n_headers};
    const char *detail = arena_printf(lane->arena, "task %.*s of tenant %.*s: %s",
                                      SPAN_ARG(row->task_id), SPAN_ARG(row->tenant_id), why);
    log_event(LOG_ERROR, "relay.not_published", LOG_TEXT("topic", s->to->topic),
              LOG_TEXT("detail", detail));
    struct dead_letter letter;
    dead_letter_encode(&record, DEAD_NOT_PUBLISHED, span_of(detail), 1,
                       omitted >= OMIT_LETTER_VALUE ? 1 : VALUE_BYTES_MAX, lane->arena, &letter);
    return (struct broker_message){
        .topic = lane->relay->outbox->dead_letters_topic,
        .partition = BROKER_BY_KEY,
        .key = letter.key,
        .value = letter.value,
        .headers = headers_of(letter.headers, letter.n_headers, lane->arena),
        .header_count = letter.n_headers,
    };
}

// The database's time, by which a recovery can search; 0 stands for the current time.
static int64_t route_time_ms(const struct shard *s, const struct ledger_event *row)
{
    return s->restamps ? 0 : row->at.us / 1000;
}

// A trace context that the task set itself is kept.
static void add_trace_context(struct publication *p, const struct ledger_event *row)
{
    for (size_t i = 0; i < p->n_headers; i++) {
        if (span_eq_text(p->headers[i].name, "traceparent")) {
            return;
        }
    }
    if (row->traceparent.n > 0) {
        p->headers[p->n_headers++] = (struct raw_header){SPAN_LIT("traceparent"), row->traceparent};
    }
    if (row->traceparent.n > 0 && row->tracestate.n > 0) {
        p->headers[p->n_headers++] = (struct raw_header){SPAN_LIT("tracestate"), row->tracestate};
    }
}

static struct broker_message publication_of(struct relay_lane *lane, const struct shard *s,
                                            const struct ledger_event *row)
{
    struct publication p;
    if (!publication_decode(row->body.text, lane->arena, &p)) {
        p = (struct publication){.value = row->body.text};
        return dead_letter_of(lane, s, row, &p, "the stored message cannot be read");
    }
    add_trace_context(&p, row);
    char *id = arena_alloc(lane->arena, UUID_TEXT_SIZE);
    p.headers[p.n_headers++] = (struct raw_header){SPAN_LIT(PUBLICATION_ID_HEADER),
                                                   span_of(uuid_format(row->event_id, id))};
    if (shard_omits(s, row->seq)) {
        return dead_letter_of(lane, s, row, &p,
                              "Kafka refused the message; it may exceed the topic's "
                              "max.message.bytes, or lack the key that a compacted topic needs");
    }
    return (struct broker_message){
        .topic = s->to->topic,
        .partition = BROKER_BY_KEY,
        .key = p.key,
        .value = p.value,
        .headers = headers_of(p.headers, p.n_headers, lane->arena),
        .header_count = p.n_headers,
        .timestamp_ms = route_time_ms(s, row),
    };
}

// PostgreSQL writes a space after each comma and colon. Those must not cost an event its body.
static struct span fitting_body(struct span body, struct arena *arena)
{
    enum { FITS = VALUE_BYTES_MAX - 8192 }; // leaves room for the envelope
    const struct json_value *value;
    struct json_error error;
    if (body.n <= FITS || body.n > 2 * (size_t)FITS || !json_parse(body, NULL, arena, &value, &error))
        return body;
    struct span compact = json_write(value, arena);
    return compact.n <= FITS ? compact : body;
}

struct broker_message relay_message_of(struct relay_lane *lane, const struct shard *s,
                                       const struct ledger_event *row)
{
    if (lane->routes && span_starts_with(row->type, SPAN_LIT(PUBLICATION_TYPE))) {
        return publication_of(lane, s, row);
    }
    const struct relay *relay = lane->relay;
    struct result_event event = {
        .event_id = row->event_id,
        .tenant_id = row->tenant_id,
        .task_id = row->task_id,
        .has_run = !row->run_id.is_null,
        .run_id = row->run_id.v,
        .type = row->type,
        .handler = row->handler,
        .submission = row->submission,
        .recovery = row->recovery,
        .epoch = row->epoch,
        .revision = row->revision,
        .timeline = row->timeline,
        .at_us = row->at.us,
        .body = fitting_body(row->body.text, lane->arena),
        .traceparent = row->traceparent,
        .tracestate = row->tracestate,
    };
    const struct result_options options = {
        .encoding = relay->outbox->config->results.encoding == ENCODING_MSGPACK ? RESULT_MSGPACK
                                                                                : RESULT_JSON,
        .source = span_of(relay->source),
        .max_bytes = VALUE_BYTES_MAX,
        .omit_body = shard_omits(s, row->seq),
    };
    event_add_details(relay->outbox->config, row->details.text, row->answer.text, options.omit_body,
                      lane->arena, &event);
    struct result result;
    result_encode(&event, &options, lane->arena, &result);
    return (struct broker_message){
        .topic = s->to->topic,
        .partition = BROKER_BY_KEY,
        .key = result.key,
        .value = result.value,
        .headers = headers_of(result.headers, result.n_headers, lane->arena),
        .header_count = result.n_headers,
        .timestamp_ms = lane->routes ? route_time_ms(s, row) : 0,
    };
}

struct broker_message relay_identity_of(struct relay_lane *lane, const struct relay_batch *b)
{
    const struct shard *s = b->shard;
    struct relay_pair *pairs = arena_array(lane->arena, s->published_n + b->n, sizeof *pairs);
    size_t n = 0;
    for (; n < s->published_n; n++) {
        pairs[n] = (struct relay_pair){s->published_seqs[n], s->published_ids[n]};
    }
    for (size_t i = 0; i < b->n; i++) {
        pairs[n++] = (struct relay_pair){.seq = b->rows[i].seq, .event_id = b->rows[i].event_id};
    }
    bool has_letters = false;
    for (size_t i = 0; i < n && lane->routes; i++) {
        has_letters |= shard_omits(s, pairs[i].seq);
    }
    const struct relay_identity identity = {
        .shard = b->shard->partition,
        .batch = b->shard->batch + 1,
        .system_identifier = b->rows[0].system_identifier,
        .timeline = b->rows[0].server_timeline,
        .lsn = b->rows[0].lsn,
        .pairs = pairs,
        .n_pairs = n,
    };
    const struct raw_header letters = {SPAN_LIT(LETTERS_HEADER), SPAN_LIT("true")};
    return (struct broker_message){
        .topic = b->shard->to->state_topic,
        .partition = b->shard->partition,
        .key = span_of(arena_printf(lane->arena, "%d", (int)b->shard->partition)),
        .value = relay_identity_encode(&identity, lane->arena),
        .headers = headers_of(&letters, 1, lane->arena),
        .header_count = has_letters,
    };
}

bool relay_identity_has_letters(const struct broker_record *identity)
{
    return identity->header_count > 0 && span_eq_text(identity->headers[0].name, LETTERS_HEADER);
}
