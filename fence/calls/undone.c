#include "fence/calls/undone.h"

static const struct db_param params[] = {DB_SCALAR(struct undone_query, operation_id)};
#define CALL(member) DB_COLUMN(struct undone_call, member)
static const struct db_column columns[] = {
    CALL(operation_id), CALL(tool_name), CALL(run_id),       CALL(tenant_id),
    CALL(task_id),      CALL(step_id),   CALL(request_body), CALL(remote_id),
    CALL(result),       CALL(result_of), CALL(external_key), CALL(declaration),
};
const struct db_call undone_values = DB_CALL("undone_values", params, columns, DB_READ);

struct span undone_read(struct fence *lane, struct span operation_id, struct arena *arena,
                        struct undone_call **ret)
{
    const struct undone_query query = {operation_id};
    struct undone_call *rows = nullptr;
    size_t n = 0;
    *ret = nullptr;
    if (fence_call(lane, &undone_values, &query, nullptr, arena, &rows, &n) != OUTCOME_OK)
        return span_of(arena_printf(arena, "cannot read the undone call: %s", fence_error(lane)));
    if (n == 0)
        return SPAN_NULL;
    *ret = rows;
    struct span why =
        ledger_open(lane, rows->operation_id, "request", &rows->request_body.text, arena);
    return span_is_null(why)
               ? ledger_open(lane, rows->result_of, "result", &rows->result.text, arena)
               : why;
}
