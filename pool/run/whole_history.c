#include "pool/run/whole_history_int.h"

#include <stdlib.h>
#include <string.h>

#include "schemas/codec/json.h"

struct change {
    const char *id;
    const struct json_value *operation;
    bool replaces;
};

static bool parse(struct span text, struct arena *arena, const struct json_value **ret)
{
    const struct json_limits limits = {.any_number = true};
    struct json_error error;
    *ret = NULL;
    return text.n == 0 || json_parse(text, &limits, arena, ret, &error);
}

static const char *id_of(const struct json_value *operation, struct arena *arena)
{
    return arena_dup_text(arena, json_text(json_get(operation, "operation_id")));
}

static bool is_settled(const struct json_value *operation)
{
    return json_is(json_get(operation, "settled_at"), JSON_STRING);
}

static int by_id(const void *a, const void *b)
{
    return strcmp(((const struct change *)a)->id, ((const struct change *)b)->id);
}

static struct change *find(struct change *sorted, size_t n, const struct json_value *operation,
                           struct arena *arena)
{
    const struct change key = {.id = id_of(operation, arena)};
    return bsearch(&key, sorted, n, sizeof(key), by_id);
}

bool whole_history_merge(struct span operations, struct span changes, struct arena *arena,
                         struct merged_operations *ret)
{
    const struct json_value *known = NULL;
    const struct json_value *changed = NULL;
    if (!parse(operations, arena, &known) || !parse(changes, arena, &changed))
        return false;
    size_t n = json_count(changed);
    struct change *sorted = arena_array(arena, n + 1, sizeof(*sorted));
    for (struct json_iter it = json_iter(changed); json_next(&it);)
        sorted[it.index] = (struct change){.id = id_of(it.value, arena), .operation = it.value};
    qsort(sorted, n, sizeof(*sorted), by_id);

    *ret = (struct merged_operations){};
    struct json_builder *b = json_builder_new(arena);
    struct json_node *merged = json_new_array(b);
    for (struct json_iter it = json_iter(known); json_next(&it);) {
        struct change *change = find(sorted, n, it.value, arena);
        if (change != NULL)
            change->replaces = true;
        else if (!is_settled(it.value))
            ret->outdated++;
        json_push(b, merged, json_new_copy(b, change != NULL ? change->operation : it.value));
    }
    for (struct json_iter it = json_iter(changed); json_next(&it);) {
        if (find(sorted, n, it.value, arena)->replaces)
            continue;
        json_push(b, merged, json_new_copy(b, it.value));
        ret->added++;
    }
    ret->text = json_build(b, merged);
    return true;
}

bool whole_history_unsettled(struct span operations, struct arena *arena, struct db_texts *ret)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    const struct json_value *list = NULL;
    if (!parse(operations, scratch, &list))
        return false;
    struct span *ids = arena_array(arena, json_count(list) + 1, sizeof(*ids));
    *ret = (struct db_texts){.v = ids};
    for (struct json_iter it = json_iter(list); json_next(&it);)
        if (!is_settled(it.value))
            ids[ret->n++] = span_of(id_of(it.value, arena));
    return true;
}

struct span whole_history_row(struct uuid run_id, int64_t revision, struct span entries,
                              struct arena *arena)
{
    char id[UUID_TEXT_SIZE];
    struct json_builder *b = json_builder_new(arena);
    struct json_node *row = json_new_object(b);
    json_put_text(b, row, "run_id", span_of(uuid_format(run_id, id)));
    json_put_raw(b, row, "entries", entries);
    json_put_integer(b, row, "revision", revision);
    struct json_node *rows = json_new_array(b);
    json_push(b, rows, row);
    return json_build(b, rows);
}

struct span whole_history_append(struct span journal, struct span rows, struct arena *arena)
{
    if (rows.n <= strlen("[]"))
        return journal;
    if (journal.n <= strlen("[]"))
        return rows;
    /* A comma replaces the two brackets in the middle. */
    size_t n = journal.n + rows.n - 1;
    char *text = arena_alloc(arena, n + 1);
    memcpy(text, journal.p, journal.n - 1);
    text[journal.n - 1] = ',';
    memcpy(text + journal.n, rows.p + 1, rows.n - 1);
    text[n] = '\0';
    return (struct span){text, n};
}
