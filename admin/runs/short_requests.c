// Adds the beginning of each call's request to a task's history.
#include "admin/ledger.h"

#include "admin/query_int.h"
#include "schemas/messages/intent.h"

// A lookup returns up to 64 KiB for each call.
enum { REQUEST_BYTES = 200, LOOKUP_CALLS = 100 };

struct span admin_short_json(const struct json_value *value, size_t bytes, struct arena *arena)
{
    struct span json = json_write(value, arena);
    if (json.n <= bytes)
        return json;
    while (((unsigned char)json.p[bytes] & 0xC0U) == 0x80U)
        bytes--;
    return span_of(arena_printf(arena, "%.*s...", (int)bytes, json.p));
}

// The stored requests of the operations from `it` on, by ID. NULL if they cannot be read.
static const struct json_value *look_up(struct admin *a, struct json_iter it)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *ids = json_new_array(b);
    size_t first = it.index;
    do {
        if (!span_eq_text(value_text(it.value, "tool_name"), INTENT_CHILD_TOOL))
            json_push(b, ids, json_new_copy(b, json_get(it.value, "operation_id")));
    } while (json_next(&it) && it.index < first + LOOKUP_CALLS);
    const struct json_value *wanted = json_seal(b, ids);
    if (json_count(wanted) == 0)
        return NULL;
    struct admin_reply found =
        admin_query(a, &query_lookup, value_with(a->arena, NULL, "operations", wanted));
    a->failure = (struct admin_reply){0}; // the history is useful without the requests
    return found.value;
}

static struct span short_request(struct admin *a, const struct json_value *stored)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *request = admin_shown_request(a, b, stored, value_text(stored, "request"));
    return admin_short_json(json_seal(b, request), REQUEST_BYTES, a->arena);
}

static struct json_node *with_requests(struct admin *a, struct json_builder *b,
                                       const struct json_value *operations)
{
    struct arena *lasting = a->arena;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct json_node *result = json_new_array(b);
    const struct json_value *found = NULL;
    a->arena = scratch;
    for (struct json_iter it = json_iter(operations); json_next(&it);) {
        if (it.index % LOOKUP_CALLS == 0) {
            arena_reset(scratch);
            found = look_up(a, it);
        }
        struct json_node *operation = json_new_copy(b, it.value);
        const struct json_value *stored =
            json_get_span(found, value_text(it.value, "operation_id"));
        if (stored != NULL)
            json_put_text(b, operation, "short_request",
                          arena_dup(lasting, short_request(a, stored)));
        json_push(b, result, operation);
    }
    a->arena = lasting;
    return result;
}

struct admin_reply admin_with_requests(struct admin *a, struct admin_reply task)
{
    if (task.error != NULL || json_get(task.value, "runs") == NULL)
        return task;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_copy(b, task.value), *runs = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(task.value, "runs")); json_next(&it);) {
        struct json_node *run = json_new_copy(b, it.value);
        json_set(b, run, SPAN_LIT("operations"),
                 with_requests(a, b, json_get(it.value, "operations")));
        json_push(b, runs, run);
    }
    json_set(b, result, SPAN_LIT("runs"), runs);
    return admin_reply(task.outcome, b, result, task.note);
}
