/* pool: puts the threads together, and takes them apart in an order in which nothing is lost. */
#include "pool/pool.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/log.h"
#include "base/memory.h"
#include "broker/routes.h"
#include "fence/prefilter.h"
#include "pool/handlers/handler_int.h"
#include "pool/ingest/peers_int.h"
#include "pool/ingest/progress_int.h"
#include "pool/ingest/record_int.h"
#include "pool/ingest/replay_int.h"
#include "pool/ingest/throttle_int.h"
#include "pool/pool_int.h"

/* After the grace period: told to stop, given back. */
#define DRAIN_US (3 * CLOCK_SECOND)
#define CALLS_POLL_US (50 * CLOCK_MS)
enum { FLUSH_MS = 2000 };

/* ---- sleeping ---- */

uint64_t pool_wakes(struct pool *p)
{
    LOCK_SCOPE(&p->sleep_lock);
    return p->wakes;
}

void pool_sleep_until(struct pool *p, uint64_t wakes, int64_t deadline_us)
{
    LOCK_SCOPE(&p->sleep_lock);
    while (p->wakes == wakes)
        if (!condition_wait_until(&p->wake_sleepers, &p->sleep_lock, deadline_us))
            return;
}

void pool_wake_sleepers(struct pool *p)
{
    LOCK_SCOPE(&p->sleep_lock);
    p->wakes++;
    condition_broadcast(&p->wake_sleepers);
}

/* ---- telling ---- */

void pool_run_updated(struct pool *p, const struct fence_update *update)
{
    if (update != NULL)
        live_hand_over(p->live, update);
    else
        call_lines_serve(p->call_lines);
}

int64_t pool_database_now_us(const struct pool *p)
{
    int64_t base_us = atomic_load(&p->clock_base_us);
    return base_us != 0 ? base_us + clock_mono_us() : clock_wall_us();
}

void pool_tell_events(const struct pool *p)
{
    if (p->told.events != NULL)
        p->told.events(p->told.opaque);
}

void pool_tell_starts(const struct pool *p)
{
    if (p->told.starts != NULL)
        p->told.starts(p->told.opaque);
}

void pool_tell_intents(const struct pool *p)
{
    if (p->told.intents != NULL)
        p->told.intents(p->told.opaque);
}

/* ---- start ---- */

static char *topic_of(const struct config *cfg, const char *name)
{
    struct text t = TEXT_EMPTY;
    text_addf(&t, "%s%s", cfg->topics.prefix, name);
    return text_take(&t);
}

static void make_shared(struct pool *p)
{
    const struct config *cfg = p->cfg;
    lock_init(&p->sleep_lock);
    p->peers = peers_new(p->cfg);
    p->replay = replay_new();
    p->progress = progress_new(p);
    p->throttle = throttle_new(p->cfg);
    condition_init(&p->wake_sleepers);
    p->intents_topic = topic_of(cfg, "intents");
    p->wakeups_topic = topic_of(cfg, "wakeups");
    p->dead_topic = topic_of(cfg, "dead-letters");
    p->wakeups_group = broker_wakeups_group(cfg->topics.prefix);
    p->names = names_new(cfg, "");
    p->directory = p->sdk_workers != NULL ? directory_new() : NULL;
    p->moves = queue_new(1);
    atomic_init(&p->registering, cfg->pool.enabled);
    size_t tool_n;
    const struct plan_tool *tools = names_plan_tools(p->names, &tool_n);
    p->tools = memory_new(tool_n + 1, sizeof(*p->tools));
    memcpy(p->tools, tools, tool_n * sizeof(*tools));
    p->tool_n = tool_n;
    size_t max_running = (size_t)cfg->pool.max_running;
    p->records = queue_new((size_t)cfg->pool.queue);
    p->steps = queue_new(max_running);
    p->hints = hints_new(max_running);
    p->capacity = capacity_new(p);
    for (size_t i = 0; p->sdk_workers != NULL && i < cfg->n_workers; i++) {
        const struct worker_build *build = workers_started_build(p->sdk_workers, i);
        if (build != NULL && build->has_slots)
            (void)capacity_add_group(p->capacity, build, NULL);
    }
    p->isolation = isolation_new();
    p->left = left_new();
    p->histories = history_cache_new();
    p->sessions = sessions_new(max_running);
    p->live = live_new(p);
    p->call_lines = call_lines_new(p, step_write);
    /* Half: below it a full intake opens again, whatever becomes of the letters. */
    p->dead = dead_new(p->dead_topic, p->producer, (size_t)cfg->ingest.max_bytes / 2);
    p->workers = memory_new((size_t)cfg->pool.workers + 1, sizeof(*p->workers));
    atomic_init(&p->submit_away, true);
    atomic_init(&p->heart_away, true);
}

