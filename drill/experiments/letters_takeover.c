// B and D: another worker takes over, while the old one stands still, and while it holds the row.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"

struct stale {
    const char *writes, *beats; // tasks
    char run[DRILL_ID], beating[DRILL_ID], owner[200], successor[200];
    struct drill_pod *old, *fresh;
};

static const char state_of_run[] = "select r.status || ' ' || l.epoch || ' ' || r.revision || "
                                   "' ' || l.owner from agent_runs r join "
                                   "worker_leases l using (run_id) where run_id = '%s'";

// "writes" is answered while its pod stands still; "beats" goes on executing, so that only the
// heart speaks for it.
static bool reach_stale(struct drill *d, struct letter *l, struct stale *s)
{
    static const char both[] =
        "select count(*) from agent_runs r join worker_leases l using (run_id) "
        "where run_id in ('%s', '%s') and l.epoch = %d and r.revision = %d and "
        "r.checkpoint->>'saved' = '1'";
    s->writes = task_of(l, "writes");
    s->beats = task_of(l, "beats");
    if (!pod_up(l, &s->old, (const char *const[]){NULL}) ||
        !submit(l, s->writes, "drill", "",
                "{\"saves\":1,\"wait\":\"%s/%s\",\"tool\":\"drill_key\"}", d->dir, s->writes) ||
        !submit(l, s->beats, "drill", "", "{\"saves\":1,\"wait\":\"%s/%s\",\"tool\":\"drill_key\"}",
                d->dir, s->beats) ||
        !run_of(l, s->writes, s->run) || !run_of(l, s->beats, s->beating) ||
        !reach(l, "runs in mid-step, checkpoint saved, epoch 1, revision 2", "2", 30, both, s->run,
               s->beating, 1, 2))
        return false;
    snprintf(s->owner, sizeof s->owner, "%s",
             ask(d, "select owner from worker_leases where run_id = '%s'", s->run));
    if (!pod_stop(l, s->old) || !pod_up(l, &s->fresh, (const char *const[]){NULL}) ||
        !reach(l, "runs taken over by another pod, epoch 2, revision 3", "2", 40, both, s->run,
               s->beating, 2, 3))
        return false;
    snprintf(s->successor, sizeof s->successor, "%s",
             ask(d, "select owner from worker_leases where run_id = '%s'", s->run));
    return letter_asserts(l, strcmp(s->owner, s->successor) != 0, "the owner is another session",
                          "not the old one", s->successor);
}

static void refused_by_itself(struct letter *l, struct stale *s)
{
    static const char kept[] = "select count(*) from refusals where run_id = '%s' and epoch = 1 "
                               "and verb = '%s' and reason = "
                               "'%s' and refused >= 1 and current_epoch = 2";
    must(l, "the old worker's commit was refused and recorded", "1", 20, kept, s->run,
         "commit", "lease_lost");
    must(l, "the old worker's renewal was refused and recorded", "1", 20, kept,
         s->beating, "renew", "lost");
    pod_must_log(l, s->old, "the old worker logs the refused write", "write.refused",
                 "run_id", s->run, 0);
    pod_must_log(l, s->old, "the old worker logs the lost lease", "lease.lost", "run_id",
                 s->beating, 0);
    int64_t counted = pod_metric(s->old, "protected_write_rejected_total{reason=\"lease_lost\"");
    letter_asserts(l, counted >= 1,
                   "protected_write_rejected_total{reason=\"lease_lost\"} of the old pod",
                   "at least 1", arena_printf(l->drill->arena, "%lld", (long long)counted));
}

