// L: a parked run, and whoever should wake it is dead; two results at one instant; a time-out
// against an arrival.
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "drill/drill_int.h"

enum { ROUNDS = 12, WAIT_MS = 1500 };

static const char end_of[] =
    "select r.status || ' ' || l.epoch from agent_runs r join worker_leases l "
    "using (run_id) where run_id = '%s'";

// The result is committed by a pod that executes nothing, and dies with the wake-up it sent.
static bool all_killed(struct letter *l)
{
    struct drill_pod *worker, *dispatcher, *last;
    const char *task = task_of(l, "parked");
    char run[DRILL_ID];
    if (!pod_up(l, &worker, (const char *const[]){"dispatch.enabled=false", NULL}) ||
        !submit(l, task, "drill", "", "{\"tool\":\"drill_key\"}") || !run_of(l, task, run) ||
        !reach(
            l, "the run is parked, its lease released", "all", 30,
            "select wait_mode from agent_runs r join worker_leases l using (run_id) where run_id = "
            "'%s' and l.owner is null and r.woke_reason is null",
            run))
        return false;
    pod_kill(l, worker);
    if (!pod_up(l, &dispatcher, (const char *const[]){"pool.enabled=false", NULL}) ||
        !reach(
            l, "the result is committed; the run is ready and not leased", "operations", 30,
            "select woke_reason from agent_runs r join ready y using (run_id) where run_id = '%s'",
            run))
        return false;
    pod_kill(l, dispatcher);
    if (!reach(
            l, "unchanged with all pods killed", "operations", 1,
            "select woke_reason from agent_runs r join ready y using (run_id) where run_id = '%s'",
            run) ||
        !pod_up(l, &last, (const char *const[]){"pool.live_ms=0", NULL}))
        return false;
    must(l, "resumed once: status and epoch", "succeeded 2", 40, end_of, run);
    letter_number(l, "tool executions", 1,
                  remote_executed(l->drill->remote,
                                  arena_printf(l->drill->arena, "default/%s/call1/1", run)));
    return true;
}

// Both answers are held back and let go together.
static bool two_results(struct letter *l)
{
    struct drill *d = l->drill;
    const char *task = task_of(l, "two");
    char run[DRILL_ID];
    front_set(d->calls, FRONT_HOLD, 0);
    if (!submit(l, task, "drill", "", "{\"tool\":\"drill_key\",\"calls\":2}") ||
        !run_of(l, task, run) ||
        !reach(
            l, "both calls are in flight", "2", 30,
            "select count(*) from tool_operations where run_id = '%s' and status = 'dispatching'",
            run))
        return false;
    front_set(d->calls, FRONT_PASS, 0);
    must(l, "two results at one instant: resumed exactly once", "succeeded 2", 40, end_of, run);
    return true;
}

// A signal that comes about when the time is over. What was decided is recorded, and stands.
static bool timeout_or_signal(struct letter *l, int round, int64_t *signals, int64_t *timeouts)
{
    struct drill *d = l->drill;
    const char *task = task_of(l, arena_printf(d->arena, "wait%d", round));
    char run[DRILL_ID];
    if (!submit(l, task, "drill", "", "{\"signal\":\"go\",\"ms\":%d}", WAIT_MS) ||
        !run_of(l, task, run) ||
        !reach(
            l, "the run awaits a signal or timeout", "t", 20,
            "select wait_signal = 'go' and wait_until is not null from agent_runs where run_id = "
            "'%s'",
            run))
        return false;
    // At the very instant, and up to a second around it.
    int64_t left_us = ask_number(d,
                                 "select (extract(epoch from wait_until - clock_timestamp()) * "
                                 "1000000)::bigint from agent_runs where run_id = '%s'",
                                 run) +
                      (round - ROUNDS / 2) * 150 * CLOCK_MS;
    if (left_us > 0)
        usleep((useconds_t)left_us);
    const char *record =
        arena_printf(d->arena,
                     "{\"type\":\"signal\",\"task_id\":\"%s\",\"signal_id\":\"s%d\","
                     "\"name\":\"go\",\"payload\":{\"n\":%d}}",
                     task, round, round);
    if (!record_put(l, "tasks", task, span_of(record)))
        return false;
    must(l, arena_printf(d->arena, "round %d: resumed exactly once", round), "succeeded 2", 30,
         end_of, run);
    const char *woke = ask(d, "select output->>'woke' from run_data where run_id = '%s'", run);
    *signals += strcmp(woke, "signal") == 0;
    *timeouts += strcmp(woke, "timeout") == 0;
    return true;
}

void letter_l(struct drill *d, struct letter *l)
{
    int64_t signals = 0, timeouts = 0;
    if (!all_killed(l) || !two_results(l))
        return;
    for (int i = 0; i < ROUNDS; i++)
        if (!timeout_or_signal(l, i, &signals, &timeouts))
            return;
    letter_step(l, "%lld rounds were woken by the signal, %lld by the timeout", (long long)signals,
                (long long)timeouts);
    letter_number(l, "every round has one recorded reason", ROUNDS, signals + timeouts);
    if (signals == 0 || timeouts == 0) {
        letter_unreached(l, "the signal and the timeout never raced");
        return;
    }
    must(l, "runs resumed more than once", "0", 5,
         "select count(*) from worker_leases l join agent_runs r using (run_id) where task_id like "
         "'%s-wait%%' and epoch <> 2",
         l->id);
    (void)d;
    settles(l);
}
