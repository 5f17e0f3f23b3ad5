// Lists the dead letters.
#include "admin/query_int.h"

#include <stdio.h>

#include "base/clock.h"
#include "schemas/messages/dead_letter.h"

enum { SCAN_MS = 30000 };

struct letters {
    const struct json_value *filter;
    struct arena *arena;
    struct json_builder *b;
    struct json_node **lines; // a ring of the last `limit` lines
    size_t limit, n;
};

static struct json_node *line_json(const struct broker_record *record,
                                   const struct dead_letter_facts *f, struct json_builder *b)
{
    struct json_node *o = json_new_object(b);
    char id[48], at[CLOCK_TEXT_SIZE];
    (void)snprintf(id, sizeof id, "%d:%lld", record->partition, (long long)record->offset);
    json_put_text(b, o, "id", span_of(id));
    json_put_integer(b, o, "partition", record->partition);
    json_put_integer(b, o, "offset", record->offset);
    json_put_text(b, o, "reason", f->reason);
    json_put_text(b, o, "detail", f->detail);
    json_put_text(b, o, "original_topic", f->topic);
    json_put_integer(b, o, "original_partition", f->partition);
    json_put_integer(b, o, "original_offset", f->offset);
    json_put_integer(b, o, "original_timestamp_ms",
                     f->offset < 0 ? record->timestamp_ms : f->timestamp_ms);
    json_put_integer(b, o, "tried", f->tried);
    json_put_integer(b, o, "bytes", (int64_t)record->value.n);
    json_put_bool(b, o, "omitted", f->omitted);
    json_put_text(b, o, "at", span_of(clock_format(record->timestamp_ms * CLOCK_MS, at)));
    return o;
}

static bool keep(void *opaque, const struct broker_record *record)
{
    struct letters *letters = opaque;
    if (!admin_letter_matches(letters->filter, record))
        return true;
    struct raw_header *headers =
        arena_array(letters->arena, record->header_count + 1, sizeof *headers);
    for (size_t i = 0; i < record->header_count; i++)
        headers[i] = (struct raw_header){record->headers[i].name, record->headers[i].value};
    struct dead_letter_facts facts;
    if (!dead_letter_decode(headers, record->header_count, &facts))
        facts = (struct dead_letter_facts){.reason = SPAN_LIT("?"),
                                           .detail = SPAN_LIT("not written by holdfast")};
    letters->lines[letters->n++ % letters->limit] = line_json(record, &facts, letters->b);
    return true;
}

struct admin_reply admin_dlq_list(struct admin *a, const struct json_value *filter, size_t limit)
{
    if (!admin_resolve_times(a, &filter) || admin_broker(a) == NULL)
        return a->failure;
    struct letters letters = {
        .filter = filter, .arena = a->arena, .b = json_builder_new(a->arena), .limit = limit};
    letters.lines = arena_array(a->arena, limit, sizeof(struct json_node *));
    const char *topic = arena_printf(a->arena, "%sdead-letters", a->cfg->topics.prefix);
    struct broker_error error;
    if (broker_read_since(a->broker, topic, 0, SCAN_MS, keep, &letters, &error) != BROKER_OK)
        return admin_fail(a, OUTCOME_KAFKA_ERROR, "holdfast topics check", "Kafka: %s", error.text);
    for (size_t i = letters.n < limit ? 0 : letters.n - limit; i < letters.n; i++)
        admin_emit(a, letters.b, letters.lines[i % limit], SPAN_NULL);
    return admin_total(a, letters.n);
}
