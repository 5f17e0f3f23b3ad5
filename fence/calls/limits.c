// Bindings for overrides, and for the amounts that encrypted results report.
#include "fence/calls/limits.h"

#include "schemas/messages/rate_key.h"
#include "schemas/protect/seal.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};

const struct db_call query_limits = DB_CALL("admin_limits", params, columns, DB_READ);
const struct db_call query_overrides = DB_CALL("admin_overrides", params, columns, DB_READ);
const struct db_call set_override = DB_CALL("admin_set_override", params, columns, 0);
const struct db_call remove_override = DB_CALL("admin_remove_override", params, columns, 0);
static const struct db_call result_selectors =
    DB_CALL("result_selectors", params, columns, DB_READ);

enum outcome ledger_report_amounts(struct fence *lane, struct ledger_fact *facts, size_t n,
                                   struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *query = json_new_object(b), *ids = json_new_array(b);
    bool any = false;
    for (size_t i = 0; i < n && seal_is_on(fence_seal(lane)); i++) {
        if (span_eq_text(facts[i].verdict, "succeeded")) {
            json_push(b, ids, json_new_text(b, facts[i].operation_id));
            any = true;
        }
    }
    json_put_node(b, query, "operations", ids);
    const struct document_in in = {{json_build(b, query)}};
    struct document_row *rows = NULL;
    size_t rows_n = 0;
    enum outcome outcome =
        any ? fence_call(lane, &result_selectors, &in, NULL, arena, (void *)&rows, &rows_n)
            : OUTCOME_OK;
    const struct json_value *pointers = NULL;
    struct json_error error;
    if (outcome != OUTCOME_OK || rows_n == 0 ||
        !json_parse(rows->document.text, NULL, arena, &pointers, &error))
        return outcome;
    for (size_t i = 0; i < n; i++)
        facts[i].evidence.text = budget_report(
            facts[i].evidence.text, json_text(json_get_span(pointers, facts[i].operation_id)),
            facts[i].result.text, arena);
    return OUTCOME_OK;
}
