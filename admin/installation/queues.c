// Waiting work by tenant and key.
#include "admin/queries.h"
#include "admin/repair_int.h"
#include "schemas/messages/rate_key.h"

// The database has only a digest of a call's key, so the key is selected from the masked request.
static struct json_node *shown_queue(struct admin *a, struct json_builder *b,
                                     const struct json_value *queue)
{
    struct json_node *shown = json_new_object(b);
    for (struct json_iter it = json_iter(queue); json_next(&it);)
        if (!span_eq_text(it.key, "call"))
            json_put(b, shown, it.key, json_new_copy(b, it.value));
    const struct json_value *call = json_get(queue, "call");
    if (!json_is(call, JSON_OBJECT))
        return shown;
    struct json_builder *own = json_builder_new(a->arena);
    const struct json_value *request =
        json_seal(own, admin_shown_request(a, own, call, value_text(call, "request")));
    struct span key = rate_key_select(request, value_text(call, "key_by"), a->arena);
    if (!span_is_null(key))
        json_set(b, shown, SPAN_LIT("key"), json_new_text(b, key));
    return shown;
}

struct admin_reply admin_queues(struct admin *a, const struct json_value *query)
{
    struct admin_reply page = admin_query(a, &query_queues, query);
    if (page.error != NULL)
        return page;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *items = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(page.value, "items")); json_next(&it);)
        json_push(b, items, shown_queue(a, b, it.value));
    return admin_value_reply(a, OUTCOME_OK,
                             value_with(a->arena, NULL, "items", json_seal(b, items)));
}
