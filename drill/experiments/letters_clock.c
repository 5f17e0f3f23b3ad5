// M: the database's clock decides, also when it is wrong. A step forward ends terms early, a step
// back recovers late; what is stored stays right, and the jump is reported.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"

enum { FORWARD_S = 60, BACK_S = -3600, DAY_S = 86400, LATE_MS = 2 * DRILL_TTL_MS };

static const char state_of[] = "select status || ' ' || epoch from agent_runs join worker_leases "
                               "using (run_id) where run_id = '%s'";

// The database's clock against this machine's, in seconds.
static int64_t wrong_by(struct drill *d)
{
    int64_t there = ask_number(d, "select extract(epoch from clock_timestamp())::bigint");
    return there - clock_wall_us() / CLOCK_SECOND;
}

static bool steps(struct letter *l, long seconds)
{
    int64_t before = wrong_by(l->drill);
    if (!letter_command(l, COMMAND_step_database_clock, seconds))
        return false;
    int64_t after = wrong_by(l->drill);
    letter_step(l, "the database clock offset went from %lld s to %lld s", (long long)before,
                (long long)after);
    return llabs(after - seconds) <= 5 ||
           letter_unreached(l, "the database clock offset is %lld s, expected %ld",
                            (long long)after, seconds);
}

static bool in_mid_step(struct letter *l, const char *task, char run[DRILL_ID])
{
    return submit(l, task, "drill", "", "{\"saves\":1,\"wait\":\"%s/%s\",\"tool\":\"drill_key\"}",
                  l->drill->dir, task) &&
           run_of(l, task, run) &&
           reach(l, "a worker holds the run in mid-step, checkpoint saved", "running 1", 30,
                 "select status || ' ' || epoch from agent_runs join worker_leases using (run_id) "
                 "where run_id = '%s' and checkpoint->>'saved' = '1'",
                 run);
}

static void ends_once(struct letter *l, const char *run)
{
    struct drill *d = l->drill;
    must(l, "final status", "succeeded", 60, "select status from agent_runs where run_id = '%s'",
         run);
    letter_number(l, "tool executions for one intent", 1,
                  remote_executed(d->remote, arena_printf(d->arena, "default/%s/call1/1", run)));
}

static bool reports(struct letter *l, const struct drill_pod *pod, const char *what)
{
    return pod_must_log(l, pod, what, "clock.jumped", NULL, NULL, 0);
}

// Every term ends at once by that clock: an early take-over, and what the old term writes is
// refused.
static bool forward(struct letter *l, struct drill_pod *pod)
{
    const char *task = task_of(l, "early");
    char run[DRILL_ID], owner[200];
    if (!in_mid_step(l, task, run))
        return false;
    snprintf(owner, sizeof owner, "%s",
             ask(l->drill, "select owner from worker_leases where run_id = '%s'", run));
    if (!steps(l, FORWARD_S) || !reach(l, "taken over early, by the database's clock", "t", 30,
                                       "select epoch > 1 and owner is not null from worker_leases "
                                       "where run_id = '%s'",
                                       run))
        return false;
    struct sql_session *hand = act_session(l);
    if (hand == NULL)
        return false;
    act(l, hand, "save with the superseded epoch", act_commit(l, ACT_SAVE, run, owner, 1, 2, 9),
        "lease_lost");
    act(l, hand, "renew with it", act_renew(l, run, owner, 1), "lost");
    sql_session_close(hand);
    for (int epoch = 1; epoch <= 4; epoch++)
        if (!letter_lets(l, task, epoch))
            return false;
    ends_once(l, run);
    return reports(l, pod, "the pod reports that the database's clock has jumped forward");
}

// The holder is dead, and the clock says for an hour that its term goes on: late, and not wrong.
static bool back(struct letter *l, struct drill_pod *pod)
{
    const char *task = task_of(l, "late");
    char run[DRILL_ID];
    struct drill_pod *next;
    if (!in_mid_step(l, task, run))
        return false;
    pod_kill(l, pod);
    if (!steps(l, BACK_S) || !pod_up(l, &next, (const char *const[]){NULL}))
        return false;
    int64_t end = clock_deadline_us(LATE_MS * CLOCK_MS);
    while (clock_mono_us() < end)
        if (!drill_nap(l->drill, 100 * CLOCK_MS))
            return letter_unreached(l, "the drill was interrupted");
    must(l, "no takeover after two lease periods", "running 1", 1,
         state_of, run);
    must(l, "the lease has not expired", "t", 1,
         "select expires_at > clock_timestamp() + interval '30 minutes' from worker_leases where "
         "run_id = '%s'",
         run);
    if (!submit_plain(l, "other", 4))
        return false;
    must(l, "other runs continue", "4", 30,
         "select count(*) from agent_runs where task_id like '%s-other%%' and status = 'succeeded'",
         l->id);
    if (!steps(l, 0))
        return false;
    must(l, "one takeover after the clock is restored", "running 2", 60, state_of, run);
    if (!letter_lets(l, task, 2))
        return false;
    ends_once(l, run);
    return reports(l, next, "the pod reports that the database's clock has jumped back");
}

// A pod that believes it is tomorrow, beside nobody.
static bool wrong_pod(struct letter *l, long seconds)
{
    struct drill *d = l->drill;
    const char *task = task_of(l, seconds > 0 ? "tomorrow" : "yesterday");
    const char *line =
        command_with_seconds(d->arena, d->commands.lines[COMMAND_wrong_pod_clock], seconds);
    char run[DRILL_ID];
    pods_end_all(d);
    struct drill_pod *pod = pod_start_under(l, line, (const char *const[]){"pool.live_ms=0", NULL});
    if (pod == NULL || !pod_ready(l, pod))
        return false;
    if (!in_mid_step(l, task, run))
        return false;
    int64_t apart_s = 0, deadline = clock_deadline_us(15 * CLOCK_SECOND);
    do
        apart_s = pod_metric(pod, "holdfast_db_clock_offset_seconds");
    while (llabs(apart_s + seconds) > 60 && clock_mono_us() < deadline &&
           drill_nap(d, 100 * CLOCK_MS));
    if (llabs(apart_s + seconds) > 60)
        return letter_unreached(l, "the pod clock offset is %lld s, expected %ld",
                                (long long)-apart_s, seconds);
    letter_step(l, "%s runs with a clock offset of %ld s", pod->name, seconds);
    if (!letter_lets(l, task, 1))
        return false;
    ends_once(l, run);
    must(l, "one epoch before the tool call and one after it", "succeeded 2", 1, state_of,
         run);
    must(l, "the lease uses the database clock", "t", 1,
         "select abs(extract(epoch from updated_at - clock_timestamp())) < 3600 from worker_leases "
         "where run_id = '%s'",
         run);
    return reports(l, pod, "the pod reports the clock skew");
}

void letter_m(struct drill *d, struct letter *l)
{
    struct drill_pod *pod;
    (void)d;
    // As on a lost host, only the clock may end this pod's lease.
    const char *const settings[] = {"lease.takeover_grace_ms=0", NULL};
    if (!letter_may(l) || !pod_up(l, &pod, settings) || !steps(l, 0) || !forward(l, pod) ||
        !steps(l, 0) || !back(l, pod) || !wrong_pod(l, DAY_S) || !wrong_pod(l, -DAY_S))
        return;
    settles(l);
}
