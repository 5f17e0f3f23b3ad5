#include "fence/calls/followups.h"

#include "schemas/codec/json.h"

struct due_in {
    int32_t limit;
    bool reserve;
};

struct followup {
    int64_t id;
    struct uuid run_id;
    struct json_span value;
    struct span from_place, to_place;
    struct json_span field_places;
};

static const struct db_param due_params[] = {DB_SCALAR(struct due_in, limit),
                                             DB_SCALAR(struct due_in, reserve)};
#define COLUMN(member) DB_COLUMN(struct followup, member)
static const struct db_column due_columns[] = {
    COLUMN(id),         COLUMN(run_id),   COLUMN(value),
    COLUMN(from_place), COLUMN(to_place), COLUMN(field_places),
};
static const struct db_call call_due = DB_CALL("followups_due", due_params, due_columns, 0);

static const struct db_param apply_params[] = {
    DB_ITEM_AS("ids", 0, struct followup, id),
    DB_ITEM_AS("run_ids", 0, struct followup, run_id),
    DB_ITEM_AS("places", 0, struct followup, to_place),
    DB_ITEM_AS("values", 0, struct followup, value),
};
static const struct db_column apply_columns[] = {
    DB_COLUMN(struct fence_followups, applied),
    DB_COLUMN(struct fence_followups, due),
};
static const struct db_call call_apply = DB_CALL("followups_apply", apply_params, apply_columns, 0);

/* Makes a new run's input from an object whose fields are encrypted separately. */
static void combine(const struct seal *seal, struct followup *item, struct arena *arena,
                    struct span *ret_why)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value, *places;
    struct json_error error;
    struct span text = item->value.text;
    item->value.text = SPAN_NULL;
    if (!json_parse(text, &limits, arena, &value, &error) ||
        !json_parse(item->field_places.text, NULL, arena, &places, &error)) {
        *ret_why = error.detail;
        return;
    }
    struct json_builder *b = json_builder_new(arena);
    struct json_node *whole = json_new_object(b);
    for (struct json_iter it = json_iter(value); json_next(&it);) {
        const char *name = arena_dup_text(arena, it.key);
        struct span place = json_text(json_get(places, name));
        struct span field = json_write(it.value, arena);
        if (!span_is_null(place) &&
            seal_open(seal, field, place, arena, &field, ret_why) != SEAL_OPENED)
            return;
        json_put_raw(b, whole, name, field);
    }
    char run_id[UUID_TEXT_SIZE];
    item->to_place =
        span_of(arena_printf(arena, "run/%s/input", uuid_format(item->run_id, run_id)));
    item->value.text = seal_value(seal, json_build(b, whole), item->to_place, arena);
}

static void reencrypt(const struct seal *seal, struct followup *item, struct arena *arena,
                      struct span *ret_why)
{
    struct span plain = SPAN_NULL;
    struct span why = SPAN_NULL;
    if (!span_is_null(item->field_places.text))
        combine(seal, item, arena, ret_why);
    if (span_is_null(item->from_place))
        return;
    if (seal_open(seal, item->value.text, item->from_place, arena, &plain, &why) == SEAL_OPENED) {
        item->value.text = seal_value(seal, plain, item->to_place, arena);
    } else {
        item->value.text = SPAN_NULL;
        *ret_why = why;
    }
}

enum outcome fence_followups(struct fence *f, int32_t limit, struct arena *arena,
                             struct fence_followups *ret)
{
    *ret = (struct fence_followups){0};
    struct due_in in = {limit, true};
    struct followup *items = NULL;
    enum outcome o = fence_call(f, &call_due, &in, NULL, arena, (void *)&items, &ret->found);
    ret->flow = o == OUTCOME_OK && ret->found > 0 && items[0].id == 0;
    if (ret->flow) {
        items++;
        ret->found--;
    }
    if (o != OUTCOME_OK || ret->found == 0)
        return o;
    for (size_t i = 0; i < ret->found; i++)
        reencrypt(fence_seal(f), &items[i], arena, &ret->unreadable);
    struct db_group group = {items, ret->found};
    struct fence_followups *row = NULL;
    size_t n = 0;
    o = fence_call(f, &call_apply, NULL, &group, arena, (void *)&row, &n);
    if (o == OUTCOME_OK && n == 1) {
        ret->applied = row->applied;
        ret->due = row->due;
    }
    return o;
}
