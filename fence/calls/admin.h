// Bindings of the histories, statistics and operator decisions.
#ifndef HOLDFAST_FENCE_CALLS_ADMIN_H
#define HOLDFAST_FENCE_CALLS_ADMIN_H

#include "db/db.h"

struct op_story_in {
    struct span operation_id;
};
struct op_story_row {
    struct json_span story; // NULL: there is no such operation
};

// One item of any of the acts; each call takes its own members.
struct op_act {
    struct span operation_id;
    int64_t revision; // that the person looked at
    struct span verdict, who, why, remote_id;
    struct json_span result, evidence;
    struct span tool, capability;
    struct json_span declaration;
};
struct op_answer {
    enum outcome outcome;
    struct span operation_id;
    struct uuid run_id;
    struct span status;
    int64_t revision;
    struct span policy, what, detail;
};

struct op_list_in {
    struct span tool_name, tenant_id; // NULL: all
    bool running;                     // op_list only
    int64_t row_limit;
};
struct op_list_row {
    struct span operation_id, task_id, run_status, tool_name, capability;
    int32_t attempts, queries;
    struct db_time first_sent_at, escalated_at;
    struct span on_cancel, undo;
    int64_t revision;
};

// An effect that was to be undone and is not.
struct op_undo_row {
    struct span operation_id, task_id, tool_name, undo, state, undone_by;
    int64_t revision;
};

extern const struct db_call op_story, op_resolve, op_not_sent, op_cancel, op_raise, op_list, op_undos,
    op_close_undo;
extern const struct db_call *const op_calls[];
extern const size_t op_call_n;

struct story_in {
    struct span tenant, task;
    struct uuid_opt run;
    int32_t operations; // for read_short_story: the most children, and the most calls, of a run
};
struct story_row {
    struct json_span story; // NULL: there is no such task or run
};
extern const struct db_call read_story, read_short_story;

struct pause_in {
    struct span name;
    bool paused;
    struct span by, reason;
};
struct pause_row {
    enum outcome outcome;
};
extern const struct db_call pause_handler, pause_tool, pause_tenant;

// Comma-separated names of the roles that can write to the tables; null if there are none.
struct direct_writers_row {
    struct span administrators, others;
};
extern const struct db_call direct_writers;

struct stats_row {
    int64_t ready, held, parked, stranded, outbox;
    double outbox_oldest_seconds;
    struct json_span tools;
};
struct handler_row {
    struct span handler;
    int64_t ready;
    double oldest_seconds;
};
struct problem_row { /* see background/problems.sql */
    struct span kind, tenant_id, name, error;
    int64_t count, missed;
};
extern const struct db_call call_stats, call_handlers, call_problems;

#endif
