#include "fence/calls/approvals.h"

#include "base/log.h"
#include "schemas/protect/tool_key.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};

const struct db_call query_approvals = DB_CALL("admin_approvals", params, columns, DB_READ);
const struct db_call decide_approval = DB_CALL("admin_decide_approval", params, columns, 0);
const struct db_call lift_approval = DB_CALL("admin_lift_approval", params, columns, 0);
static const struct db_call require_approval = DB_CALL("require_approval", params, columns, 0);

enum outcome fence_require_approvals(struct fence *lane, const struct config *cfg,
                                     struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *tools = json_new_object(b);
    bool any = false;
    for (size_t i = 0; i < cfg->n_tools; i++) {
        const struct config_tool *t = &cfg->tools[i];
        if (t->approval != APPROVAL_REQUIRED && !config_tool_has_budget(t))
            continue;
        json_put_raw(b, tools, t->name, tool_declaration(t, arena));
        any = true;
    }
    const struct document_in in = {{json_build(b, tools)}};
    struct document_row *rows = NULL;
    size_t n = 0;
    enum outcome outcome =
        any ? fence_call(lane, &require_approval, &in, NULL, arena, (void *)&rows, &n) : OUTCOME_OK;
    const struct json_value *reply = NULL;
    struct json_error error;
    if (outcome == OUTCOME_OK && n > 0 &&
        json_parse(rows->document.text, NULL, arena, &reply, &error))
        for (struct json_iter it = json_iter(json_get(reply, "warnings")); json_next(&it);)
            log_event(LOG_WARN, "budget.ambiguous", LOG_SPAN("detail", json_text(it.value)));
    return outcome;
}
