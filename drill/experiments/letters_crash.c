// E: the remote has acted, and who asked it dies before it could write that down.
#include <string.h>

#include "drill/drill_int.h"

static const char status_of[] = "select status from tool_operations where operation_id = '%s'";

// The answer is held back on its way, so the kill comes after the effect and before the record.
static bool kill_after_effect(struct letter *l, const char *task, const char *tool,
                              char run[DRILL_ID], const char **ret_operation)
{
    struct drill *d = l->drill;
    struct drill_pod *p;
    front_set(d->calls, FRONT_HOLD, 0);
    if (!pod_up(l, &p, (const char *const[]){NULL}) || !plan_of_one(l, task, tool) ||
        !run_of(l, task, run))
        return false;
    const char *operation = *ret_operation = arena_printf(d->arena, "default/%s/pay/1", run);
    if (!reach_executed(l, operation))
        return false;
    if (strcmp(ask(d, status_of, operation), "dispatching") != 0)
        return letter_unreached(l, "the dispatcher had given up before it was killed");
    pod_kill(l, p);
    if (strcmp(ask(d, status_of, operation), "dispatching") != 0)
        return letter_unreached(l, "the record was written before the kill");
    letter_step(l, "the tool has executed once; the operation is still dispatching");
    front_cut(d->calls);
    front_set(d->calls, FRONT_PASS, 0);
    return true;
}

static bool crash_with_key(struct letter *l)
{
    struct drill *d = l->drill;
    const char *task = task_of(l, "key"), *operation;
    char run[DRILL_ID];
    struct drill_pod *p;
    if (!kill_after_effect(l, task, "drill_key", run, &operation) ||
        !pod_up(l, &p, (const char *const[]){NULL}))
        return false;
    must(l, "with an idempotency key: final status and attempts", "succeeded 2", 60,
         "select status || ' ' || attempts from tool_operations where operation_id = '%s'",
         operation);
    must(l, "final status", "succeeded", 30, "select status from agent_runs where run_id = '%s'",
         run);
    letter_number(l, "tool executions", 1, remote_executed(d->remote, operation));
    must(l, "it was unknown in between, with evidence", "t", 5,
         "select count(*) > 0 from operation_evidence where operation_id = '%s' and kind = "
         "'expired'",
         operation);
    return pod_end(l, p) || letter_unreached(l, "the second pod did not exit cleanly");
}

static bool crash_without(struct letter *l)
{
    struct drill *d = l->drill;
    const char *task = task_of(l, "bare"), *operation;
    char run[DRILL_ID];
    struct drill_pod *p;
    if (!kill_after_effect(l, task, "drill_bare", run, &operation) ||
        !pod_up(l, &p, (const char *const[]){NULL}))
        return false;
    must(l, "without any capability: the operation's state and its attempts", "unknown 1", 60,
         "select status || ' ' || attempts from tool_operations where operation_id = '%s'",
         operation);
    if (!reach(l, "all backoffs have elapsed (8 s after it became unknown)", "t", 30,
               "select clock_timestamp() > updated_at + interval '8 seconds' from tool_operations "
               "where "
               "operation_id = '%s'",
               operation))
        return false;
    must(l, "it stays unknown and is not resent", "unknown 1", 1,
         "select status || ' ' || attempts from tool_operations where operation_id = '%s'",
         operation);
    letter_number(l, "tool executions", 1, remote_executed(d->remote, operation));
    must(l, "the run awaits an operator", "running", 1,
         "select status from agent_runs where run_id = '%s'", run);
    must(l, "evidence is kept", "t", 1,
         "select count(*) > 0 from operation_evidence where operation_id = '%s'", operation);
    struct sql_session *s = act_session(l);
    if (s == NULL)
        return false;
    act(l, s, "the run is cancelled", act_cancel(l, task, task), "cancelled cancelled");
    sql_session_close(s);
    must(l, "the operation after the cancel", "unknown", 5, status_of,
         operation);
    return true;
}

void letter_e(struct drill *d, struct letter *l)
{
    (void)d;
    if (crash_with_key(l) && crash_without(l)) {
        settles(l);
        letter_number(l, "events operation.unknown on the result topic (both operations)", 2,
                      events_count(l, "operation.unknown", NULL, task_of(l, "key")) +
                          events_count(l, "operation.unknown", NULL, task_of(l, "bare")));
    }
}
