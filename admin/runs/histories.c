#include "admin/histories.h"

#include "admin/query_int.h"
#include "fence/calls/open_runs.h"
#include "schemas/messages/entity.h"
#include "schemas/messages/journal.h"
#include "schemas/protect/seal.h"

struct reader {
    struct admin *admin;
    const struct seal *seal;
    history_visitor *visit;
    void *opaque;
    bool failed;
};

static const struct json_value *parse(struct admin *a, struct span json, struct arena *arena)
{
    const struct json_limits limits = {.any_number = true};
    const struct json_value *value;
    struct json_error error;
    if (json_parse(json, &limits, arena, &value, &error))
        return value;
    admin_fail(a, OUTCOME_CHECK_FAILED, NULL, "a history cannot be read: %s", error.detail.p);
    return NULL;
}

static const struct json_value *undecryptable(const struct reader *r, struct span why)
{
    admin_fail(r->admin, OUTCOME_CHECK_FAILED, "configure the keys that the pods use",
               "a history cannot be decrypted: %.*s", SPAN_ARG(why));
    return NULL;
}

static const struct json_value *with_record(const struct reader *r,
                                            const struct json_value *context, struct span stored,
                                            struct arena *arena)
{
    if (context == NULL || span_is_null(stored))
        return context;
    struct span record, why;
    struct span place = seal_kafka_record_place(value_text(context, "tenant_id"),
                                                value_text(context, "task_id"), arena);
    if (seal_open(r->seal, stored, place, arena, &record, &why) != SEAL_OPENED)
        return undecryptable(r, why);
    return value_with(arena, context, "record", parse(r->admin, record, arena));
}

static const struct json_value *open_row(const struct reader *r, const struct open_run_row *row,
                                         struct arena *arena)
{
    const struct seal_scope none = {0};
    struct span input, context, why;
    struct span place = seal_run_place(row->first_run_id.v, "input", arena);
    if (seal_open(r->seal, row->input.text, place, arena, &input, &why) != SEAL_OPENED ||
        seal_document(r->seal, SEAL_ACT_OPEN, row->context.text, &none, arena, &context, &why) !=
            SEAL_OPENED)
        return undecryptable(r, why);
    const struct json_value *rest =
        with_record(r, parse(r->admin, context, arena), row->kafka_record.text, arena);
    const struct json_value *value =
        parse(r->admin, span_is_null(input) ? SPAN_LIT("{}") : input, arena);
    if (rest == NULL || value == NULL)
        return NULL;
    const struct json_value *entity = json_get(rest, "entity");
    if (entity != NULL)
        rest = value_with(arena, rest, "entity",
                          parse(r->admin, entity_context(json_write(entity, arena), arena), arena));
    struct span rows = journal_for_sdk(json_write(json_get(rest, "journal"), arena), arena);
    return value_with(arena, value_with(arena, rest, "input", value), "journal",
                      parse(r->admin, rows, arena));
}

// Visits some of the runs from `ids` on, and moves it past them.
static bool visit_batch(const struct reader *r, struct json_iter *ids, size_t *left)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *batch = json_new_array(b);
    struct json_iter ahead = *ids;
    for (size_t i = 0; i < HISTORY_BATCH && json_next(&ahead); i++)
        json_push(b, batch, json_new_copy(b, ahead.value));
    const struct json_value *list = json_seal(b, batch);
    const struct document_in in = {
        {json_write(r->failed ? value_with(arena, NULL, "failed", list) : list, arena)}};
    struct open_run_row *rows;
    size_t row_n;
    if (!admin_call(r->admin, &read_open_histories, &in, NULL, arena, (void *)&rows, &row_n))
        return false;
    const struct json_value *contexts[HISTORY_BATCH];
    size_t n = 0;
    for (size_t i = 0; i < row_n && json_next(ids); i++) {
        --*left;
        if (span_is_null(rows[i].context.text))
            continue;
        contexts[n] = open_row(r, &rows[i], arena);
        if (contexts[n++] == NULL)
            return false;
    }
    return n == 0 || r->visit(r->opaque, contexts, n, arena);
}

