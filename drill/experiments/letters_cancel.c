// F: a cancel against an operation in each state, and against the commit that finishes the run.
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"

static const char status_of[] = "select status from tool_operations where operation_id = '%s'";
static const char run_status[] = "select status from agent_runs where run_id = '%s'";

bool cancel_by_record(struct letter *l, const char *task)
{
    const char *record = arena_printf(l->drill->arena,
                                      "{\"type\":\"cancel\",\"task_id\":\"%s\",\"reason\":\"the "
                                      "drill\"}",
                                      task);
    letter_step(l, "a record cancels %s", task);
    return record_put(l, "tasks", task, span_of(record));
}

bool reach_executed(struct letter *l, const char *operation)
{
    int64_t deadline = clock_deadline_us(2 * CLOCK_SECOND);
    if (!reach(l, "the operation is claimed", "dispatching", 30, status_of, operation))
        return false;
    while (remote_executed(l->drill->remote, operation) == 0)
        if (clock_mono_us() > deadline || !drill_nap(l->drill, 10 * CLOCK_MS))
            return letter_unreached(l, "the tool has not executed %s", operation);
    letter_step(l, "the tool has executed the call; its response is delayed");
    return true;
}

bool plan_of_one(struct letter *l, const char *task, const char *tool)
{
    return submit(l, task, "plan", "",
                  "{\"steps\":[{\"id\":\"pay\",\"tool\":\"%s\",\"request\":{\"amount\":1}}]}",
                  tool);
}

static bool planned(struct letter *l, const char *name, const char *tool, const char **ret_task,
                    char run[DRILL_ID], const char **ret_operation)
{
    *ret_task = task_of(l, name);
    if (!plan_of_one(l, *ret_task, tool) || !run_of(l, *ret_task, run))
        return false;
    *ret_operation = arena_printf(l->drill->arena, "default/%s/pay/1", run);
    return true;
}

static bool against_prepared(struct letter *l, struct drill_pod **ret_pod)
{
    struct drill *d = l->drill;
    struct drill_pod *without;
    const char *task, *operation, *neighbour;
    char run[DRILL_ID], other[DRILL_ID];
    if (!pod_up(l, &without, (const char *const[]){"dispatch.enabled=false", NULL}) ||
        !planned(l, "prepared", "drill_key", &task, run, &operation) ||
        !reach(l, "the operation is registered; no dispatcher runs", "prepared", 30, status_of,
               operation) ||
        !cancel_by_record(l, task))
        return false;
    must(l, "cancelled while prepared: the run", "cancelled", 20, run_status, run);
    must(l, "cancelled while prepared: the operation", "cancelled", 5, status_of, operation);
    if (!pod_up(l, ret_pod, (const char *const[]){NULL}) ||
        !planned(l, "neighbour", "drill_key", &task, other, &neighbour))
        return false;
    must(l, "with a dispatcher running: a later operation", "succeeded", 30, status_of, neighbour);
    letter_number(l, "executions of the cancelled one", 0, remote_executed(d->remote, operation));
    must(l, "its attempts", "0", 1,
         "select attempts from tool_operations where operation_id = '%s'", operation);
    return pod_end(l, without) || letter_unreached(l, "%s did not exit cleanly", without->name);
}

static bool against_dispatching(struct letter *l)
{
    struct drill *d = l->drill;
    const char *task, *operation;
    char run[DRILL_ID];
    front_set(d->calls, FRONT_HOLD, 0);
    if (!planned(l, "flight", "drill_key", &task, run, &operation) ||
        !reach_executed(l, operation) || !cancel_by_record(l, task))
        return false;
    must(l, "cancelled in flight: the run", "cancelled", 20, run_status, run);
    must(l, "it is not marked unexecuted", "t", 5,
         "select status in ('dispatching', 'unknown') from tool_operations where operation_id = "
         "'%s'",
         operation);
    front_set(d->calls, FRONT_PASS, 0);
    must(l, "the response settles it", "succeeded", 40, status_of, operation);
    must(l, "the run is unchanged", "cancelled", 1, run_status, run);
    letter_number(l, "tool executions", 1, remote_executed(d->remote, operation));
    return true;
}

