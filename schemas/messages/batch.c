/* Writes the input of a batch and reads its output. */
#include "schemas/messages/batch.h"

struct span batch_input(const struct batch_entry *entries, size_t n, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *input = json_new_object(b), *list = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        struct json_node *entry = json_new_object(b);
        json_put_text(b, entry, "task_id", entries[i].task_id);
        json_put_raw(b, entry, "input", entries[i].input);
        if (!span_is_null(entries[i].record))
            json_put_raw(b, entry, "record", entries[i].record);
        json_push(b, list, entry);
    }
    json_put_node(b, input, BATCH_FIELD, list);
    return json_build(b, input);
}

/* Consumers of results rely on both fields of a failure. */
static bool is_failure(const struct json_value *v)
{
    return json_text(json_get(v, "reason")).n > 0 && json_is(json_get(v, "detail"), JSON_STRING);
}

const struct batch_result *batch_results(const struct json_value *output, size_t n,
                                         struct arena *arena, struct span *ret_problem)
{
    const struct json_value *list = json_get(output, BATCH_FIELD);
    if (!json_is(list, JSON_ARRAY) || json_count(list) != n) {
        *ret_problem = span_of(arena_printf(
            arena, "the output of this batch must be {\"" BATCH_FIELD "\": [...]} with %zu results",
            n));
        return NULL;
    }
    struct batch_result *results = arena_array(arena, n + 1, sizeof(*results));
    for (struct json_iter it = json_iter(list); json_next(&it);) {
        const struct json_value *failure = json_get(it.value, "failure");
        bool failed = json_kind(failure) != JSON_NULL;
        const struct json_value *value = failed ? failure : json_get(it.value, "output");
        if (failed ? !is_failure(failure) : value == NULL) {
            *ret_problem = span_of(arena_printf(
                arena,
                "result %zu of the batch needs an output, or a failure with a reason and a detail",
                it.index));
            return NULL;
        }
        results[it.index] = (struct batch_result){failed, json_write(value, arena)};
    }
    return results;
}