// As a worker that behaves badly would try them: the old owner's name and epoch, by hand.
static void refused_by_hand(struct letter *l, struct stale *s)
{
    struct sql_session *hand = act_session(l);
    if (hand == NULL)
        return;
    const char *run = s->run, *owner = s->owner;
    act(l, hand, "renew with epoch 1", act_renew(l, run, owner, 1), "lost");
    act(l, hand, "save with epoch 1", act_commit(l, ACT_SAVE, run, owner, 1, 3, 9), "lease_lost");
    act(l, hand, "complete with epoch 1", act_commit(l, ACT_SUCCEED, run, owner, 1, 3, 0),
        "lease_lost");
    act(l, hand, "fail with epoch 1", act_commit(l, ACT_FAIL, run, owner, 1, 3, 0), "lease_lost");
    act(l, hand, "park with epoch 1", act_commit(l, ACT_PARK, run, owner, 1, 3, 0), "lease_lost");
    act(l, hand, "release with epoch 1", act_release(l, run, owner, 1), "not_holder");
    sql_session_close(hand);
    must(l, "the first refusal of (run, epoch, reason) is kept with a count", "1 t", 5,
         "select count(*) || ' ' || case when bool_and(refused >= 5) then 't' else 'f' end from "
         "refusals where "
         "run_id = "
         "'%s' and epoch = 1 and verb = 'commit'",
         run);
}

void letter_b(struct drill *d, struct letter *l)
{
    struct stale s;
    int64_t requests = remote_requests(d->remote);
    if (!reach_stale(d, l, &s) || !letter_lets(l, s.writes, 1))
        return;
    const char *before = arena_printf(d->arena, "running 2 3 %s", s.successor);
    pod_continue(l, s.old);
    refused_by_itself(l, &s);
    refused_by_hand(l, &s);
    must(l, "status, epoch, revision and owner are the successor's, unchanged", before, 5,
         state_of_run, s.run);
    must(l, "operations registered so far", "0", 1,
         "select count(*) from tool_operations where run_id in ('%s', '%s')", s.run, s.beating);
    letter_number(l, "tool requests so far", 0,
                  remote_requests(d->remote) - requests);
    if (!letter_lets(l, s.writes, 2) || !letter_lets(l, s.beats, 2))
        return;
    must(l, "both runs succeed under the successor", "2", 30,
         "select count(*) from agent_runs r join worker_leases l using (run_id) where run_id in "
         "('%s', "
         "'%s') and status = 'succeeded' and l.epoch >= 2",
         s.run, s.beating);
    letter_number(l, "tool executions for the first run's intent", 1,
                  remote_executed(d->remote, arena_printf(d->arena, "default/%s/call1/1", s.run)));
    letter_number(l, "tool requests for both runs", 2, remote_requests(d->remote) - requests);
    settles(l);
    letter_number(l, "run.succeeded events of the first run", 1,
                  events_count(l, "run.succeeded", s.run, NULL));
    letter_number(l, "run.taken_over events of the first run", 1,
                  events_count(l, "run.taken_over", s.run, NULL));
}

// ---- D ----

static const char expired[] =
    "select clock_timestamp() > expires_at from worker_leases where run_id = '%s'";

static bool held(struct letter *l, struct sql_session *s, const char *run, const char *owner,
                 int64_t ttl_ms)
{
    return act(l, s, "the holder acquires", act_acquire(l, run, owner, ttl_ms), "acquired epoch 1");
}

static bool sends(struct letter *l, struct sql_session *s, const char *sql)
{
    return sql_session_send(s, sql) || letter_unreached(l, "%s", sql_session_error(s));
}

// It validates inside its lease, stands still beyond its end, commits: it wins, and the taker
// waited.
static bool holder_first(struct letter *l, struct sql_session *holder, struct sql_session *taker,
                         const char *run)
{
    if (!held(l, holder, run, "holder/1", 5000))
        return false;
    (void)sql_session_run(holder, "begin", CLOCK_SECOND);
    act(l, holder, "the holder locks, validates and writes, and does not end its transaction",
        act_commit(l, ACT_SAVE, run, "holder/1", 1, 1, 1), "ok");
    if (!reach(l, "its lease has expired", "t", 15, expired, run) ||
        !sends(l, taker, act_acquire(l, run, "taker/1", 60000)) ||
        !act_waits(l, taker, "takeover while the holder is paused"))
        return false;
    (void)sql_session_run(holder, "commit", CLOCK_SECOND);
    act_answers(l, taker, "takeover after the holder's transaction ends",
                "acquired epoch 2 takeover");
    must(l, "the holder's write precedes the takeover", "2 2 taker/1 1", 5,
         "select l.epoch || ' ' || r.revision || ' ' || l.owner || ' ' || (r.checkpoint->>'saved') "
         "from "
         "agent_runs r join worker_leases l using (run_id) where run_id = '%s'",
         run);
    return true;
}

