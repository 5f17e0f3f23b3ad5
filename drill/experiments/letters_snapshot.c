// O: a transaction is held open while many leases are renewed: what it costs, before, during and
// after, and that no lease is lost by it.
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "drill/drill_int.h"

enum {
    BATCH = 500,
    TTL_MS = 60000,
    CLAIMS = 40,
    LEASES = 1000,
    LEASES_LONG = 30000,
    SHORT_S = 2,
    HELD_S = 5,
    HELD_LONG_S = 180,
    ACT_US = 60 * 1000 * 1000,
};

struct renewing {
    struct letter *l;
    struct sql_session *s; // as the pods' role
    int runs;
    const char **beats; // one statement for each BATCH leases
    size_t n_beats;
};

// What a phase came to, for the report.
struct phase {
    int64_t renewed, lost, dead, bytes, wal_bytes;
    int claims;
    double claim_ms, slowest_ms;
};

static bool says(struct renewing *r, const char *what, const char *sql)
{
    if (sql_session_run(r->s, sql, ACT_US) == SQL_DONE)
        return true;
    return letter_unreached(r->l, "%s: %s", what, sql_session_error(r->s));
}

// n runs that no pod takes, by the pods' own function: their tasks are o1-r<from> and so on.
static bool made(struct renewing *r, int n)
{
    struct letter *l = r->l;
    int from = r->runs;
    r->runs += n;
    return says(
               r, "runs created",
               arena_printf(
                   l->drill->arena,
                   "select count(*) from (select array_agg('default'::text) tenant, "
                   "array_agg('%s-r' "
                   "|| n) task, array_agg(true) yes, array_agg(false) no, array_agg('drill'::text) "
                   "drill, array_agg('plan'::text) plan, array_agg(null::jsonb) none, "
                   "array_agg('{}'::jsonb) input, array_agg(gen_random_uuid()) id, array_agg(0) "
                   "zero, "
                   "array_agg(null::timestamptz) never, array_agg(null::integer) nil, "
                   "array_agg(null::text) empty from generate_series(%d, %d) n) a, lateral "
                   "%s.submit("
                   "tenant, task, task, yes, task, drill, drill, none, plan, id, input, zero, "
                   "never, "
                   "never, nil, no, no, none, empty, empty, empty) s where s.outcome = 'created'",
                   l->id, from, from + n - 1, l->drill->iface)) &&
           (strtol(sql_session_value(r->s, 0, 0), NULL, 10) == n ||
            letter_unreached(l, "%s of %d runs were created", sql_session_value(r->s, 0, 0), n));
}

static bool taken(struct renewing *r, int leases)
{
    struct letter *l = r->l;
    struct drill *d = l->drill;
    r->beats = memory_new((size_t)(leases / BATCH), sizeof *r->beats);
    while (r->runs < leases) {
        int from = r->runs;
        if (!made(r, BATCH))
            return false;
        const char *ids = arena_printf(
            d->arena, "%s",
            ask(d,
                "select array_agg(run_id)::text from agent_runs where task_id in (select '%s-r' || "
                "n from generate_series(%d, %d) n)",
                l->id, from, from + BATCH - 1));
        if (!says(r, "the runs are acquired",
                  arena_printf(d->arena,
                               "select count(*) from %s.acquire('%s/1', gen_random_uuid(), '%s', "
                               "%d, null) where outcome = 'acquired'",
                               d->iface, l->id, ids, TTL_MS)))
            return false;
        r->beats[r->n_beats++] = arena_printf(
            d->arena,
            "select count(*) filter (where outcome = 'renewed'), count(*) filter (where outcome "
            "not "
            "in ('renewed', 'busy')) from %s.renew('%s', array_fill('%s/1'::text, array[%d]), "
            "array_fill(1::bigint, array[%d]), %d)",
            d->iface, ids, l->id, BATCH, BATCH, TTL_MS);
    }
    return reach(l, "leases that are held", arena_printf(d->arena, "%d", leases), 5,
                 "select count(*) from worker_leases where owner = '%s/1' and epoch = 1", l->id);
}

// A run that is ready.
static bool claim(struct renewing *r, struct phase *p)
{
    struct drill *d = r->l->drill;
    int64_t began = clock_mono_us();
    if (!says(r, "a claim",
              arena_printf(d->arena,
                           "select outcome from %s.claim('%s/2', gen_random_uuid(), 1, %d, null)",
                           d->iface, r->l->id, TTL_MS * 5)))
        return false;
    if (strcmp(sql_session_value(r->s, 0, 0), "acquired") != 0)
        return letter_unreached(r->l, "a claim returned \"%s\"", sql_session_value(r->s, 0, 0));
    double ms = (double)(clock_mono_us() - began) / 1e3;
    p->claims++;
    p->claim_ms += ms / (double)CLAIMS;
    p->slowest_ms = ms > p->slowest_ms ? ms : p->slowest_ms;
    return true;
}

// Renewals, and in the second half of the time a claim behind each.
static bool beats(struct renewing *r, int seconds, struct phase *p)
{
    int64_t end = clock_deadline_us(seconds * CLOCK_SECOND),
            half = end - seconds * CLOCK_SECOND / 2;
    if (!made(r, CLAIMS))
        return false;
    do
        for (size_t i = 0; i < r->n_beats; i++) {
            if (!says(r, "a renewal", r->beats[i]))
                return false;
            p->renewed += strtol(sql_session_value(r->s, 0, 0), NULL, 10);
            p->lost += strtol(sql_session_value(r->s, 0, 1), NULL, 10);
            if (p->claims < CLAIMS && clock_mono_us() >= half && !claim(r, p))
                return false;
        }
    while ((clock_mono_us() < end || p->claims < CLAIMS) && drill_nap(r->l->drill, 100 * CLOCK_MS));
    return true;
}

