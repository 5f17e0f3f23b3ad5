// J: the relay is killed, doubled, made to stand still, met by a late commit, by an event that is
// too large, and by brokers that are bounced. A read_committed consumer is the judge.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/uuid.h"
#include "drill/drill_int.h"

enum {
    KILLS = 12,
    REACHED = 2,
    EACH = 24,
    LATE = 40,
    LARGE = 1500000,
    SHARDS = 8,
    CUTS = 8,
    BEYOND_US = 8000000
};

static const char waiting[] = "select count(*) from outbox_events";
static const char shards_of[] = "select count(*) from service_leases where name like 'shard:%%' "
                                "and owner like '%s/%%'";
static const char *const relay_only[] = {"pool.enabled=false",
                                         "ingest.enabled=false",
                                         "sweep.enabled=false",
                                         "dispatch.enabled=false",
                                         "relay.transaction_timeout_ms=5000",
                                         "relay.shard_ttl_ms=1000",
                                         NULL};
static const char *const no_relay[] = {"relay.enabled=false", NULL};
static const char *const quick[] = {"relay.transaction_timeout_ms=5000", "relay.shard_ttl_ms=1000",
                                    NULL};

struct relayed {
    struct letter *l;
    int sent;
};

static bool send(struct relayed *r, const char *name, int n)
{
    r->sent += n;
    return submit_plain(r->l, name, n);
}

static bool holds_shards(struct letter *l, const struct drill_pod *pod)
{
    return reach(l, arena_printf(l->drill->arena, "shards that %s holds", pod->name),
                 arena_printf(l->drill->arena, "%d", SHARDS), 30, shards_of, pod->name);
}

// While another pod makes events all the time.
static bool killed_anywhere(struct relayed *r)
{
    struct letter *l = r->l;
    struct drill_pod *pod;
    int reached = 0;
    for (int i = 0; i < KILLS && reached < REACHED; i++) {
        uint16_t n;
        uuid_random_bytes(&n, sizeof n);
        if (!pod_up(l, &pod, relay_only) || !holds_shards(l, pod) ||
            !send(r, arena_printf(l->drill->arena, "any%d-", i), EACH) ||
            !drill_nap(l->drill, n % 60 * CLOCK_MS))
            return false;
        pod_kill(l, pod);
        int64_t rows = ask_number(l->drill, waiting);
        reached += rows > 0;
        letter_step(l, "%lld events were not deleted at that instant", (long long)rows);
    }
    return reached > 0 || letter_unreached(l, "no kill interrupted a relay batch");
}

// Rows that are published and not deleted: their deletion waits for a lock.
static bool published_and_there(struct letter *l, struct sql_session *s, struct drill_pod **ret_pod)
{
    struct drill *d = l->drill;
    struct events seen;
    int64_t deadline = clock_deadline_us(30 * CLOCK_SECOND), n, there;
    if (sql_session_run(
            s,
            arena_printf(d->arena, "begin; lock table %s.outbox_events in share mode", d->schema),
            20 * CLOCK_SECOND) == SQL_FAILED)
        return letter_unreached(l, "the rows could not be locked: %s", sql_session_error(s));
    if (!pod_up(l, ret_pod, relay_only))
        return false;
    do {
        if (!events_read(l, &seen))
            return false;
        char *ids CLEANUP(memory_drop) = memory_copy_text(
            ask(d, "select coalesce(string_agg(event_id::text, ' '), '') from outbox_events"));
        n = there = 0;
        for (char *at, *id = strtok_r(ids, " ", &at); id != NULL; id = strtok_r(NULL, " ", &at)) {
            n++;
            there += event_is_read(l, id);
        }
        if (there > 0) {
            letter_step(l, "%lld of %lld events are published, and still in the database",
                        (long long)there, (long long)n);
            return true;
        }
    } while (clock_mono_us() < deadline && drill_nap(d, 200 * CLOCK_MS));
    return letter_unreached(l, "none of %lld events was published while none could be deleted",
                            (long long)n);
}

static bool made(struct relayed *r, const char *name)
{
    return send(r, name, EACH) &&
           reach(r->l, "runs that have ended", arena_printf(r->l->drill->arena, "%d", EACH), 30,
                 "select count(*) from agent_runs where task_id like '%s-%s%%' and status = "
                 "'succeeded'",
                 r->l->id, name);
}

