// G: a late response, a late wake-up and a late intent of an old run arrive while a new run is at
// work.
#include <string.h>

#include "drill/drill_int.h"

static const char status_of[] = "select status from tool_operations where operation_id = '%s'";
static const char run_status[] = "select status from agent_runs where run_id = '%s'";

struct pair {
    const char *task, *operation;
    char old[DRILL_ID], fresh[DRILL_ID];
};

// The old run's only operation is on its way; its answer is held back.
static bool old_run(struct letter *l, const char *name, struct pair *p)
{
    struct drill *d = l->drill;
    p->task = task_of(l, name);
    front_set(d->calls, FRONT_HOLD, 0);
    if (!plan_of_one(l, p->task, "drill_bare") || !run_of(l, p->task, p->old))
        return false;
    p->operation = arena_printf(d->arena, "default/%s/pay/1", p->old);
    return reach_executed(l, p->operation);
}

// The old run is cancelled, and the task gets a new one that stands in mid-step.
static bool new_run(struct letter *l, struct pair *p)
{
    struct drill *d = l->drill;
    if (!cancel_by_record(l, p->task) ||
        !reach(l, "the old run is cancelled", "cancelled", 30, run_status, p->old) ||
        !submit(l, p->task, "drill", "\"dedup\":\"none\",\"allow_unsettled\":true,",
                "{\"saves\":1,\"wait\":\"%s/%s\"}", d->dir, p->task) ||
        !reach(l, "the task has a second run", "2", 30,
               "select count(*) from agent_runs where task_id = '%s'", p->task) ||
        !run_of(l, p->task, p->fresh))
        return false;
    return reach(
        l, "the new run is in a step", "running 1 2 1", 30,
        "select r.status || ' ' || l.epoch || ' ' || r.revision || ' ' || "
        "(r.checkpoint->>'saved') from agent_runs r join worker_leases l using (run_id) where "
        "run_id = '%s'",
        p->fresh);
}

static void is_unchanged(struct letter *l, const char *when, const struct pair *p)
{
    must(
        l, arena_printf(l->drill->arena, "%s: the new run", when), "running 1 2 1", 1,
        "select r.status || ' ' || l.epoch || ' ' || r.revision || ' ' || (r.checkpoint->>'saved') "
        "from agent_runs r join worker_leases l using (run_id) where run_id = '%s'",
        p->fresh);
    must(l, arena_printf(l->drill->arena, "%s: the old run", when), "cancelled", 1, run_status,
         p->old);
}

// An intent of nothing behind the late one: once it is a dead letter, the late one was read, too.
static bool late_hints(struct letter *l, const struct pair *p)
{
    struct drill *d = l->drill;
    int64_t dead = records_count(l, "dead-letters", p->old, NULL);
    const char *digest =
        arena_printf(d->arena, "%s",
                     ask(d, "select request_digest from tool_operations where operation_id = '%s'",
                         p->operation));
    static const char *const operations[] = {"pay", "nothing"};
    for (int i = 0; i < 2; i++) {
        const char *wake = arena_printf(d->arena, "{\"run_id\":\"%s\",\"epoch\":%d}",
                                        i == 0 ? p->old : p->fresh, i == 0 ? 2 : 1);
        const char *intent = arena_printf(d->arena,
                                          "{\"operation_id\":\"default/%s/%s/1\",\"run_id\":\"%s\","
                                          "\"tool_name\":\"drill_bare\",\"request_digest\":\"%s\"}",
                                          p->old, operations[i], p->old, digest);
        if (!record_put(l, "wakeups", p->old, span_of(wake)) ||
            !record_put(l, "intents", p->old, span_of(intent)))
            return false;
    }
    letter_step(l, "late wake-ups and late intents of the old run were sent");
    for (int i = 0; i < 200; i++) {
        if (records_count(l, "dead-letters", p->old, NULL) > dead)
            return true;
        if (!drill_nap(d, 100000))
            break;
    }
    return letter_unreached(l, "the invalid intent was not dead-lettered");
}

static bool late_response(struct letter *l, struct pair *p)
{
    struct drill *d = l->drill;
    if (!old_run(l, "response", p) || !new_run(l, p))
        return false;
    front_set(d->calls, FRONT_PASS, 0);
    must(l, "the late response is recorded for the old run's operation", "t", 30,
         "select status in ('succeeded', 'unknown') and exists (select from operation_evidence e "
         "where "
         "e.operation_id = o.operation_id and kind in ('response', 'late', 'timeout')) from "
         "tool_operations o where operation_id = '%s'",
         p->operation);
    is_unchanged(l, "after the late response", p);
    if (!late_hints(l, p))
        return false;
    is_unchanged(l, "after late wake-ups and intents", p);
    letter_number(l, "executions of the old run's operation", 1,
                  remote_executed(d->remote, p->operation));
    return letter_lets(l, p->task, 1) &&
           must(l, "the new run finishes", "succeeded", 30, run_status, p->fresh);
}

// The dispatcher stands still until its claim has run out, and then reports.
static bool late_dispatcher(struct letter *l, struct drill_pod *old, struct pair *p)
{
    struct drill *d = l->drill;
    struct drill_pod *next;
    if (!old_run(l, "claim", p) || !pod_stop(l, old) ||
        !pod_up(l, &next, (const char *const[]){NULL}) ||
        !reach(l, "the claim has expired", "unknown", 60, status_of, p->operation) ||
        !new_run(l, p))
        return false;
    front_set(d->calls, FRONT_PASS, 0);
    pod_continue(l, old);
    must(l, "a result after the claim is recorded as late evidence", "t", 30,
         "select count(*) > 0 from operation_evidence where operation_id = '%s' and kind = 'late'",
         p->operation);
    is_unchanged(l, "after the late report", p);
    letter_number(l, "executions of the old run's operation", 1,
                  remote_executed(d->remote, p->operation));
    return letter_lets(l, p->task, 1) &&
           must(l, "the new run finishes", "succeeded", 40, run_status, p->fresh);
}

void letter_g(struct drill *d, struct letter *l)
{
    struct drill_pod *pod;
    struct pair first, second;
    (void)d;
    if (!pod_up(l, &pod, (const char *const[]){NULL}) || !late_response(l, &first) ||
        !late_dispatcher(l, pod, &second))
        return;
    settles(l);
    letter_number(l, "run.cancelled events of the old run", 1,
                  events_count(l, "run.cancelled", first.old, NULL));
    letter_number(l, "run.succeeded events of the new run", 1,
                  events_count(l, "run.succeeded", first.fresh, NULL));
}