// The holder's write waits for the take-over, and is refused.
static bool taker_first(struct letter *l, struct sql_session *holder, struct sql_session *taker,
                        const char *run)
{
    if (!held(l, holder, run, "holder/2", 1000) ||
        !reach(l, "the second lease has expired", "t", 15, expired, run))
        return false;
    (void)sql_session_run(taker, "begin", CLOCK_SECOND);
    act(l, taker, "the takeover goes first", act_acquire(l, run, "taker/2", 60000),
        "acquired epoch 2 takeover");
    if (!sends(l, holder, act_commit(l, ACT_SAVE, run, "holder/2", 1, 1, 1)) ||
        !act_waits(l, holder, "the old holder's write"))
        return false;
    (void)sql_session_run(taker, "commit", CLOCK_SECOND);
    act_answers(l, holder, "the old holder's write after the takeover commits", "lease_lost");
    must(l, "the stale write changed nothing", "2 1 taker/2 {}", 5,
         "select l.epoch || ' ' || r.revision || ' ' || l.owner || ' ' || r.checkpoint from "
         "agent_runs r "
         "join worker_leases l using (run_id) where run_id = '%s'",
         run);
    return true;
}

// A holder that never ends holds nobody for ever.
static bool bounded(struct letter *l, struct sql_session *holder, struct sql_session *taker,
                    const char *run)
{
    if (!held(l, holder, run, "holder/3", 5000))
        return false;
    (void)sql_session_run(holder, "begin", CLOCK_SECOND);
    act(l, holder, "a holder whose transaction stays open",
        act_commit(l, ACT_SAVE, run, "holder/3", 1, 1, 1), "ok");
    if (!reach(l, "the third lease has expired", "t", 15, expired, run) ||
        !sends(l, taker, act_acquire(l, run, "taker/3", 60000)) ||
        !act_waits(l, taker, "the takeover"))
        return false;
    act_answers(l, taker, "the takeover hits its lock timeout", "lock timeout");
    (void)sql_session_run(holder, "rollback", CLOCK_SECOND);
    return act(l, taker, "takeover once the lock is free",
               act_acquire(l, run, "taker/3", 60000), "acquired epoch 2 takeover");
}

static bool submit_three(struct letter *l, const char *tasks[3], char runs[3][DRILL_ID])
{
    for (int i = 0; i < 3; i++) {
        tasks[i] = task_of(l, arena_printf(l->drill->arena, "d%d", i + 1));
        if (!submit(l, tasks[i], "drill", "", "{}") || !run_of(l, tasks[i], runs[i]))
            return false;
    }
    return true;
}

void letter_d(struct drill *d, struct letter *l)
{
    struct drill_pod *p;
    const char *tasks[3];
    char runs[3][DRILL_ID];
    (void)d;
    // A pod that takes no run: the letter itself plays both workers.
    if (!pod_up(l, &p, (const char *const[]){"pool.enabled=false", NULL}) ||
        !submit_three(l, tasks, runs))
        return;
    // Nobody acquires before the relay has compared every shard with Kafka.
    if (!reach(l, "the gate is open", "t", 30, "select gate_open()"))
        return;
    struct sql_session *holder = act_session(l), *taker = act_session(l);
    if (holder != NULL && taker != NULL && holder_first(l, holder, taker, runs[0]) &&
        taker_first(l, holder, taker, runs[1]) && bounded(l, holder, taker, runs[2])) {
        static const int revisions[] = {2, 1, 1};
        for (int i = 0; i < 3; i++)
            act(l, taker, "the new owner completes the run",
                act_commit(l, ACT_SUCCEED, runs[i],
                           arena_printf(l->drill->arena, "taker/%d", i + 1), 2, revisions[i], 0),
                "ok");
        settles(l);
    }
    sql_session_close(holder);
    sql_session_close(taker);
}
