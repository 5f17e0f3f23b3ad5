// The figures of handlers and tools over time.
#include "admin/rollups.h"

#include "admin/runs/failures_int.h"

static struct admin_reply read_rollups(struct admin *a, const struct db_call *call,
                                       const char *kind, const struct json_value *query)
{
    query = value_with_text(a->arena, query, "kind", span_of(kind));
    return admin_resolve_times(a, &query) ? admin_query(a, call, query) : a->failure;
}

// `cause` is an entry of causes_between(). NULL if its text is gone or hidden from the login.
static const struct json_value *error_of(struct admin *a, const struct seal *seal,
                                         const struct json_value *name,
                                         const struct json_value *cause)
{
    struct span digest = value_text(cause, "digest"), place;
    if (json_get(cause, "operation_id") != NULL)
        return call_error_summary(a, value_with(a->arena, cause, "tool_name", name), &place);
    // A run keeps only its last error, which may be a later one.
    const struct json_value *run = value_with(a->arena, cause, "handler", name);
    return digest.n == 0 || failure_has_digest(seal, run, digest, a->arena)
               ? failure_summary(a->cfg, seal, run, a->arena)
               : NULL;
}

static struct admin_reply read_rollup(struct admin *a, const char *kind,
                                      const struct json_value *query)
{
    static const char *const kept[] = {"digest", "count", "first_at", "last_at", "example"};
    struct admin_reply reply = read_rollups(a, &query_rollup, kind, query);
    if (reply.error != NULL)
        return reply;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *causes = json_new_array(b);
    for (struct json_iter it = json_iter(json_get(reply.value, "causes")); json_next(&it);) {
        struct json_node *cause = json_new_object(b);
        for (size_t i = 0; i < COUNT_OF(kept); i++)
            json_put_copy(b, cause, kept[i], json_get(it.value, kept[i]));
        json_put_copy(b, cause, "error",
                      error_of(a, seal, json_get(reply.value, "name"), it.value));
        json_push(b, causes, cause);
    }
    return admin_value_reply(a, OUTCOME_OK,
                             value_with(a->arena, reply.value, "causes", json_seal(b, causes)));
}

struct admin_reply admin_handlers(struct admin *a, const struct json_value *query)
{
    return read_rollups(a, &query_rollups, "handler", query);
}

struct admin_reply admin_tools(struct admin *a, const struct json_value *query)
{
    return read_rollups(a, &query_rollups, "tool", query);
}

struct admin_reply admin_handler(struct admin *a, const struct json_value *query)
{
    return read_rollup(a, "handler", query);
}

struct admin_reply admin_tool(struct admin *a, const struct json_value *query)
{
    return read_rollup(a, "tool", query);
}