static bool visit_all(const struct reader *r, const struct json_value *runs)
{
    struct json_iter ids = json_iter(runs);
    for (size_t left = json_count(runs); left > 0;)
        if (!visit_batch(r, &ids, &left))
            return false;
    return true;
}

bool admin_histories_of(struct admin *a, const struct json_value *ids, history_visitor *visit,
                        void *opaque)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    return visit_all(&(struct reader){a, seal, visit, opaque, false}, ids);
}

static struct span page_query(const struct config *cfg, const struct json_value *filter,
                              bool programs, struct span after, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *query = filter != NULL ? json_new_copy(b, filter) : json_new_object(b);
    struct json_node *handlers = json_new_array(b);
    for (const struct config_handler *h = cfg->handlers; h < cfg->handlers + cfg->n_handlers; h++)
        if (h->kind == HANDLER_WORKER
                ? !config_handler_undeclared(h)
                : programs && (h->kind == HANDLER_PLUGIN || h->kind == HANDLER_EXEC))
            json_push(b, handlers, json_new_text(b, span_of(h->name)));
    json_put_node(b, query, "handlers", handlers);
    json_put_text(b, query, "after", after);
    return json_build(b, query);
}

bool admin_histories(struct admin *a, const struct json_value *filter, bool programs,
                     history_visitor *visit, void *opaque, struct skipped_runs *skipped)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(a->cfg);
    const struct reader r = {a, seal, visit, opaque, json_bool(json_get(filter, "failed"))};
    struct span after = SPAN_NULL;
    do {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        const struct document_in in = {{page_query(a->cfg, filter, programs, after, arena)}};
        struct document_row *row;
        if (!admin_call(a, &read_open_runs, &in, NULL, arena, (void *)&row, NULL))
            return false;
        const struct json_value *page = parse(a, row->document.text, arena);
        if (page == NULL)
            return false;
        skipped->others += (int64_t)json_number(json_get(page, "others"));
        skipped->pinned += (int64_t)json_number(json_get(page, "pinned"));
        if (!visit_all(&r, json_get(page, "runs")))
            return false;
        after = value_utf8(a->arena, value_text(page, "next"));
    } while (!span_is_null(after));
    return true;
}

// The inherited rows with a rewind for each action. NULL if the journal cannot be read.
static const struct json_value *unguarded_rows(const struct json_value *rows,
                                               const struct span *actions, size_t n,
                                               struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *all = json_new_copy(b, rows);
    for (size_t i = 0; i <= n; i++) {
        struct json_node *row = json_new_copy(b, json_at(rows, json_count(rows) - 1));
        struct json_node *entries = json_new_array(b), *entry = json_new_object(b);
        json_put_text(b, entry, "type", SPAN_LIT("rewind"));
        json_put_text(b, entry, "unguard", i < n ? actions[i] : SPAN_NULL);
        json_push(b, entries, entry);
        json_set(b, row, SPAN_LIT("entries"), entries);
        json_push(b, all, row);
    }
    const struct json_limits limits = {.any_number = true};
    struct json_error error;
    return json_parse(journal_for_sdk(json_build(b, all), arena), &limits, arena, &rows, &error)
               ? rows
               : NULL;
}

static size_t forgotten(const struct json_value *rows)
{
    const struct json_value *last = json_at(rows, json_count(rows) - 1);
    return json_count(json_get(json_at(json_get(last, "entries"), 0), "names"));
}

const struct json_value *history_unguarded(const struct json_value *context,
                                           const struct span *actions, size_t n,
                                           struct arena *arena)
{
    const struct json_value *rows = json_get(context, "journal");
    if (json_count(rows) == 0 || span_eq(value_text(json_at(rows, json_count(rows) - 1), "run_id"),
                                         value_text(context, "run_id")))
        return NULL;
    const struct json_value *before = unguarded_rows(rows, actions, n - 1, arena);
    const struct json_value *after = unguarded_rows(rows, actions, n, arena);
    return before != NULL && after != NULL && forgotten(after) > forgotten(before)
               ? value_with(arena, context, "journal", after)
               : NULL;
}