static enum outcome open_lanes(struct pool *p)
{
    static const char *const names[COMMIT_LANES] = {"commit-0", "commit-1"};
    const struct config *cfg = p->cfg;
    struct prefilter *probe;
    enum outcome o =
        prefilter_open(cfg, &probe); /* the address of Redis is refused here or never */
    if (o != OUTCOME_OK) {
        log_event(LOG_ERROR, "pool.bad_redis_url",
                  LOG_TEXT("detail", "redis.url needs a host or path, and its port and database "
                                     "must be numbers"));
        return o;
    }
    prefilter_close(probe);
    if (o == OUTCOME_OK)
        o = fence_open_essential(cfg, "submit", 0, &p->submit_fence);
    if (o == OUTCOME_OK)
        o = fence_open_essential(cfg, "acquire", 0, &p->acquire_fence);
    if (o == OUTCOME_OK)
        o = fence_open_essential(cfg, "heart", cfg->lease.heartbeat_timeout_ms, &p->heart_fence);
    if (o == OUTCOME_OK)
        o = fence_open_essential(cfg, "sweep", 0, &p->sweep_fence);
    for (size_t i = 0; i < COMMIT_LANES && o == OUTCOME_OK; i++)
        o = commit_open(cfg, names[i], &p->commits[i]);
    if (o == OUTCOME_OK)
        o = handlers_open(p);
    return o;
}

static bool start_threads(struct pool *p)
{
    const struct config *cfg = p->cfg;
    for (size_t i = 0; i < (size_t)cfg->pool.workers; i++) {
        if (!thread_start(&p->workers[p->worker_n], "worker", worker_run, p))
            return false;
        p->worker_n++;
    }
    p->heart_runs = thread_start(&p->heart, "heart", heart_run, p);
    p->sweep_runs = thread_start(&p->sweep, "sweep", sweep_run, p);
    bool fine = p->heart_runs && p->sweep_runs;
    if (cfg->pool.enabled) {
        p->acquire_runs = thread_start(&p->acquire, "acquire", acquire_run, p);
        p->wakeups_run = thread_start(&p->wakeups, "wakeups", wakeups_run, p);
        fine = fine && p->acquire_runs && p->wakeups_run;
    }
    if (cfg->ingest.enabled) {
        p->submit_runs = thread_start(&p->submit, "submit", submit_run, p);
        p->ingest_runs = thread_start(&p->ingest, "ingest", ingest_run, p);
        fine = fine && p->submit_runs && p->ingest_runs;
    }
    return fine;
}

enum outcome pool_start(const struct config *cfg, struct broker *broker, struct workers *workers,
                        const struct pool_told *told, struct pool **ret)
{
    struct pool *p = memory_new(1, sizeof(*p));
    p->cfg = cfg;
    p->broker = broker;
    p->sdk_workers = workers;
    if (told != NULL)
        p->told = *told;
    struct broker_error error;
    if (broker_producer_open(broker, &p->producer, &error) != BROKER_OK) {
        log_event(LOG_ERROR, "pool.no_producer", LOG_TEXT("detail", error.text));
        free(p);
        return OUTCOME_INVALID;
    }
    make_shared(p);
    enum outcome o = open_lanes(p);
    if (o == OUTCOME_OK && !start_threads(p))
        o = OUTCOME_DB_BUG;
    if (o != OUTCOME_OK) {
        pool_stop(p, 0);
        return o;
    }
    log_event(LOG_INFO, "pool.started", LOG_INT("workers", cfg->pool.workers),
              LOG_INT("max_running", cfg->pool.max_running), LOG_INT("handlers", cfg->n_handlers),
              LOG_INT("tools", p->tool_n));
    *ret = p;
    return o;
}

/* ---- end ---- */

static void join(pthread_t thread, bool *runs)
{
    if (*runs)
        thread_join(thread);
    *runs = false;
}

static void interrupt(struct fence *f)
{
    if (f != NULL)
        fence_interrupt(f);
}

/* Nothing new is begun; what has not started is given back at once by the workers. */
static void stop_taking(struct pool *p)
{
    atomic_store(&p->stopping, true);
    pool_wake_sleepers(p);
    interrupt(p->acquire_fence);
    hints_nudge(p->hints);
    handlers_nudge(p);
    join(p->acquire, &p->acquire_runs);
    live_drain(p->live);
    call_lines_serve(p->call_lines);
}

/* Handlers may finish; then they are told to stop; then the database is not waited for any longer.
 */
static void let_finish(struct pool *p, int64_t grace_us)
{
    if (sessions_wait_empty(p->sessions, grace_us))
        return;
    /* Stopping a step can end its process, and with it the calls. */
    while (p->told.awaits_calls != NULL && p->told.awaits_calls(p->told.opaque))
        if (sessions_wait_empty(p->sessions, CALLS_POLL_US))
            return;
    log_event(LOG_WARN, "pool.grace_over", LOG_INT("runs", sessions_count(p->sessions)));
    sessions_stop_all(p->sessions, SESSION_DRAIN, p->steps);
    handlers_nudge(p);
    if (sessions_wait_empty(p->sessions, DRAIN_US))
        return;
    atomic_store(&p->hurry, true);
    for (size_t i = 0; i < COMMIT_LANES; i++)
        if (p->commits[i] != NULL)
            commit_hurry(p->commits[i]);
    int64_t by_us = clock_deadline_us(DRAIN_US + p->cfg->postgres.call_timeout_ms * CLOCK_MS);
    if (sessions_wait_empty(p->sessions, ending_cap(by_us) - clock_mono_us()))
        return;
    /* a thread does not come back: better gone than half alive, the leases run out */
    log_event(LOG_ERROR, "pool.runs_left_behind", LOG_INT("runs", sessions_count(p->sessions)));
    _exit(EXIT_FAILURE);
}

