// fence/calls/ledger_undo.c: descriptor rows of the calls about undoing.
#include "fence/calls/ledger.h"
#include "fence/calls/undone.h"

struct due_query {
    struct ledger_undo_list which;
    bool references;
};
#define LIST(member) DB_SCALAR_AS(#member, struct due_query, which.member)
static const struct db_param due_params[] = {LIST(limit), LIST(tools), LIST(after_tool),
                                             LIST(after_operation),
                                             DB_SCALAR(struct due_query, references)};
#define DUE(member) DB_COLUMN(struct ledger_undo, member)
static const struct db_column due_columns[] = {
    DUE(operation_id), DUE(kind),    DUE(tool_name),    DUE(undo_tool),    DUE(run_id),
    DUE(tenant_id),    DUE(task_id), DUE(step_id),      DUE(request_body), DUE(status),
    DUE(remote_id),    DUE(result),  DUE(external_key), DUE(declaration),
    DUE(compensation_id),
};
static const struct db_call undo_due = DB_CALL("undo_due", due_params, due_columns, DB_READ);

enum outcome ledger_undo_due(struct fence *lane, const struct ledger_undo_list *which,
                             struct arena *arena, struct ledger_undo **ret_rows, size_t *ret_n)
{
    const struct due_query query = {*which, true};
    enum outcome outcome = fence_call(lane, &undo_due, &query, NULL, arena, ret_rows, ret_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < *ret_n; i++) {
        struct ledger_undo *row = &(*ret_rows)[i];
        row->sealed_why =
            ledger_open(lane, row->operation_id, "request", &row->request_body.text, arena);
        if (span_is_null(row->sealed_why)) {
            row->sealed_why =
                ledger_open(lane, row->operation_id, "result", &row->result.text, arena);
        }
    }
    return outcome;
}

#define ACT(parameter, member) DB_ITEM_AS(parameter, 0, struct ledger_undo_act, member)
static const struct db_param compensate_params[] = {
    ACT("operation_ids", operation_id),
    ACT("kind", kind),
    ACT("tool", tool),
    ACT("body", body),
    ACT("digest", digest),
    ACT("capability", capability),
    ACT("declaration", declaration),
    ACT("external_key", external_key),
    ACT("by", by),
};
#define UNDONE(member) DB_COLUMN(struct ledger_undone, member)
static const struct db_column compensate_columns[] = {
    UNDONE(item), UNDONE(outcome), UNDONE(operation_id), UNDONE(status), UNDONE(detail)};
const struct db_call op_compensate =
    DB_CALL("compensate", compensate_params, compensate_columns, 0);

enum outcome ledger_compensate(struct fence *lane, const struct ledger_undo_act *acts, size_t n,
                               struct arena *arena, struct ledger_undone **ret_rows, size_t *ret_n)
{
    struct ledger_undo_act *sealed = arena_array(arena, n + 1, sizeof *sealed);
    for (size_t i = 0; i < n; i++) {
        sealed[i] = acts[i];
        sealed[i].body.text =
            seal_value(fence_seal(lane), acts[i].body.text,
                       seal_operation_place(acts[i].compensation_id, "request", arena), arena);
    }
    const struct db_group group = {.items = sealed, .n = n};
    return fence_call(lane, &op_compensate, NULL, &group, arena, ret_rows, ret_n);
}

static const struct db_param refused_params[] = {ACT("operation_ids", operation_id),
                                                 ACT("kind", kind), ACT("why", by)};
static const struct db_column refused_columns[] = {DB_COLUMN(struct ledger_undo_refused, item),
                                                   DB_COLUMN(struct ledger_undo_refused, outcome)};
static const struct db_call undo_refused =
    DB_CALL("undo_refused", refused_params, refused_columns, 0);

enum outcome ledger_undo_refused(struct fence *lane, const struct ledger_undo_act *acts, size_t n,
                                 struct arena *arena, struct ledger_undo_refused **ret_rows,
                                 size_t *ret_n)
{
    const struct db_group group = {.items = acts, .n = n};
    return fence_call(lane, &undo_refused, NULL, &group, arena, ret_rows, ret_n);
}

struct settled_undos {
    struct db_texts operation_ids;
};
static const struct db_param continue_params[] = {DB_SCALAR(struct settled_undos, operation_ids)};
static const struct db_column continue_columns[] = {DB_COLUMN(struct ledger_woken, run_id),
                                                    DB_COLUMN(struct ledger_woken, epoch)};
static const struct db_call continue_rollbacks =
    DB_CALL("continue_rollbacks", continue_params, continue_columns, 0);

enum outcome ledger_continue_rollbacks(struct fence *lane, struct db_texts operation_ids,
                                       struct arena *arena, struct ledger_woken **ret_rows,
                                       size_t *ret_n)
{
    const struct settled_undos in = {operation_ids};
    return fence_call(lane, &continue_rollbacks, &in, NULL, arena, ret_rows, ret_n);
}

const struct db_call *const ledger_undo_calls[] = {&undo_due, &op_compensate, &undo_refused,
                                                   &continue_rollbacks, &undone_values};
const size_t ledger_undo_call_n = COUNT_OF(ledger_undo_calls);