// A pod that makes events and publishes none. Nothing is claimed before a relay has compared what
// Kafka remembers with a server that was started since, so one is there first.
static bool begun(struct relayed *r)
{
    struct letter *l = r->l;
    struct drill_pod *worker, *relay;
    return pod_up(l, &worker, no_relay) && pod_up(l, &relay, relay_only) && made(r, "first") &&
           (pod_end(l, relay) || letter_unreached(l, "%s did not exit cleanly", relay->name));
}

static bool killed_before_delete(struct relayed *r, struct sql_session *s)
{
    struct letter *l = r->l;
    struct drill_pod *pod;
    if (!made(r, "kill") || !published_and_there(l, s, &pod))
        return false;
    pod_kill(l, pod);
    (void)sql_session_run(s, "rollback", CLOCK_SECOND);
    if (!pod_up(l, &pod, relay_only))
        return false;
    must(l, "killed between publishing and deleting: the next relay deletes it all", "0", 40, "%s",
         waiting);
    return pod_end(l, pod) || letter_unreached(l, "%s did not exit cleanly", pod->name);
}

// The first stands still with a batch that is published and not deleted; another takes its shards.
static bool paused(struct relayed *r, struct sql_session *s, struct drill_pod *ret_pods[2])
{
    struct letter *l = r->l;
    struct drill_pod *first, *second;
    if (!made(r, "pause") || !published_and_there(l, s, &first) || !pod_stop(l, first))
        return false;
    ret_pods[0] = first;
    // Its statements have given up by their lock time-out: none of them deletes later.
    if (!reach(l, "its blocked statements", "0", 20,
               "select count(*) from pg_locks where relation = 'outbox_events'::regclass and not "
               "granted"))
        return false;
    (void)sql_session_run(s, "rollback", CLOCK_SECOND);
    if (!pod_up(l, &second, relay_only))
        return false;
    must(l, "one relay is paused; another takes its shards and deletes the published events", "0",
         40, "%s", waiting);
    if (!holds_shards(l, second))
        return false;
    ret_pods[1] = second;
    pod_continue(l, first);
    return pod_must_log(l, first, "the first relay resumes and detects the lost shards",
                        "relay.shard_lost", NULL, NULL, 0);
}

// Two at once, and each of them is stopped for longer than its shards' leases while events come.
static bool doubled(struct relayed *r, struct drill_pod *const pods[2])
{
    struct letter *l = r->l;
    for (int i = 0; i < 2; i++) {
        const char *name = arena_printf(l->drill->arena, "two%d-", i);
        if (!reach(
                l, "both relays hold shards", "2", 30,
                "select count(distinct split_part(owner, '/', 1)) from service_leases where name "
                "like 'shard:%%' and owner is not null and split_part(owner, '/', 1) in ('%s', "
                "'%s')",
                pods[0]->name, pods[1]->name) ||
            !send(r, name, EACH) || !pod_stop(l, pods[i]) || !holds_shards(l, pods[1 - i]))
            return false;
        pod_continue(l, pods[i]);
    }
    return true;
}

static bool late_commit(struct relayed *r, struct sql_session *s)
{
    struct letter *l = r->l;
    struct drill *d = l->drill;
    struct drill_pod *pod;
    const char *late = task_of(l, "latecomer");
    char run[DRILL_ID];
    pods_end_all(d);
    if (!pod_up(l, &pod, (const char *const[]){"pool.enabled=false", NULL}) ||
        !submit(l, late, "plan", "", "{\"steps\":[]}") || !run_of(l, late, run))
        return false;
    r->sent++;
    act(l, s, "a worker acquires", act_acquire(l, run, "late/1", 120000), "acquired epoch 1");
    (void)sql_session_run(s, "begin", CLOCK_SECOND);
    act(l, s, "it completes the run, and its transaction stays open",
        act_commit(l, ACT_SUCCEED, run, "late/1", 1, 1, 0), "ok");
    if (!pod_up(l, &pod, quick) || !send(r, "after", LATE) ||
        !reach(l, "events of later runs, published and deleted", "t", 60,
               "select count(*) = %d and (select count(*) from outbox_events) = 0 from agent_runs "
               "where task_id like '%s-after%%' and status = 'succeeded'",
               LATE, l->id) ||
        !reach(l, "some are in the same shard", "t", 5,
               "select count(*) > 0 from agent_runs where task_id like '%s-after%%' and "
               "shard_of('default', task_id, %d) = shard_of('default', '%s', %d)",
               l->id, SHARDS, late, SHARDS))
        return false;
    (void)sql_session_run(s, "commit", CLOCK_SECOND);
    return must(l, "the late commit is published too", "0", 30, "%s", waiting);
}

