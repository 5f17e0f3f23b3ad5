/* heart: renews what is held, on a connection and with a time-out of its own. What is not confirmed
 * in time is in doubt: its handler is told to stop and nothing new begins, until a renewal itself
 * says that the lease is still there. */
#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/stop_point.h"
#include "fence/calls/presence.h"
#include "fence/prefilter.h"
#include "pool/handlers/handler_int.h"
#include "pool/pool_int.h"
#include "pool/run/lingering_int.h"

/* A busy lease with little time left, or a lost connection: ask again this soon. */
#define SOON_US (50 * CLOCK_MS)
/* How often the idle connection is checked; well below lease.takeover_grace_ms. */
#define WATCH_US (100 * CLOCK_MS)
/* More than so many, and it is not them. */
enum { ALONE_MAX = 64 };

struct beat {
    struct pool *pool;
    struct arena *arena;
    size_t alone;                /* leases of this beat that could not be renewed by themselves */
    bool changed;                /* a handler should hear something */
    bool soon;                   /* do not wait for the next beat */
    struct prefilter *prefilter; /* NULL: its keys do not live as long as leases */
    bool unconfirmed;            /* the last renewal failed, so its steps are already stopped */
    bool registered;             /* for early takeover */
    uint64_t generation;         /* of the last connection that register_pod() has handled */
    int64_t commits_us;          /* when the commit lanes last worked */
    int64_t register_us;         /* earliest retry after the database rejected the registration */
};

static void log_lost(const struct fence_lease *lease, const struct fence_renew_result *row,
                     const char *event)
{
    log_event(row->outcome == OUTCOME_LOST ? LOG_WARN : LOG_INFO, event,
              LOG_UUID("run_id", lease->run_id), LOG_SPAN("owner", lease->owner),
              LOG_INT("epoch", lease->epoch), LOG_INT("current_epoch", row->current_epoch),
              LOG_OUTCOME(row->outcome));
}

/* Not confirmed in time: in doubt, as without an answer. */
static void expire(struct beat *b, const struct fence_lease *lease)
{
    struct pool *p = b->pool;
    if (sessions_expire(p->sessions, lease, p->steps)) {
        b->changed = true;
        log_event(LOG_WARN, "heartbeat.unconfirmed", LOG_OUTCOME(OUTCOME_BUSY),
                  LOG_INT("leases", 1), LOG_UUID("run_id", lease->run_id),
                  LOG_INT("epoch", lease->epoch));
    }
}

static void take_answer(struct beat *b, const struct fence_lease *lease,
                        const struct fence_renew_result *row, int64_t asked_us)
{
    struct pool *p = b->pool;
    int64_t ttl_us = p->cfg->lease.ttl_ms * CLOCK_MS;
    metric_add(METRIC_LEASE_RENEW, LABELS(outcome_word(row->outcome)), 1);
    if (row->outcome == OUTCOME_RENEWED) {
        b->changed |= sessions_renewed(p->sessions, lease, asked_us + ttl_us, p->steps);
    } else if (row->outcome == OUTCOME_BUSY) {
        b->soon = true; /* decides nothing, until what was confirmed last is over */
        expire(b, lease);
    } else if (row->outcome == OUTCOME_RELEASED) {
        /* this beat crossed the commit that gives the lease back, whose answer ends the session; or
         * somebody else took the lease away */
        if (sessions_released(p->sessions, lease, p->steps)) {
            b->changed = true;
            log_lost(lease, row, "lease.lost");
        }
    } else if (row->outcome == OUTCOME_TERMINAL) {
        if (sessions_stop(p->sessions, lease, SESSION_CANCELLED, p->steps)) {
            b->changed = true;
            log_lost(lease, row, "run.ended");
        }
    } else if (row->outcome == OUTCOME_DEADLINE) {
        if (sessions_stop(p->sessions, lease, SESSION_DEADLINE, p->steps)) {
            b->changed = true;
            log_lost(lease, row, "run.deadline");
        }
    } else if (sessions_stop(p->sessions, lease, SESSION_LOST, p->steps)) {
        b->changed = true;
        log_lost(lease, row, "lease.lost");
    }
}

static void doubt(struct beat *b, const struct fence_lease *leases, size_t n, enum outcome o)
{
    struct pool *p = b->pool;
    size_t concerned = 0;
    for (size_t i = 0; i < n; i++)
        concerned += sessions_stop(p->sessions, &leases[i], SESSION_DOUBT, p->steps) ? 1 : 0;
    metric_add(METRIC_HEARTBEATS_LATE, NO_LABELS, n);
    b->changed |= concerned > 0;
    b->soon = true;
    if (concerned > 0)
        log_event(LOG_WARN, "heartbeat.unconfirmed", LOG_OUTCOME(o), LOG_INT("leases", concerned),
                  LOG_TEXT("detail", fence_error(p->heart_fence)));
}

