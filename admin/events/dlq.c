// Lists the dead letters.
#include "admin/events/letters_int.h"

#include <stdio.h>

#include "base/clock.h"
#include "schemas/messages/dead_letter.h"

struct letters {
    struct json_builder *b;
    struct json_node **lines; // a ring of the last `limit` lines
    size_t limit, n;
};

static struct json_node *line_json(const struct raw_record *record,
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

static void keep(void *opaque, const struct stored_letter *letter)
{
    struct letters *letters = opaque;
    struct json_node *line = line_json(&letter->record, &letter->facts, letters->b);
    json_put_integer(letters->b, line, "rejected_replays", letter->rejected_replays);
    letters->lines[letters->n++ % letters->limit] = line;
}

struct admin_reply admin_dlq_list(struct admin *a, const struct json_value *filter, size_t limit)
{
    struct letters letters = {.b = json_builder_new(a->arena), .limit = limit};
    letters.lines = arena_array(a->arena, limit, sizeof(struct json_node *));
    if (!admin_resolve_times(a, &filter) || !letters_list(a, filter, keep, &letters))
        return a->failure;
    for (size_t i = letters.n < limit ? 0 : letters.n - limit; i < letters.n; i++)
        admin_emit(a, letters.b, letters.lines[i % limit], SPAN_NULL);
    return admin_total(a, letters.n);
}
