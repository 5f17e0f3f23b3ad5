// outbox/relay/relay_message.c: what is published: a row as a message of the result topic, and the
// identity of a batch.
#include "outbox/relay/relay_int.h"

#include <stdlib.h>

#include "base/memory.h"
#include "schemas/messages/result.h"

enum {
    VALUE_BYTES_MAX =
        960000, // of a published event; Kafka's own default ceiling is 1,000,000 with headers
};

bool shard_omits(const struct shard *s, int64_t seq)
{
    for (size_t i = 0; i < s->omitted_n; i++) {
        if (s->omitted[i] == seq) {
            return true;
        }
    }
    return false;
}

void shard_omit(struct shard *s, int64_t seq)
{
    if (!shard_omits(s, seq)) {
        s->omitted = memory_resize(s->omitted, s->omitted_n + 1, sizeof *s->omitted);
        s->omitted[s->omitted_n++] = seq;
    }
}

void shard_forget_omitted(struct shard *s)
{
    free(s->omitted);
    s->omitted = NULL;
    s->omitted_n = 0;
}

struct broker_message relay_message_of(struct relay_lane *lane, const struct shard *s,
                                       const struct ledger_event *row)
{
    const struct relay *relay = lane->relay;
    const struct result_event event = {
        .event_id = row->event_id,
        .tenant_id = row->tenant_id,
        .task_id = row->task_id,
        .has_run = !row->run_id.is_null,
        .run_id = row->run_id.v,
        .type = row->type,
        .epoch = row->epoch,
        .revision = row->revision,
        .timeline = row->timeline,
        .at_us = row->at.us,
        .body = row->body.text,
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
    struct result result;
    result_encode(&event, &options, lane->arena, &result);
    struct broker_header *headers = arena_array(lane->arena, result.n_headers + 1, sizeof *headers);
    for (size_t i = 0; i < result.n_headers; i++) {
        headers[i] = (struct broker_header){.name = result.headers[i].name,
                                            .value = result.headers[i].value};
    }
    return (struct broker_message){
        .topic = relay->results_topic,
        .partition = BROKER_BY_KEY,
        .key = result.key,
        .value = result.value,
        .headers = headers,
        .header_count = result.n_headers,
    };
}

struct broker_message relay_identity_of(struct relay_lane *lane, const struct relay_batch *b)
{
    struct relay_pair *pairs = arena_array(lane->arena, b->n, sizeof *pairs);
    for (size_t i = 0; i < b->n; i++) {
        pairs[i] = (struct relay_pair){.seq = b->rows[i].seq, .event_id = b->rows[i].event_id};
    }
    const struct relay_identity identity = {
        .shard = b->shard->number,
        .batch = b->shard->batch + 1,
        .system_identifier = b->rows[0].system_identifier,
        .timeline = b->rows[0].server_timeline,
        .lsn = b->rows[0].lsn,
        .pairs = pairs,
        .n_pairs = b->n,
    };
    return (struct broker_message){
        .topic = lane->relay->relay_topic,
        .partition = b->shard->number,
        .key = span_of(arena_printf(lane->arena, "%d", (int)b->shard->number)),
        .value = relay_identity_encode(&identity, lane->arena),
    };
}