static bool vacuumed(struct letter *l, struct phase *p)
{
    struct drill *d = l->drill;
    if (sql_session_run(d->admin, "vacuum worker_leases", ACT_US) == SQL_FAILED)
        return letter_unreached(l, "vacuum: %s", sql_session_error(d->admin));
    p->dead = ask_number(d, "select n_dead_tup from pg_stat_all_tables where relid = "
                            "'worker_leases'::regclass");
    p->bytes = ask_number(d, "select pg_relation_size('worker_leases')");
    return true;
}

static bool phase(struct renewing *r, const char *name, int seconds, struct phase *p)
{
    struct letter *l = r->l;
    int64_t before = ask_number(l->drill, "select pg_current_wal_lsn() - '0/0'");
    if (!beats(r, seconds, p) || !vacuumed(l, p))
        return false;
    p->wal_bytes = ask_number(l->drill, "select pg_current_wal_lsn() - '0/0'") - before;
    letter_step(
        l,
        "%s: %lld renewals, %lld of them refused; after VACUUM %lld dead row versions, "
        "table %lld kB; WAL of the server %lld kB; a claim takes %.2f ms, the slowest of %d "
        "%.2f ms",
        name, (long long)p->renewed, (long long)p->lost, (long long)p->dead,
        (long long)p->bytes / 1024, (long long)p->wal_bytes / 1024, p->claim_ms, CLAIMS,
        p->slowest_ms);
    letter_number(l, arena_printf(l->drill->arena, "%s: renewals that were refused", name), 0,
                  p->lost);
    return true;
}

static bool cancelled(struct renewing *r)
{
    struct letter *l = r->l;
    for (int from = 0; from < r->runs; from += BATCH)
        if (!says(
                r, "the runs are cancelled",
                arena_printf(
                    l->drill->arena,
                    "select count(*) from (select array_agg('default'::text) tenant, "
                    "array_agg('%s-r' || n) task, array_agg('c-%s-r' || n) key, array_agg(true) "
                    "yes, array_agg('drill'::text) drill, array_agg(null::uuid) any_run, "
                    "array_agg('{}'::jsonb) record from generate_series(%d, %d) n) a, lateral "
                    "%s.cancel(tenant, task, key, yes, key, drill, drill, any_run, drill, record)",
                    l->id, l->id, from, (from + BATCH < r->runs ? from + BATCH : r->runs) - 1,
                    l->drill->iface)))
            return false;
    return true;
}

static void three_phases(struct renewing *r, struct sql_session *old, int leases, int held_s)
{
    struct letter *l = r->l;
    struct phase before = {0}, during = {0}, after = {0};
    if (!phase(r, "before", SHORT_S, &before))
        return;
    if (sql_session_run(old,
                        arena_printf(l->drill->arena,
                                     "begin isolation level repeatable read; select count(*) from "
                                     "%s.worker_leases",
                                     l->drill->schema),
                        ACT_US) != SQL_DONE) {
        (void)letter_unreached(l, "the old snapshot: %s", sql_session_error(old));
        return;
    }
    letter_step(l, "a transaction is held open");
    if (!phase(r, "during", held_s, &during))
        return;
    (void)sql_session_run(old, "commit", ACT_US);
    if (during.dead < leases) {
        (void)letter_unreached(l,
                               "the open transaction did not hold back VACUUM: %lld dead row "
                               "versions are left",
                               (long long)during.dead);
        return;
    }
    if (!phase(r, "after", SHORT_S, &after))
        return;
    letter_asserts(l, after.dead < leases,
                   "dead row versions after the transaction ends and VACUUM runs",
                   arena_printf(l->drill->arena, "less than %d", leases),
                   arena_printf(l->drill->arena, "%lld", (long long)after.dead));
    must(l, "leases taken over meanwhile", "0", 1,
         "select count(*) from worker_leases l join agent_runs using (run_id) where task_id like "
         "'%s-r%%' and l.epoch <> 1",
         l->id);
    if (cancelled(r))
        settles(l);
}

void letter_o(struct drill *d, struct letter *l)
{
    struct renewing r = {.l = l};
    struct sql_session *old = NULL;
    struct drill_pod *pod;
    struct text error CLEANUP(text_free) = TEXT_EMPTY;
    bool longer = d->options->longer;
    int leases = longer ? LEASES_LONG : LEASES;
    // A pod that takes no run: it relays and sweeps.
    if (!pod_up(l, &pod, (const char *const[]){"pool.enabled=false", NULL}) ||
        (r.s = act_session(l)) == NULL)
        return;
    if (!sql_session_open(d->dsn_admin, "holdfast drill", &old, &error))
        (void)letter_unreached(l, "cannot connect as administrator: %s", text_span(&error).p);
    else if (reach(l, "the gate is open", "t", 30, "select gate_open()") && taken(&r, leases))
        three_phases(&r, old, leases, longer ? HELD_LONG_S : HELD_S);
    sql_session_close(old);
    sql_session_close(r.s);
    free(r.beats);
}