static bool too_large(struct relayed *r)
{
    struct letter *l = r->l;
    const char *task = task_of(l, "large");
    char run[DRILL_ID];
    if (!submit(l, task, "drill", "", "{\"output_bytes\":%d}", LARGE) || !run_of(l, task, run))
        return false;
    must(l, "a run whose output exceeds the record limit", "succeeded true", 40,
         "select r.status || ' ' || (length(x.output::text) > 1048576) from agent_runs r join "
         "run_data x using (run_id) where run_id = '%s'",
         run);
    must(l, "its event is published; the shard continues", "0", 30, "%s", waiting);
    // the same task, so the same shard
    if (!submit(l, task, "plan", "\"dedup\":\"none\",", "{\"steps\":[]}"))
        return false;
    r->sent += 2;
    return true;
}

// Requests arrive at the brokers and their answers do not come back: what the relay asked for last
// may have happened. The first time for longer than a transaction may last.
static bool unanswered(struct relayed *r)
{
    struct letter *l = r->l;
    struct drill *d = l->drill;
    struct drill_pod *pod;
    int reached = 0;
    pods_end_all(d);
    if (!brokers_front(l) || !pod_up(l, &pod, quick))
        return false;
    for (int i = 0; i < CUTS && (i == 0 || reached < REACHED); i++) {
        uint16_t n;
        uuid_random_bytes(&n, sizeof n);
        if (!send(r, arena_printf(d->arena, "cut%d-", i), EACH) || !drill_nap(d, n % 60 * CLOCK_MS))
            return false;
        brokers_set(d, FRONT_HOLD);
        bool on = drill_nap(d, i == 0 ? BEYOND_US : 300 * CLOCK_MS);
        int64_t rows = ask_number(d, waiting);
        reached += rows > 0;
        brokers_cut(d);
        brokers_set(d, FRONT_PASS);
        letter_step(l, "no Kafka response for %s: %lld events were not deleted",
                    i == 0 ? "more than the transaction timeout" : "a moment", (long long)rows);
        if (!on || !reach(l, "pending events", "0", 60, "%s", waiting))
            return false;
    }
    return reached > 0 || letter_unreached(l, "the relay never waited for Kafka");
}

static bool bounced(struct relayed *r)
{
    struct letter *l = r->l;
    struct drill_pod *pod = &l->drill->pods[l->drill->n_pods - 1];
    static const char errors[] = "holdfast_kafka_errors_total";
    int64_t before = pod_metric(pod, errors);
    if (!send(r, "before", EACH) || !letter_command(l, COMMAND_restart_kafka, 0))
        return false;
    if (!send(r, "behind", EACH))
        return false;
    must(l, "all runs finish after the broker restart, without a pod restart",
         arena_printf(l->drill->arena, "%d", 2 * EACH), 90,
         "select count(*) from agent_runs where task_id similar to '%s-(before|behind)%%' and "
         "status = 'succeeded'",
         l->id);
    int64_t met = pod_metric(pod, errors) - before;
    if (met <= 0)
        return letter_unreached(l, "the broker restart caused no error");
    letter_step(l, "the pod logged %lld Kafka errors", (long long)met);
    return true;
}

void letter_j(struct drill *d, struct letter *l)
{
    struct relayed r = {.l = l};
    struct drill_pod *relays[2];
    if (!letter_may(l))
        return;
    struct sql_session *by_admin = NULL, *by_pod = act_session(l);
    struct text error CLEANUP(text_free) = TEXT_EMPTY;
    if (!sql_session_open(d->dsn_admin, "holdfast drill", &by_admin, &error))
        (void)letter_unreached(l, "cannot connect as administrator: %s", text_span(&error).p);
    else if (by_pod != NULL && begun(&r) && killed_anywhere(&r) &&
             killed_before_delete(&r, by_admin) && paused(&r, by_admin, relays) &&
             doubled(&r, relays) && late_commit(&r, by_pod) && too_large(&r) && unanswered(&r) &&
             bounced(&r)) {
        settles(l);
        letter_number(l, "run.succeeded events", r.sent,
                      events_of_letter(l, "run.succeeded"));
        letter_number(l, "run.started events", r.sent,
                      events_of_letter(l, "run.started"));
    }
    sql_session_close(by_admin);
    sql_session_close(by_pod);
}
