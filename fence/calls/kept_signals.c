#include "fence/calls/kept_signals.h"

#include "fence/calls/repair.h"
#include "fence/fence_int.h"
#include "schemas/messages/journal_signals.h"

struct journal_row {
    int32_t item;
    struct uuid run_id;
};

static const struct db_param params[] = {
    DB_ITEM_AS("tenant", 0, struct fence_retry_item, of.tenant),
    DB_ITEM_AS("task", 0, struct fence_retry_item, of.task),
    DB_ITEM(0, struct fence_retry_item, run_id),
};
static const struct db_column columns[] = {DB_COLUMN(struct journal_row, item),
                                           DB_COLUMN(struct journal_row, run_id)};
static const struct db_call call = DB_CALL("retry_journals", params, columns, DB_READ);

// Adds the run's counts to `kept`. The journal is freed, because a batch may read many.
static enum outcome read_journal(struct fence *f, struct span tenant, struct uuid run_id,
                                 struct json_builder *b, struct json_node *kept)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    char run[UUID_TEXT_SIZE];
    uuid_format(run_id, run);
    const struct document_in in = {
        {span_of(arena_printf(scratch, "{\"run\": \"%s\", \"inherited\": true}", run))}};
    struct document_row *row = NULL;
    size_t n = 0;
    enum outcome o = fence_call(f, &query_journal, &in, NULL, scratch, (void *)&row, &n);
    if (o != OUTCOME_OK || n != 1)
        return o == OUTCOME_OK ? OUTCOME_DB_BUG : o;

    const struct seal_scope scope = {.tenant = tenant};
    const struct json_limits limits = {.any_number = true};
    const struct json_value *journal;
    struct json_error error;
    struct span text, why;
    if (seal_document(fence_seal(f), SEAL_ACT_OPEN, row->document.text, &scope, scratch, &text,
                      &why) != SEAL_OPENED ||
        !json_parse(text, &limits, scratch, &journal, &error))
        return OUTCOME_OK;
    const struct journal_entry *entries =
        journal_entries(json_get(journal, "rows"), SPAN_NULL, scratch, &n);
    json_set(b, kept, span_of(run), journal_kept_signals(entries, n, b, scratch));
    return OUTCOME_OK;
}

enum outcome fence_read_kept_signals(struct fence *f, struct fence_retry_item *items, size_t n,
                                     struct arena *arena)
{
    const struct db_group group = {items, n};
    struct journal_row *rows = NULL;
    size_t row_n = 0, at = 0;
    enum outcome o = fence_call(f, &call, NULL, &group, arena, (void *)&rows, &row_n);
    for (size_t i = 0; o == OUTCOME_OK && i < n; i++) {
        struct json_builder *b = json_builder_new(arena);
        struct json_node *kept = json_new_object(b);
        for (; o == OUTCOME_OK && at < row_n && rows[at].item == (int32_t)i + 1; at++)
            o = read_journal(f, items[i].of.tenant, rows[at].run_id, b, kept);
        items[i].kept.text = json_build(b, kept);
    }
    return o;
}
