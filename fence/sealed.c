/* sealed: what a verb stores is sealed before it goes to the database, and opened when it comes
 * back. The database sees sealed values, everybody else plain ones. */
#include <string.h>

#include "fence/fence_int.h"

/* A value of a run. */
static struct span sealed_run(const struct seal *seal, struct span value, struct uuid run,
                              const char *what, struct arena *arena)
{
    return seal_leaves(seal, value)
               ? value
               : seal_value(seal, value, seal_run_place(run, what, arena), arena);
}

/* Rejections are stored in plaintext, and those for invalid JSON name the keys that lead to the
 * fault. Only the dead-letter record keeps that path. */
static struct span without_input_keys(struct span reject, struct arena *arena)
{
    const struct json_value *v;
    struct json_error error;
    if (span_is_null(reject) || !json_parse(reject, NULL, arena, &v, &error))
        return reject;
    struct span reason = json_text(json_get(v, "reason")), place = json_text(json_get(v, "place"));
    const char *deeper = place.n > 1 ? memchr(place.p + 1, '/', place.n - 1) : NULL;
    if (deeper == NULL ||
        !(span_eq_text(reason, "bad_number") || span_eq_text(reason, "bad_text") ||
          span_eq_text(reason, "duplicate_key") || span_eq_text(reason, "too_deep")))
        return reject;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "reason", reason);
    json_put_text(b, o, "place", (struct span){place.p, (size_t)(deeper - place.p)});
    json_put_text(b, o, "detail", SPAN_LIT("a value cannot be stored; see holdfast dlq list"));
    if (json_bool(json_get(v, "control")))
        json_put_bool(b, o, "control", true);
    return json_build(b, o);
}

struct fence_submit_item *sealed_submit(const struct seal *seal,
                                        const struct fence_submit_item *items, size_t n,
                                        struct arena *arena)
{
    struct fence_submit_item *made = arena_array(arena, n + 1, sizeof(*made));
    for (size_t i = 0; i < n; i++) {
        made[i] = items[i];
        /* a retry has the input of the first run */
        made[i].input.text = sealed_run(seal, items[i].input.text, items[i].run_id, "input", arena);
        if (!seal_leaves(seal, items[i].kafka_record.text))
            made[i].kafka_record.text = seal_value(
                seal, items[i].kafka_record.text,
                seal_kafka_record_place(items[i].of.tenant, items[i].of.task, arena), arena);
        if (seal_is_on(seal))
            made[i].reject.text = without_input_keys(items[i].reject.text, arena);
    }
    return made;
}

static struct span sealed_record(const struct seal *seal, struct span record, struct span tenant,
                                 struct span key, bool own_key, struct arena *arena)
{
    if (seal_leaves(seal, record))
        return record;
    /* as request_keys() of the database stores it */
    bool bare = own_key && !span_starts_with(key, SPAN_LIT("r:"));
    struct span stored = span_of(arena_printf(arena, "%s%.*s", bare ? "r:" : "", SPAN_ARG(key)));
    return seal_value(seal, record, seal_record_place(tenant, stored, arena), arena);
}

const struct fence_cancel_item *sealed_cancel(const struct seal *seal,
                                              const struct fence_cancel_item *items, size_t n,
                                              struct arena *arena)
{
    struct fence_cancel_item *made = arena_array(arena, n + 1, sizeof(*made));
    for (size_t i = 0; i < n; i++) {
        made[i] = items[i];
        made[i].record.text = sealed_record(seal, items[i].record.text, items[i].of.tenant,
                                            items[i].of.key, items[i].of.own_key, arena);
    }
    return made;
}

struct fence_signal_item *sealed_signal(const struct seal *seal,
                                        const struct fence_signal_item *items, size_t n,
                                        struct arena *arena)
{
    struct fence_signal_item *made = arena_array(arena, n + 1, sizeof(*made));
    for (size_t i = 0; i < n; i++) {
        made[i] = items[i];
        if (!seal_leaves(seal, items[i].payload.text))
            made[i].payload.text =
                seal_value(seal, items[i].payload.text,
                           seal_signal_place(items[i].of.tenant, items[i].signal_id, arena), arena);
        if (!seal_leaves(seal, items[i].signal_record.text))
            made[i].signal_record.text = seal_value(
                seal, items[i].signal_record.text,
                seal_signal_record_place(items[i].of.tenant, items[i].signal_id, arena), arena);
        made[i].record.text = sealed_record(seal, items[i].record.text, items[i].of.tenant,
                                            items[i].of.key, items[i].of.own_key, arena);
    }
    return made;
}

