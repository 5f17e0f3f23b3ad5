// Reads a run's state from its checkpoint, and the reply to a signal from its journal.
#include "admin/runs/live_int.h"

#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

static struct admin_reply query_decrypted(struct admin *a, const struct db_call *call,
                                          const struct json_value *query)
{
    struct admin_reply reply = admin_query(a, call, query);
    if (reply.error != NULL || seal_has_none(reply.json))
        return reply;
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    const struct seal_scope none = {0};
    struct span why;
    struct json_error problem;
    if (seal_document(seal, SEAL_ACT_OPEN, reply.json, &none, a->arena, &reply.json, &why) !=
        SEAL_OPENED)
        return admin_fail(a, OUTCOME_CHECK_FAILED,
                          "give this configuration the pods' [key.NAME] sections", "%.*s",
                          SPAN_ARG(why));
    if (!json_parse(reply.json, NULL, a->arena, &reply.value, &problem))
        return admin_fail(a, OUTCOME_CHECK_FAILED, NULL, "%s: %s", call->name, problem.detail.p);
    return reply;
}

struct admin_reply admin_live(struct admin *a, struct span tenant, struct span task,
                              struct span run, int64_t revision)
{
    const struct json_value *query = value_with_text(a->arena, NULL, "run", run);
    query = value_with_text(a->arena, query, "tenant", tenant);
    query = value_with_text(a->arena, query, "task", task);
    struct admin_reply live =
        query_decrypted(a, &query_live, value_with_integer(a->arena, query, "revision", revision));
    if (live.error != NULL || json_is(live.value, JSON_OBJECT))
        return live;
    struct span id = span_is_null(run) ? task : run;
    return admin_fail(a, OUTCOME_MISSING, "check the spelling and the tenant",
                      "there is no %s %.*s", span_is_null(run) ? "task" : "run", SPAN_ARG(id));
}

struct span admin_live_state(struct admin *a, const struct json_value *live)
{
    const struct json_value *state = json_get(json_get(live, "checkpoint"), "$state");
    return state == NULL ? SPAN_NULL
                         : mask_live_value(a->cfg, value_text(live, "handler"),
                                           json_write(state, a->arena), a->arena);
}

struct admin_reply admin_state(struct admin *a, struct span tenant, struct span task,
                               struct span run)
{
    struct admin_reply live = admin_live(a, tenant, task, run, -1);
    if (live.error != NULL)
        return live;
    struct span state = admin_live_state(a, live.value);
    state = span_is_null(state) ? SPAN_LIT("null") : state;
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_object(b);
    json_put_text(b, result, "run_id", value_text(live.value, "run"));
    json_put_text(b, result, "status", value_text(live.value, "status"));
    json_put_raw(b, result, "state", state);
    const struct json_value *checkpoint = json_get(live.value, "checkpoint");
    if (span_eq(value_text(checkpoint, "$progress_of"), value_text(live.value, "run"))) {
        checkpoint =
            mask_run_value(a->cfg, value_text(live.value, "handler"), checkpoint, a->arena);
        json_put_copy(b, result, "progress", json_get(checkpoint, "$progress"));
    }
    return (struct admin_reply){.json = json_build(b, result), .note = state};
}

struct admin_reply admin_signal_result(struct admin *a, struct admin_reply sent)
{
    enum outcome first;
    if (sent.outcome != OUTCOME_DUPLICATE ||
        !outcome_from_word(value_text(sent.value, "first_outcome"), &first) ||
        outcome_class(first) != CLASS_REFUSED)
        return sent;
    return admin_value_reply(a, first, sent.value);
}

// Returns the JSON text of the reply among the rows, or the null span.
static struct span search_rows(struct admin *a, struct admin_reply_search *search,
                               const struct json_value *rows)
{
    const char *name = arena_printf(a->arena, "$reply:%.*s", SPAN_ARG(search->signal_id));
    for (struct json_iter row = json_iter(rows); json_next(&row);) {
        for (struct json_iter it = json_iter(json_get(row.value, "entries")); json_next(&it);)
            if (span_eq_text(value_text(it.value, "name"), name) &&
                span_eq_text(value_text(it.value, "kind"), "value"))
                return value_text(it.value, "value");
        search->revision = (int64_t)json_number(json_get(row.value, "revision"));
    }
    return SPAN_NULL;
}

// `page` and `reply` are null while there is no reply.
static struct admin_reply search_result(struct admin *a, const struct admin_reply_search *search,
                                        const struct json_value *page, struct span reply)
{
    struct json_builder *b = json_builder_new(a->arena);
    struct json_node *result = json_new_object(b);
    json_put_text(b, result, "outcome", span_of(page != NULL ? "replied" : "waiting"));
    json_put_text(b, result, "signal_id", search->signal_id);
    if (page != NULL) {
        reply = mask_live_value(a->cfg, value_text(page, "handler"), reply, a->arena);
        json_put_text(b, result, "run_id", value_text(page, "run_id"));
        json_put_raw(b, result, "reply", reply);
    }
    return (struct admin_reply){.outcome = page != NULL ? OUTCOME_OK : OUTCOME_WAITING,
                                .json = json_build(b, result),
                                .note = reply};
}

static struct admin_reply next_page(struct admin *a, const struct admin_reply_search *search)
{
    char run[UUID_TEXT_SIZE];
    const struct json_value *query = value_with_text(a->arena, NULL, "tenant", search->tenant);
    query = value_with_text(a->arena, query, "task", search->task);
    query = value_with_text(a->arena, query, "signal", search->signal_id);
    if (!uuid_is_nil(search->run))
        query = value_with_text(a->arena, query, "run", span_of(uuid_format(search->run, run)));
    return query_decrypted(a, &query_reply_rows,
                           value_with_integer(a->arena, query, "revision", search->revision));
}

struct admin_reply admin_find_reply(struct admin *a, struct admin_reply_search *search)
{
    for (;;) {
        struct admin_reply page = next_page(a, search);
        if (page.error != NULL)
            return page;
        const struct json_value *rows = json_get(page.value, "rows");
        if (json_count(rows) > 0) {
            CHECK(uuid_parse(value_text(page.value, "run_id"), &search->run));
            struct span reply = search_rows(a, search, rows);
            if (reply.n > 0)
                return search_result(a, search, page.value, reply);
        } else if (!span_is_null(value_text(page.value, "retry"))) {
            CHECK(uuid_parse(value_text(page.value, "retry"), &search->run));
            search->revision = 0;
        } else if (json_bool(json_get(page.value, "ended"))) {
            return admin_fail(a, OUTCOME_TERMINAL, NULL, "the run ended without a reply to %.*s",
                              SPAN_ARG(search->signal_id));
        } else {
            return search_result(a, search, NULL, SPAN_NULL);
        }
    }
}
