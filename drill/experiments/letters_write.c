// A and C: writes of one epoch, one after the other and all at once.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/uuid.h"
#include "drill/drill_int.h"

enum { MOST_WRITERS = 16, RACE_US = 20 * 1000 * 1000 };

void letter_a(struct drill *d, struct letter *l)
{
    struct drill_pod *p;
    const char *task = task_of(l, "saves");
    char run[DRILL_ID];
    if (!pod_up(l, &p, (const char *const[]){NULL}) ||
        !submit(l, task, "drill", "", "{\"saves\":2,\"wait\":\"%s/%s\"}", d->dir, task) ||
        !run_of(l, task, run) ||
        !reach(l, "the worker has saved twice and is still in its step", "2", 30,
               "select checkpoint->>'saved' from agent_runs where run_id = '%s'", run))
        return;
    must(
        l, "epoch and revision after the acquisition (1) and two writes", "1 3", 5,
        "select l.epoch || ' ' || r.revision from agent_runs r join worker_leases l using (run_id) "
        "where run_id = '%s'",
        run);
    if (!letter_lets(l, task, 1))
        return;
    must(l, "status, epoch and revision at the end", "succeeded 1 4", 20,
         "select r.status || ' ' || l.epoch || ' ' || r.revision from agent_runs r join "
         "worker_leases l using (run_id) where run_id = '%s'",
         run);
    must(l, "refused writes", "0", 1, "select count(*) from refusals where run_id = '%s'", run);
    settles(l);
    letter_number(l, "run.succeeded events of this run", 1,
                  events_count(l, "run.succeeded", run, NULL));
}

// ---- C ----

// All at the same instant: each waits at a lock that one session holds.
static bool race(struct letter *l, struct sql_session *const *s, const char *const *sql, int n,
                 long key)
{
    struct drill *d = l->drill;
    if (*ask(d, "select pg_advisory_lock(%ld)::text", key) != '\0')
        letter_step(l, "the barrier is locked");
    bool sent = true;
    for (int i = 0; i < n; i++)
        sent =
            sent && sql_session_send(s[i], arena_printf(d->arena,
                                                        "select pg_advisory_xact_lock_shared(%ld);"
                                                        " %s",
                                                        key, sql[i]));
    bool ready =
        sent && reach(l, "writers at the barrier", arena_printf(d->arena, "%d", n), 20,
                      "select count(*) from pg_locks where locktype = 'advisory' and objid = "
                      "%ld and not granted",
                      key);
    (void)ask(d, "select pg_advisory_unlock(%ld)", key);
    for (int i = 0; i < n; i++)
        if (sql_session_wait(s[i], RACE_US) == SQL_BUSY)
            return letter_unreached(l, "writer %d got no response", i + 1);
    return ready;
}

static bool race_of(struct letter *l, const char *run, const char *owner, int n, int64_t revision)
{
    struct sql_session *s[MOST_WRITERS] = {NULL};
    const char *sql[MOST_WRITERS];
    uint32_t key;
    uuid_random_bytes(&key, sizeof key);
    bool ready = true;
    for (int i = 0; i < n; i++) {
        s[i] = act_session(l);
        ready = ready && s[i] != NULL;
        sql[i] = act_commit(l, ACT_SAVE, run, owner, 1, revision, i + 1);
    }
    ready = ready && race(l, s, sql, n, (long)(key >> 1));
    int won = 0, conflicts = 0;
    for (int i = 0; i < n && ready; i++) {
        won += strcmp(sql_session_value(s[i], 0, 0), "ok") == 0;
        conflicts += strcmp(sql_session_value(s[i], 0, 0), "revision_conflict") == 0;
    }
    for (int i = 0; i < n; i++)
        sql_session_close(s[i]);
    if (!ready)
        return false;
    letter_number(l,
                  arena_printf(l->drill->arena, "winners of %d writers with revision %lld", n,
                               (long long)revision),
                  1, won);
    letter_number(l, "writers that got revision_conflict", n - 1, conflicts);
    must(l, "the revision after it", arena_printf(l->drill->arena, "%lld", (long long)revision + 1),
         5, "select revision from agent_runs where run_id = '%s'", run);
    return true;
}

void letter_c(struct drill *d, struct letter *l)
{
    struct drill_pod *p;
    const char *task = task_of(l, "race");
    char run[DRILL_ID], owner[200];
    static const int sizes[] = {2, 4, 8, 16};
    // No lease runs out while so many wait for one row.
    if (!pod_up(l, &p, (const char *const[]){"lease.ttl_ms=60000", NULL}) ||
        !submit(l, task, "drill", "", "{\"wait\":\"%s/%s\"}", d->dir, task) ||
        !run_of(l, task, run) ||
        !reach(l, "the worker holds the run", "running 1", 30,
               "select r.status || ' ' || r.revision from agent_runs r where run_id = '%s'", run))
        return;
    snprintf(owner, sizeof owner, "%s",
             ask(d, "select owner from worker_leases where run_id = '%s'", run));
    int losers = 0;
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        if (!race_of(l, run, owner, sizes[i], (int64_t)i + 1))
            return;
        losers += sizes[i] - 1;
    }
    must(l, "refusals counted for this run and epoch", arena_printf(d->arena, "%d", losers), 5,
         "select refused from refusals where run_id = '%s' and epoch = 1 and reason = "
         "'revision_conflict'",
         run);
    must(l, "the checkpoint is one winner's, intact", "t", 5,
         "select (checkpoint->>'saved')::int between 1 and 16 from agent_runs where run_id = '%s'",
         run);
    struct sql_session *s = act_session(l);
    if (s == NULL)
        return;
    act(l, s, "the run is cancelled", act_cancel(l, task, task), "cancelled cancelled");
    sql_session_close(s);
    settles(l);
}