static void free_shared(struct pool *p)
{
    dead_free(p->dead);
    names_free(p->names);
    directory_free(p->directory);
    queue_free(p->moves);
    hints_free(p->hints);
    capacity_free(p->capacity);
    isolation_free(p->isolation);
    left_free(p->left);
    history_cache_free(p->histories);
    sessions_free(p->sessions);
    live_free(p->live);
    call_lines_free(p->call_lines);
    queue_free(p->records);
    queue_free(p->steps);
    condition_destroy(&p->wake_sleepers);
    peers_free(p->peers);
    progress_free(p->progress);
    throttle_free(p->throttle);
    replay_free(p->replay);
    lock_destroy(&p->sleep_lock);
    free(p->intents_topic);
    free(p->wakeups_topic);
    free(p->dead_topic);
    free(p->wakeups_group);
    free(p->tools);
    free(p->workers);
    free(p);
}

void pool_stop(struct pool *p, int64_t grace_ms)
{
    if (p == NULL)
        return;
    int64_t started_us = clock_mono_us();
    stop_taking(p);
    let_finish(p, grace_ms * CLOCK_MS);
    atomic_store(&p->hurry, true);
    interrupt(p->submit_fence);
    interrupt(p->sweep_fence);
    pool_wake_sleepers(p);
    queue_close(p->records);
    join(p->submit, &p->submit_runs);
    let_finish(p, DRAIN_US); /* its last statement may have leased runs */
    /* These two leave their groups, which may take Kafka seconds. */
    join(p->wakeups, &p->wakeups_run);
    join(p->ingest, &p->ingest_runs);
    join(p->sweep, &p->sweep_runs);
    queue_close(p->steps);
    for (size_t i = 0; i < p->worker_n; i++)
        thread_join(p->workers[i]);
    atomic_store(&p->heart_over, true);
    interrupt(p->heart_fence);
    pool_wake_sleepers(p);
    join(p->heart, &p->heart_runs);
    for (size_t i = 0; i < COMMIT_LANES; i++)
        commit_close(p->commits[i]);
    handlers_close(p);
    if (broker_flush(p->producer, FLUSH_MS) != BROKER_OK)
        log_event(LOG_WARN, "pool.hints_not_flushed");
    broker_producer_close(p->producer);
    fence_close(p->submit_fence);
    fence_close(p->acquire_fence);
    fence_close(p->heart_fence);
    fence_close(p->sweep_fence);
    log_event(LOG_INFO, "pool.stopped",
              LOG_INT("after_ms", (clock_mono_us() - started_us) / CLOCK_MS));
    free_shared(p);
}

/* ---- looking in ---- */

bool pool_is_registered(const struct pool *p)
{
    return !atomic_load(&p->registering);
}

bool pool_can_commit(const struct pool *p)
{
    return pool_can_record(p);
}

void pool_report_soon(struct pool *p)
{
    atomic_store(&p->report_soon, true);
    pool_wake_sleepers(p);
}

bool pool_ready(struct pool *p, struct text *why)
{
    const struct {
        bool bad;
        const char *words;
    } reasons[] = {
        {atomic_load(&p->stopping), "the pod is stopping"},
        {atomic_load(&p->registering), "the handlers are not registered yet"},
        {p->ingest_runs && !atomic_load(&p->ingest_ready), "the task topic is not being read"},
        {p->submit_runs && atomic_load(&p->submit_away), "PostgreSQL is not accepting submissions"},
        {dead_in_vain(p->dead) > 0,
         "Kafka rejects dead-letter records; their source partitions are blocked"},
        {atomic_load(&p->heart_away), "renewals are not confirmed"},
        {!commit_connected(p->commits[0]) || !commit_connected(p->commits[1]),
         "PostgreSQL is not accepting commits"},
        {db_gave_way(), "PostgreSQL has no room for all connections of this pod"},
        {db_waits_for_standby(), "PostgreSQL waits for a synchronous standby"},
    };
    bool ready = exec_ready(p, why);
    for (size_t i = 0; i < COUNT_OF(reasons); i++) {
        if (!reasons[i].bad)
            continue;
        ready = false;
        if (why != NULL)
            text_addf(why, "%s\n", reasons[i].words);
    }
    return ready;
}

void pool_counts(struct pool *p, struct pool_counts *ret)
{
    *ret = (struct pool_counts){
        .running = (int64_t)sessions_count(p->sessions),
        .queued = (int64_t)(queue_len(p->steps) + commit_waiting(p->commits[0]) +
                            commit_waiting(p->commits[1])),
        .in_doubt = (int64_t)sessions_in_doubt(p->sessions),
    };
}