static bool against_unknown(struct letter *l, struct drill_pod *pod)
{
    struct drill *d = l->drill;
    struct drill_pod *next;
    const char *task, *operation;
    char run[DRILL_ID];
    front_set(d->calls, FRONT_HOLD, 0);
    if (!planned(l, "doubt", "drill_bare", &task, run, &operation) || !reach_executed(l, operation))
        return false;
    pod_kill(l, pod);
    front_cut(d->calls);
    front_set(d->calls, FRONT_PASS, 0);
    if (!pod_up(l, &next, (const char *const[]){NULL}) ||
        !reach(l, "the outcome is unknown", "unknown", 40, status_of, operation) ||
        !cancel_by_record(l, task))
        return false;
    must(l, "cancelled while unknown: the run", "cancelled", 40, run_status, run);
    must(l, "the operation stays unknown, with its one attempt", "unknown 1", 1,
         "select status || ' ' || attempts from tool_operations where operation_id = '%s'",
         operation);
    letter_number(l, "tool executions", 1, remote_executed(d->remote, operation));
    return pod_end(l, next) || letter_unreached(l, "%s did not exit cleanly", next->name);
}

// One of them stands between its lock and its end, the other waits.
static void against_finish(struct letter *l, struct sql_session *a, struct sql_session *b,
                           const char *const tasks[2], char runs[2][DRILL_ID])
{
    act(l, a, "the worker acquires", act_acquire(l, runs[0], "worker/1", 60000),
        "acquired epoch 1");
    (void)sql_session_run(a, "begin", CLOCK_SECOND);
    act(l, a, "the final commit goes first",
        act_commit(l, ACT_SUCCEED, runs[0], "worker/1", 1, 1, 0), "ok");
    if (!sql_session_send(b, act_cancel(l, tasks[0], tasks[0])) || !act_waits(l, b, "the cancel"))
        return;
    (void)sql_session_run(a, "commit", CLOCK_SECOND);
    act_answers(l, b, "the losing cancel reports the final status",
                "already_terminal succeeded");

    act(l, a, "the worker acquires", act_acquire(l, runs[1], "worker/2", 60000),
        "acquired epoch 1");
    (void)sql_session_run(b, "begin", CLOCK_SECOND);
    act(l, b, "the cancel goes first", act_cancel(l, tasks[1], tasks[1]), "cancelled cancelled");
    if (!sql_session_send(a, act_commit(l, ACT_SUCCEED, runs[1], "worker/2", 1, 1, 0)) ||
        !act_waits(l, a, "the final commit"))
        return;
    (void)sql_session_run(b, "commit", CLOCK_SECOND);
    act_answers(l, a, "the losing commit", "not_running");
    must(l, "status of both runs", "succeeded cancelled", 5,
         "select (select status from agent_runs where run_id = '%s') || ' ' || (select status from "
         "agent_runs where run_id = '%s')",
         runs[0], runs[1]);
}

void letter_f(struct drill *d, struct letter *l)
{
    struct drill_pod *pod, *idle;
    const char *tasks[2] = {task_of(l, "finish"), task_of(l, "late")};
    char runs[2][DRILL_ID];
    (void)d;
    if (!against_prepared(l, &pod) || !against_dispatching(l) || !against_unknown(l, pod) ||
        !pod_up(l, &idle, (const char *const[]){"pool.enabled=false", NULL}))
        return;
    for (int i = 0; i < 2; i++)
        if (!submit(l, tasks[i], "drill", "", "{}") || !run_of(l, tasks[i], runs[i]))
            return;
    struct sql_session *a = act_session(l), *b = act_session(l);
    if (a != NULL && b != NULL)
        against_finish(l, a, b, tasks, runs);
    sql_session_close(a);
    sql_session_close(b);
    settles(l);
}