/* Keys that live as long as leases follow them, once PostgreSQL has said so. */
static void extend_keys(struct beat *b, const struct fence_lease *leases, const bool *prefiltered,
                        const struct fence_renew_result *rows, size_t n)
{
    struct prefilter_key *keys = arena_array(b->arena, n + 1, sizeof(*keys));
    size_t key_n = 0;
    for (size_t i = 0; i < n; i++)
        if (prefiltered[i] && rows[i].outcome == OUTCOME_RENEWED)
            keys[key_n++] =
                (struct prefilter_key){leases[i].run_id, leases[i].epoch, leases[i].owner};
    prefilter_extend(b->prefilter, keys, key_n);
}

/* Registers once per connection. */
static void register_pod(struct beat *b)
{
    const struct config *cfg = b->pool->cfg;
    struct fence *f = b->pool->heart_fence;
    if (cfg->postgres.pooler || cfg->lease.takeover_grace_ms == 0 ||
        b->generation == fence_generation(f) || clock_mono_us() < b->register_us)
        return;
    enum outcome o = presence_join(f, span_of(cfg->pod.name), cfg->lease.takeover_grace_ms,
                                   b->arena, &b->registered);
    if (o == OUTCOME_OK) {
        b->generation = fence_generation(f);
        if (!b->registered)
            log_event(
                LOG_INFO, "presence.disabled",
                LOG_TEXT("detail", "connected through a pooler; takeover needs lease.ttl_ms"));
    } else if (fence_is_connected(f)) {
        b->register_us = clock_deadline_us(cfg->lease.heartbeat_ms * CLOCK_MS);
        log_event(LOG_WARN, "presence.join_failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(f)));
    }
}

/* Keeps the connection open between heartbeats, because other pods take a closed one for this pod's
 * death. Returns true after a reconnect. */
static bool watch_connection(struct beat *b)
{
    struct pool *p = b->pool;
    struct fence *f = p->heart_fence;
    uint64_t generation = fence_generation(f);
    /* A slow connect must not delay the heartbeat that would stop running steps. */
    if (!b->unconfirmed && sessions_count(p->sessions) > 0)
        fence_set_deadline(f, clock_deadline_us(p->cfg->lease.heartbeat_timeout_ms * CLOCK_MS));
    if (fence_keep_connected(f) == OUTCOME_OK)
        register_pod(b);
    fence_set_deadline(f, CLOCK_FOREVER);
    if (fence_is_connected(f))
        return generation != fence_generation(f);
    if (!atomic_exchange(&p->heart_away, true))
        log_event(LOG_WARN, "heartbeat.disconnected", LOG_TEXT("detail", fence_error(f)));
    return false;
}

/* Renewing twice is harmless, so a lost connection is retried until the heartbeat timeout. */
static enum outcome renew_with_retry(struct beat *b, const struct fence_lease *leases, size_t n,
                                     struct fence_renew_result **ret_rows)
{
    struct pool *p = b->pool;
    struct fence *f = p->heart_fence;
    int64_t deadline_us = clock_deadline_us(p->cfg->lease.heartbeat_timeout_ms * CLOCK_MS);
    enum outcome o;
    fence_set_deadline(f, deadline_us);
    for (;;) {
        o = fence_renew(f, leases, n, p->cfg->lease.ttl_ms, b->arena, ret_rows);
        int64_t left_us = deadline_us - clock_mono_us();
        if (fence_is_connected(f) || b->unconfirmed || left_us <= 0 ||
            fence_connect(f, left_us) != OUTCOME_OK)
            break;
        register_pod(b);
    }
    fence_set_deadline(f, CLOCK_FOREVER);
    return o;
}

/* One lease that cannot be renewed is found by halves. */
static void renew_some(struct beat *b, const struct fence_lease *leases, const bool *prefiltered,
                       size_t n)
{
    struct pool *p = b->pool;
    struct fence_renew_result *rows;
    int64_t asked_us = clock_mono_us();
    STOP_POINT("heart.before_renew");
    enum outcome o = renew_with_retry(b, leases, n, &rows);
    bool one = fence_may_be_one(p->heart_fence, o) && b->alone < ALONE_MAX;
    b->alone += n == 1 && o != OUTCOME_OK ? 1 : 0;
    if (n > 1 && one) {
        /* always halves: one call per lease could outlast the leases */
        for (struct fence_part part = {0}; fence_split(OUTCOME_ITEM_ERROR, n, &part);)
            renew_some(b, leases + part.at, prefiltered + part.at, part.n);
        return;
    }
    b->unconfirmed = o != OUTCOME_OK && !one;
    atomic_store(&p->heart_away, b->unconfirmed);
    if (o != OUTCOME_OK) {
        doubt(b, leases, n, o);
        return;
    }
    for (size_t i = 0; i < n; i++)
        take_answer(b, &leases[i], &rows[i], asked_us);
    if (b->prefilter != NULL)
        extend_keys(b, leases, prefiltered, rows, n);
}

/* Renews what has less than left_us of local validity. */
static void renew(struct beat *b, int64_t left_us)
{
    struct pool *p = b->pool;
    struct fence_lease *leases;
    bool *prefiltered;
    int64_t half_us = p->cfg->lease.ttl_ms * CLOCK_MS / 2;
    size_t n = sessions_leases(p->sessions, left_us, half_us, b->arena, &leases, &prefiltered);
    for (size_t at = 0; at < n;) {
        size_t some = n - at > FENCE_RENEW_MAX ? FENCE_RENEW_MAX : n - at;
        renew_some(b, leases + at, prefiltered + at, some);
        at += some;
    }
    /* nothing is held that a renewal could speak for: the connection alone says that it is back */
    if (n == 0 && fence_is_connected(p->heart_fence)) {
        b->unconfirmed = false;
        atomic_store(&p->heart_away, false);
    }
    if (b->changed)
        handlers_nudge(p);
}

/* Renewals may succeed while commits do not, for example without a privilege or a free connection.
 */
static void give_up_without_commits(struct beat *b, int64_t now_us)
{
    struct pool *p = b->pool;
    if (b->commits_us == 0 || (b->unconfirmed && !db_gave_way()) ||
        (commit_connected(p->commits[0]) && commit_connected(p->commits[1])))
        b->commits_us = now_us;
    /* Other pods take over early from one that has closed its connections. */
    bool taken_over = b->registered && db_gave_way();
    b->registered &= !taken_over;
    if ((!taken_over && now_us - b->commits_us < p->cfg->lease.ttl_ms * CLOCK_MS) ||
        sessions_count(p->sessions) == 0)
        return;
    b->commits_us = now_us;
    log_event(LOG_ERROR, "lease.given_up", LOG_INT("runs", sessions_count(p->sessions)),
              LOG_TEXT("detail", "this pod cannot commit, so it lets its leases expire"));
    sessions_stop_all(p->sessions, SESSION_LOST, p->steps);
    handlers_nudge(p);
}

/* A pod without runs loses little if it reconnects too late. */
static int64_t watch_interval_us(struct pool *p)
{
    int64_t idle_us = p->cfg->lease.takeover_grace_ms * CLOCK_MS / 2;
    if (sessions_count(p->sessions) > 0 || atomic_load(&p->heart_away) || idle_us < WATCH_US)
        return WATCH_US;
    return idle_us < 4 * WATCH_US ? idle_us : 4 * WATCH_US;
}

void *heart_run(void *pool)
{
    struct pool *p = pool;
    int64_t ttl_us = p->cfg->lease.ttl_ms * CLOCK_MS,
            interval_us = p->cfg->lease.heartbeat_ms * CLOCK_MS;
    /* what was asked for in the last half of an interval can wait for the next beat */
    int64_t fresh_us = ttl_us - interval_us / 2;
    struct beat b = {.pool = p, .arena = arena_new()};
    if (p->cfg->redis.key_life == REDIS_KEYS_LEASE &&
        prefilter_open(p->cfg, &b.prefilter) != OUTCOME_OK)
        NOT_REACHED("the address of Redis was checked at start");
    int64_t next_us = clock_mono_us();
    for (;;) {
        uint64_t wakes = pool_wakes(p);
        if (atomic_load(&p->heart_over))
            break;
        bool reconnected = watch_connection(&b);
        lingering_runs_report(p->heart_fence, p->cfg->lease.ttl_ms);
        int64_t now_us = clock_mono_us();
        give_up_without_commits(&b, now_us);
        if (now_us < next_us && !reconnected && !b.soon &&
            !atomic_exchange(&p->heart_soon, false)) {
            int64_t watch_us = now_us + watch_interval_us(p);
            pool_sleep_until(p, wakes, next_us < watch_us ? next_us : watch_us);
            continue;
        }
        bool regular = now_us >= next_us;
        bool away = atomic_load(&p->heart_away);
        if (regular)
            next_us = now_us + interval_us;
        b.soon = b.changed = false;
        b.alone = 0;
        arena_reset(b.arena);
        /* Any lease may have been taken over while the connection was closed. */
        renew(&b, reconnected || b.unconfirmed ? INT64_MAX
                  : regular || away            ? fresh_us
                                               : ttl_us / 2);
        if (b.soon)
            pool_sleep_until(p, wakes, clock_deadline_us(SOON_US));
    }
    lingering_runs_report(p->heart_fence, p->cfg->lease.ttl_ms);
    /* The relay outlives this thread and keeps its shards until it has finished. */
    if (b.registered && fence_is_connected(p->heart_fence))
        (void)!presence_leave(p->heart_fence, b.arena);
    prefilter_close(b.prefilter);
    arena_free(b.arena);
    return NULL;
}
