// Bindings of the histories, statistics and operator decisions.
#include "fence/calls/admin.h"

static const struct db_param story_params[] = {DB_SCALAR(struct op_story_in, operation_id)};
static const struct db_column story_columns[] = {DB_COLUMN(struct op_story_row, story)};
const struct db_call op_story = DB_CALL("operation_story", story_params, story_columns, DB_READ);

#define ACT(parameter, member) DB_ITEM_AS(parameter, 0, struct op_act, member)
#define ACT_NAMED                                                                                  \
    ACT("operation_ids", operation_id), ACT("revisions", revision), ACT("who", who), ACT("why", why)
#define ANSWER(member) DB_COLUMN(struct op_answer, member)

static const struct db_param resolve_params[] = {ACT_NAMED, ACT("verdict", verdict),
                                                 ACT("remote_ids", remote_id),
                                                 ACT("results", result), ACT("evidence", evidence)};
static const struct db_column resolve_columns[] = {ANSWER(outcome), ANSWER(run_id), ANSWER(status),
                                                   ANSWER(revision), ANSWER(detail)};
const struct db_call op_resolve = DB_CALL("resolve", resolve_params, resolve_columns, 0);

static const struct db_param cancel_params[] = {ACT_NAMED, ACT("evidence", evidence)};
static const struct db_column not_sent_columns[] = {ANSWER(outcome), ANSWER(run_id), ANSWER(status),
                                                    ANSWER(revision), ANSWER(detail)};
const struct db_call op_not_sent = DB_CALL("resolve_not_sent", cancel_params, not_sent_columns, 0);
static const struct db_column cancel_columns[] = {ANSWER(outcome),  ANSWER(run_id), ANSWER(status),
                                                  ANSWER(revision), ANSWER(policy), ANSWER(what)};
const struct db_call op_cancel = DB_CALL("cancel_operation", cancel_params, cancel_columns, 0);

static const struct db_param raise_params[] = {ACT_NAMED, ACT("capability", capability),
                                               ACT("declaration", declaration)};
static const struct db_column raise_columns[] = {ANSWER(outcome), ANSWER(status), ANSWER(revision),
                                                 ANSWER(detail)};
const struct db_call op_raise = DB_CALL("raise_capability", raise_params, raise_columns, 0);

static const struct db_param list_params[] = {DB_SCALAR(struct op_list_in, tool_name),
                                              DB_SCALAR(struct op_list_in, tenant_id),
                                              DB_SCALAR(struct op_list_in, row_limit)};
#define LISTED(member) DB_COLUMN(struct op_list_row, member)
static const struct db_column list_columns[] = {
    LISTED(operation_id), LISTED(task_id),   LISTED(run_status), LISTED(tool_name),
    LISTED(capability),   LISTED(attempts),  LISTED(queries),    LISTED(first_sent_at),
    LISTED(escalated_at), LISTED(on_cancel), LISTED(undo),       LISTED(revision)};
static const struct db_param sent_params[] = {
    DB_SCALAR(struct op_list_in, tool_name), DB_SCALAR(struct op_list_in, tenant_id),
    DB_SCALAR(struct op_list_in, running), DB_SCALAR(struct op_list_in, row_limit)};
const struct db_call op_list = DB_VIEW("sent_operations", sent_params, list_columns);

#define UNDO(member) DB_COLUMN(struct op_undo_row, member)
static const struct db_column undos_columns[] = {UNDO(operation_id), UNDO(task_id), UNDO(tool_name),
                                                 UNDO(undo),         UNDO(state),   UNDO(undone_by),
                                                 UNDO(revision)};
const struct db_call op_undos = DB_VIEW("failed_undos", list_params, undos_columns);

static const struct db_param close_params[] = {ACT_NAMED, ACT("effect", verdict),
                                               ACT("evidence", evidence)};
static const struct db_column close_columns[] = {ANSWER(outcome), ANSWER(status), ANSWER(revision),
                                                 ANSWER(detail)};
const struct db_call op_close_undo = DB_CALL("close_undo", close_params, close_columns, 0);

static const struct db_param task_params[] = {
    DB_SCALAR(struct story_in, tenant),
    DB_SCALAR(struct story_in, task),
    DB_SCALAR(struct story_in, run),
};
static const struct db_column task_columns[] = {DB_COLUMN(struct story_row, story)};
const struct db_call read_story = DB_CALL("story", task_params, task_columns, DB_READ);
static const struct db_param short_params[] = {
    DB_SCALAR(struct story_in, tenant),
    DB_SCALAR(struct story_in, task),
    DB_SCALAR(struct story_in, run),
    DB_SCALAR(struct story_in, operations),
};
const struct db_call read_short_story = DB_CALL("story", short_params, task_columns, DB_READ);

#define PAUSE(kind)                                                                                \
    DB_SCALAR_AS(kind, struct pause_in, name), DB_SCALAR(struct pause_in, paused),                 \
        DB_SCALAR(struct pause_in, by), DB_SCALAR(struct pause_in, reason)
static const struct db_param handler_params[] = {PAUSE("handler")}, tool_params[] = {PAUSE("tool")};
static const struct db_column pause_columns[] = {DB_COLUMN(struct pause_row, outcome)};
const struct db_call pause_handler = DB_CALL("handler_pause", handler_params, pause_columns, 0);
const struct db_call pause_tool = DB_CALL("tool_pause", tool_params, pause_columns, 0);
static const struct db_param tenant_params[] = {PAUSE("tenant")};
const struct db_call pause_tenant = DB_CALL("tenant_pause", tenant_params, pause_columns, 0);

static const struct db_column writers_columns[] = {
    DB_COLUMN(struct direct_writers_row, administrators),
    DB_COLUMN(struct direct_writers_row, others)};
const struct db_call direct_writers = DB_CALL_BARE("direct_writers", writers_columns, DB_READ);

#define STATS(member) DB_COLUMN(struct stats_row, member)
static const struct db_column stats_columns[] = {
    STATS(ready),    STATS(held),   STATS(parked),
    STATS(stranded), STATS(outbox), STATS(outbox_oldest_seconds),
    STATS(tools),
};
const struct db_call call_stats = DB_CALL_BARE("stats", stats_columns, DB_READ);

static const struct db_column handler_columns[] = {
    DB_COLUMN(struct handler_row, handler),
    DB_COLUMN(struct handler_row, ready),
    DB_COLUMN(struct handler_row, oldest_seconds),
};
const struct db_call call_handlers = DB_CALL_BARE("handler_backlog", handler_columns, DB_READ);

static const struct db_column problem_columns[] = {
    DB_COLUMN(struct problem_row, kind),  DB_COLUMN(struct problem_row, tenant_id),
    DB_COLUMN(struct problem_row, name),  DB_COLUMN(struct problem_row, error),
    DB_COLUMN(struct problem_row, count), DB_COLUMN(struct problem_row, missed),
};
const struct db_call call_problems = DB_CALL_BARE("workflow_problems", problem_columns, DB_READ);

const struct db_call *const op_calls[] = {&op_story,   &op_resolve,   &op_cancel,     &op_raise,
                                          &read_story, &read_short_story, &call_stats,   &call_handlers, &op_list,
                                          &op_undos,   &op_close_undo, &call_problems, &op_not_sent};
const size_t op_call_n = COUNT_OF(op_calls);