static struct span sealed_successor(const struct seal *seal, const struct fence_successor *next,
                                    struct arena *arena)
{
    if (span_is_null(next->input))
        return SPAN_NULL;
    char run[UUID_TEXT_SIZE];
    struct json_builder *b = json_builder_new(arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "run_id", span_of(uuid_format(next->run_id, run)));
    json_put_raw(b, o, "input", sealed_run(seal, next->input, next->run_id, "input", arena));
    if (next->drop_earlier)
        json_put_bool(b, o, "drop_earlier", true);
    if (!span_is_null(next->checkpoint))
        json_put_raw(b, o, "checkpoint",
                     sealed_run(seal, next->checkpoint, next->run_id, "checkpoint", arena));
    return json_build(b, o);
}

/* The digest of a commit's content was made of the plain one: it is the same when the write is
 * repeated, and sealed anew. */
struct fence_commit_batch sealed_commit(const struct seal *seal,
                                        const struct fence_commit_batch *batch, struct arena *arena)
{
    struct fence_commit_batch made = *batch;
    struct fence_commit_item *items = arena_array(arena, batch->item_n + 1, sizeof(*items));
    struct fence_intent *intents = arena_array(arena, batch->intent_n + 1, sizeof(*intents));
    struct fence_event *events = arena_array(arena, batch->event_n + 1, sizeof(*events));
    for (size_t i = 0; i < batch->item_n; i++) {
        struct uuid run = batch->items[i].run_id;
        items[i] = batch->items[i];
#define FIELD(type, member, parameter)
#define PAYLOAD(member, parameter)                                                                 \
    items[i].member.text = sealed_run(seal, items[i].member.text, run, #member, arena);
#include "fence/commit.tbl.h"
        items[i].next.text = sealed_successor(seal, &items[i].successor, arena);
    }
    for (size_t i = 0; i < batch->intent_n; i++) {
        intents[i] = batch->intents[i];
        if (!seal_leaves(seal, intents[i].body.text))
            intents[i].body.text =
                seal_value(seal, intents[i].body.text,
                           seal_operation_place(intents[i].operation_id, "request", arena), arena);
    }
    for (size_t i = 0; i < batch->event_n; i++) {
        struct uuid run = batch->items[batch->events[i].item - 1].run_id;
        events[i] = batch->events[i];
        events[i].body.text = sealed_run(seal, events[i].body.text, run, "event", arena);
    }
    made.items = items;
    made.intents = intents;
    made.events = events;
    return made;
}

/* ---- opening ---- */

static bool is_opened(const struct seal *seal, struct fence_acquired *row, struct span stored,
                      struct arena *arena)
{
    if (row->sealed == SEAL_NO_KEY)
        row->missing_key = seal_missing_key(seal, stored, arena);
    return row->sealed == SEAL_OPENED;
}

/* False: the row says why. */
static bool open_one(const struct seal *seal, struct fence_acquired *row, struct json_span *value,
                     struct uuid run, const char *what, struct arena *arena)
{
    const struct span stored = value->text;
    if (seal_has_none(stored))
        return true;
    row->sealed = seal_open(seal, stored, seal_run_place(run, what, arena), arena, &value->text,
                            &row->sealed_why);
    return is_opened(seal, row, stored, arena);
}

/* A resumed run starts with a checkpoint that is encrypted for an earlier run of its chain. */
static bool open_checkpoint(const struct seal *seal, struct fence_acquired *row,
                            struct arena *arena)
{
    const struct json_span stored = row->checkpoint;
    if (open_one(seal, row, &row->checkpoint, row->run_id, "checkpoint", arena))
        return true;
    const struct json_limits limits = {.any_number = true};
    const struct json_value *earlier;
    struct json_error error;
    if (span_is_null(row->earlier.text) ||
        !json_parse(row->earlier.text, &limits, arena, &earlier, &error))
        return false;
    struct json_iter it = json_iter(earlier);
    while (row->sealed == SEAL_REFUSED && json_next(&it)) {
        struct uuid run;
        row->checkpoint = stored;
        if (uuid_parse(json_text(json_get(it.value, "run_id")), &run) &&
            open_one(seal, row, &row->checkpoint, run, "checkpoint", arena))
            return true;
    }
    return false;
}

static bool open_kafka_record(const struct seal *seal, struct fence_acquired *row,
                              struct arena *arena)
{
    const struct span stored = row->kafka_record.text;
    if (seal_has_none(stored))
        return true;
    struct span place = seal_kafka_record_place(row->tenant_id, row->task_id, arena);
    row->sealed = seal_open(seal, stored, place, arena, &row->kafka_record.text, &row->sealed_why);
    return is_opened(seal, row, stored, arena);
}

static bool open_list(const struct seal *seal, struct fence_acquired *row, struct json_span *value,
                      struct arena *arena)
{
    const struct seal_scope scope = {.tenant = row->tenant_id};
    row->sealed = seal_document(seal, SEAL_ACT_OPEN, value->text, &scope, arena, &value->text,
                                &row->sealed_why);
    return is_opened(seal, row, value->text, arena);
}

void sealed_open_acquired(const struct seal *seal, struct fence_acquired *rows, size_t n,
                          struct arena *arena)
{
    for (size_t i = 0; i < n; i++) {
        struct fence_acquired *row = &rows[i];
        row->sealed = SEAL_OPENED;
        row->sealed_why = SPAN_NULL;
        if (row->outcome == OUTCOME_ACQUIRED)
            (void)(open_one(seal, row, &row->input, row->first_run_id, "input", arena) &&
                   open_checkpoint(seal, row, arena) && open_kafka_record(seal, row, arena) &&
                   open_list(seal, row, &row->entity_state, arena) &&
                   open_list(seal, row, &row->operations, arena) &&
                   open_list(seal, row, &row->signals, arena) &&
                   open_list(seal, row, &row->earlier, arena));
    }
}

void sealed_open_history(const struct seal *seal, struct fence_acquired *row, struct arena *arena)
{
    (void)(open_list(seal, row, &row->operations, arena) &&
           open_list(seal, row, &row->journal, arena) &&
           open_list(seal, row, &row->earlier, arena));
}

void sealed_open_update(const struct seal *seal, struct fence_acquired *row, struct arena *arena)
{
    (void)(open_list(seal, row, &row->operations, arena) &&
           open_list(seal, row, &row->signals, arena));
}

void sealed_open_committed(const struct seal *seal, const struct fence_commit_batch *batch,
                           struct fence_commit_result *rows, struct arena *arena)
{
    for (size_t i = 0; i < batch->item_n; i++) {
        struct span why, place, stored = rows[i].checkpoint.text;
        if (seal_has_none(stored))
            continue;
        place = seal_run_place(batch->items[i].run_id, "checkpoint", arena);
        if (seal_open(seal, stored, place, arena, &rows[i].checkpoint.text, &why) == SEAL_OPENED)
            continue;
        rows[i].checkpoint.text = SPAN_NULL; /* the handler is told that it is another one */
    }
}

void sealed_open_missing(const struct seal *seal, struct fence_sweep *row, struct arena *arena)
{
    const struct seal_scope none = {0};
    struct span told = row->missing.text, why;
    switch (seal_document(seal, SEAL_ACT_OPEN, told, &none, arena, &row->missing.text, &why)) {
    case SEAL_OPENED:
        return;
    case SEAL_NO_KEY: /* told again, until a pod with the key sweeps */
        break;
    case SEAL_REFUSED: /* the letter says so in the record's place */
        if (seal_document(seal, SEAL_ACT_SHOW, told, &none, arena, &row->missing.text, &why) ==
            SEAL_OPENED)
            return;
        break;
    }
    row->missing.text = SPAN_NULL;
}
