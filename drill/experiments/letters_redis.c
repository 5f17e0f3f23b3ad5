// N: Redis is advice. It is away, dark, slow, flushed, it lies, is stopped and has no memory left:
// no run is lost, taken twice or executed twice.
#include <string.h>

#include "base/clock.h"
#include "drill/drill_int.h"
#include "fence/prefilter.h"

enum { EACH = 12, HELD = 6, SLOW_MS = 120 };

static const char won[] = "holdfast_prefilter_total{outcome=\"won\"";
static const char lost[] = "holdfast_prefilter_total{outcome=\"lost\"";
static const char bypassed[] = "holdfast_prefilter_total{outcome=\"bypassed\"";

struct advice {
    struct letter *l;
    struct drill_pod *pods[2];
    int rounds, ended;
};

static int64_t counted(const struct advice *a, const char *series)
{
    return pod_metric(a->pods[0], series) + pod_metric(a->pods[1], series);
}

static bool redis_says(struct letter *l, const char *command[], char *ret, size_t size)
{
    return redis_ask(l->drill->cfg, command, ret, size) ||
           letter_unreached(l, "Redis does not respond");
}

// Redis is asked again, and answers: what a round counts is of that round.
static bool heals(struct advice *a)
{
    struct letter *l = a->l;
    int64_t before = counted(a, won), deadline = clock_deadline_us(25 * CLOCK_SECOND);
    while (clock_mono_us() < deadline) {
        a->ended++;
        if (!submit_plain(l, arena_printf(l->drill->arena, "heal%d-", a->rounds++), 1) ||
            !drill_nap(l->drill, 100 * CLOCK_MS))
            return false;
        if (counted(a, won) > before)
            return true;
    }
    return letter_unreached(l, "Redis is up, but no pod uses it");
}

static void all_end(struct advice *a, const char *when, const char *name, int n, int term)
{
    struct letter *l = a->l;
    a->ended += n;
    must(l, arena_printf(l->drill->arena, "%s: runs that succeeded in epoch %d", when, term),
         arena_printf(l->drill->arena, "%d", n), 60,
         "select count(*) from agent_runs r join worker_leases l using (run_id) where task_id like "
         "'%s-%s%%' and status = 'succeeded' and l.epoch = %d",
         l->id, name, term);
}

// While Redis is like that; then it is asked again.
static bool round_of(struct advice *a, const char *when, const char *name)
{
    struct letter *l = a->l;
    int64_t before = counted(a, bypassed);
    if (!submit_plain(l, name, EACH))
        return false;
    all_end(a, when, name, EACH, 1);
    int64_t met = counted(a, bypassed) - before;
    letter_step(l, "%s: %lld acquisitions bypassed Redis", when, (long long)met);
    return met > 0 || letter_unreached(l, "%s: no pod noticed", when);
}

static bool behind_front(struct advice *a, enum front_mode mode, const char *when, const char *name)
{
    struct letter *l = a->l;
    if (!heals(a))
        return false;
    front_set(l->drill->redis, mode, mode == FRONT_SLOW ? SLOW_MS : 0);
    if (mode == FRONT_REFUSE)
        front_cut(l->drill->redis);
    letter_step(l, "%s", when);
    bool reached = round_of(a, when, name);
    front_set(l->drill->redis, FRONT_PASS, 0);
    return reached;
}

// Runs that are held, each with its key. Redis forgets all of them.
static bool flushed(struct advice *a)
{
    struct letter *l = a->l;
    struct drill *d = l->drill;
    char answer[128];
    if (!heals(a))
        return false;
    for (int i = 0; i < HELD; i++) {
        const char *task = task_of(l, arena_printf(d->arena, "flush%d", i));
        if (!submit(l, task, "drill", "", "{\"wait\":\"%s/%s\"}", d->dir, task))
            return false;
    }
    if (!reach(l, "leased runs", arena_printf(d->arena, "%d", HELD), 30,
               "select count(*) from agent_runs r join worker_leases l using (run_id) where "
               "task_id like '%s-flush%%' and l.owner is not null and status = 'running'",
               l->id) ||
        !redis_says(l,
                    (const char *[]){"EVAL",
                                     "local c,n='0',0 repeat local r=redis.call('scan',c,"
                                     "'match',ARGV[1],'count',1000) c=r[1] for _,k in ipairs(r[2]) "
                                     "do n=n+redis.call('del',k) end until c=='0' return n",
                                     "0", arena_printf(d->arena, "%s:*", d->prefix), NULL},
                    answer, sizeof answer))
        return false;
    letter_step(l, "deleted the drill's Redis keys: %s", answer);
    if (answer[0] != ':' || strcmp(answer, ":0") == 0)
        return letter_unreached(l, "no Redis key to delete: %s", answer);
    for (int i = 0; i < HELD; i++)
        if (!letter_lets(l, task_of(l, arena_printf(d->arena, "flush%d", i)), 1))
            return false;
    all_end(a, "flushed", "flush", HELD, 1);
    return true;
}

