// Applies cancellations, several in each transaction, and lists or omits the undos that they start.
#include "admin/runs/control_int.h"

#include "fence/calls/builds.h"

struct admin_reply admin_cancel_preview(struct admin *a, const struct json_value *request)
{
    return admin_act(a, &query_cancel_undos, admin_repair_query(a, request));
}

// Adds "undos" to those of the replies that have cancelled their run. False: they could not be
// read.
static bool add_undos(struct admin *a, struct admin_reply *const *replies, size_t n,
                      const struct json_value *const *requests)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *list = json_new_array(b);
    for (size_t i = 0; i < n; i++) {
        if (replies[i]->error != NULL || replies[i]->outcome != OUTCOME_CANCELLED)
            continue;
        struct json_node *query = json_new_object(b);
        json_put_copy(b, query, "run", json_get(replies[i]->value, "run_id"));
        json_put_copy(b, query, "tenant", json_get(requests[i], "tenant_id"));
        json_put_copy(b, query, "no_undo", json_get(requests[i], "no_undo"));
        json_push(b, list, query);
    }
    const struct json_value *queries = json_seal(b, list);
    if (json_count(queries) == 0)
        return true;
    struct admin_reply found = admin_query(a, &query_cancel_undos, queries);
    if (found.error != NULL) { // the runs are cancelled all the same
        a->failure = (struct admin_reply){0};
        return false;
    }
    struct json_iter it = json_iter(found.value);
    for (size_t i = 0; i < n; i++) {
        if (replies[i]->error != NULL || replies[i]->outcome != OUTCOME_CANCELLED ||
            !json_next(&it))
            continue;
        const struct json_value *value =
            value_with(a->arena, replies[i]->value, "undos", json_get(it.value, "undos"));
        if (json_get(it.value, "warning") != NULL)
            value = value_with(a->arena, value, "warning", json_get(it.value, "warning"));
        *replies[i] = admin_value_reply(a, OUTCOME_CANCELLED, value);
    }
    return true;
}

struct batch {
    const struct json_value **requests;
    struct fence_cancel_item *items;
    struct admin_reply **replies;
};

static enum outcome send_cancels(struct admin *a, void *context, size_t first, size_t count)
{
    const struct batch *batch = context;
    struct admin_reply *const *replies = batch->replies + first;
    struct fence_cancel_result *results;
    enum outcome outcome =
        builds_replay_before_cancel(a->lane, batch->items + first, count, NULL, NULL);
    if (outcome == OUTCOME_OK)
        outcome = fence_cancel(a->lane, batch->items + first, count, a->arena, &results);
    if (outcome != OUTCOME_OK)
        return outcome;
    for (size_t i = 0; i < count; i++) {
        const struct fence_cancel_result *r = &results[i];
        const struct control_answer answer = {.outcome = r->outcome,
                                              .first_outcome = r->first_outcome,
                                              .run_id = r->run_id,
                                              .status = r->status,
                                              .operations = r->detached,
                                              .operations_are = "detached"};
        *replies[i] = control_reply(&answer, a->arena);
    }
    // Several long rollbacks may together exceed the statement's timeout.
    if (!add_undos(a, replies, count, batch->requests + first) && count > 1)
        for (size_t i = 0; i < count; i++)
            (void)add_undos(a, replies + i, 1, batch->requests + first + i);
    return OUTCOME_OK;
}

struct admin_reply admin_cancel_with_rollback(struct admin *a, const struct json_value *request,
                                              const char *via, const char *by)
{
    struct message m;
    if (!control_decode(a, request, via, by, &m))
        return a->failure;
    const struct fence_cancel_item item = fence_cancel_item_of(&m);
    enum outcome outcome = control_connect(a, via);
    if (outcome == OUTCOME_OK)
        outcome = builds_replay_before_cancel(a->lane, &item, 1, NULL, NULL);
    return outcome == OUTCOME_OK ? admin_rollback(a, request) : control_failure(a, outcome);
}

// Each run is marked and cancelled in a transaction of its own.
static void cancel_without_undos(struct admin *a, const struct json_value *const *requests,
                                 size_t n, struct admin_reply *replies)
{
    for (size_t i = 0; i < n; i++) {
        struct admin_reply *reply = &replies[i];
        *reply =
            i > 0 && replies[i - 1].error != NULL
                ? replies[i - 1]
                : admin_act(a, &request_cancel_without_undos, admin_repair_query(a, requests[i]));
        (void)add_undos(a, &reply, 1, requests + i);
    }
}

struct admin_reply *admin_cancel_all(struct admin *a, const struct json_value *const *requests,
                                     size_t n, const char *via, const char *by)
{
    struct admin_reply *replies = arena_array(a->arena, n + 1, sizeof(*replies));
    if (n > 0 && json_bool(json_get(requests[0], "no_undo"))) {
        cancel_without_undos(a, requests, n, replies);
        return replies;
    }
    struct batch batch = {.requests = arena_array(a->arena, n + 1, sizeof(*batch.requests)),
                          .items = arena_array(a->arena, n + 1, sizeof(*batch.items)),
                          .replies = arena_array(a->arena, n + 1, sizeof(struct admin_reply *))};
    size_t prepared = 0;
    for (size_t i = 0; i < n; i++) {
        struct message m;
        if (!control_decode(a, requests[i], via, by, &m)) {
            replies[i] = a->failure;
            continue;
        }
        batch.requests[prepared] = requests[i];
        batch.items[prepared] = fence_cancel_item_of(&m);
        batch.replies[prepared++] = &replies[i];
    }
    for (size_t i = control_send_all(a, via, prepared, send_cancels, &batch); i < prepared; i++)
        *batch.replies[i] = a->failure;
    return replies;
}