// Somebody has their next term, says Redis of parked runs that nobody has.
static bool lying(struct advice *a)
{
    struct letter *l = a->l;
    struct drill *d = l->drill;
    char answer[128], run[DRILL_ID];
    int64_t before = counted(a, lost);
    if (!heals(a))
        return false;
    for (int i = 0; i < HELD; i++) {
        const char *task = task_of(l, arena_printf(d->arena, "lie%d", i));
        if (!submit(l, task, "drill", "", "{\"signal\":\"go\",\"ms\":120000}") ||
            !run_of(l, task, run) ||
            !reach(l, "a run parked in its first epoch", "t", 30,
                   "select wait_signal = 'go' and epoch = 1 and owner is null from agent_runs join "
                   "worker_leases using (run_id) where run_id = '%s'",
                   run) ||
            !redis_says(l,
                        (const char *[]){"SET",
                                         arena_printf(d->arena, "%s:run:%s:2", d->prefix, run),
                                         "somebody/else", "PX", "120000", NULL},
                        answer, sizeof answer))
            return false;
    }
    letter_step(l, "Redis wrongly reports %d parked runs as leased", HELD);
    for (int i = 0; i < HELD; i++) {
        const char *task = task_of(l, arena_printf(d->arena, "lie%d", i));
        if (!record_put(l, "tasks", task,
                        span_of(arena_printf(d->arena,
                                             "{\"type\":\"signal\",\"task_id\":\"%s\","
                                             "\"signal_id\":\"%s\",\"name\":\"go\"}",
                                             task, task))))
            return false;
    }
    all_end(a, "lying", "lie", HELD, 2);
    int64_t met = counted(a, lost) - before;
    letter_step(l, "%lld acquisitions were skipped; polling claimed the runs", (long long)met);
    return met > 0 || letter_unreached(l, "no pod looked up a run with a false Redis key");
}

static bool full(struct advice *a)
{
    struct letter *l = a->l;
    char answer[128];
    if (!heals(a) || !letter_command(l, COMMAND_redis_fill, 0) ||
        !redis_says(l,
                    (const char *[]){"SET",
                                     arena_printf(l->drill->arena, "%s:full", l->drill->prefix),
                                     "1", NULL},
                    answer, sizeof answer))
        return false;
    if (strncmp(answer, "-OOM", 4) != 0)
        return letter_unreached(l, "Redis accepts writes after redis_fill: %s", answer);
    return round_of(a, "out of memory", "full") && letter_command(l, COMMAND_redis_empty, 0);
}

static bool stopped(struct advice *a)
{
    struct letter *l = a->l;
    char answer[128];
    if (!heals(a) || !letter_command(l, COMMAND_redis_stop, 0))
        return false;
    if (redis_ask(l->drill->cfg, (const char *[]){"PING", NULL}, answer, sizeof answer))
        return letter_unreached(l, "Redis responds after redis_stop: %s", answer);
    return round_of(a, "stopped", "stopped") && letter_command(l, COMMAND_redis_start, 0);
}

void letter_n(struct drill *d, struct letter *l)
{
    static const char *const sets[] = {"redis.key_life=lease", "redis.timeout_ms=100",
                                       "pool.lease_on_submit=false", NULL};
    struct advice a = {.l = l};
    if (d->redis == NULL)
        letter_misses(l, "redis.url");
    if (!letter_may(l) || !pod_up(l, &a.pods[0], sets) || !pod_up(l, &a.pods[1], sets) ||
        !behind_front(&a, FRONT_REFUSE, "away", "away") ||
        !behind_front(&a, FRONT_DARK, "dark", "dark") ||
        !behind_front(&a, FRONT_SLOW, "slow", "slow") || !flushed(&a) || !lying(&a) || !full(&a) ||
        !stopped(&a) || !heals(&a))
        return;
    settles(l);
    must(l, "take-overs", "0", 1,
         "select count(*) from worker_leases l join agent_runs r using (run_id) where task_id like "
         "'%s-%%' and l.epoch > case when task_id like '%s-lie%%' then 2 else 1 end",
         l->id, l->id);
    must(l, "refused writes", "0", 1,
         "select count(*) from refusals join agent_runs using (run_id) where task_id like '%s-%%'",
         l->id);
    letter_number(l, "run.succeeded events", a.ended,
                  events_of_letter(l, "run.succeeded"));
}
