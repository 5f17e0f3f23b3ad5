/* sweep: one pod at a time looks after what nobody holds: leases that ran out, times that came,
 * requests whose task never did. And what every pod looks at now and then: how much is due, what
 * the database's clock says, who is known. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/problems.h"
#include "base/startup.h"
#include "base/stop_point.h"
#include "fence/calls/idle.h"
#include "fence/calls/presence.h"
#include "fence/poll_filter.h"
#include "pool/builds_int.h"
#include "pool/event_expiry_int.h"
#include "pool/ingest/progress_int.h"
#include "pool/ingest/record_int.h"
#include "pool/ingest/throttle_int.h"
#include "pool/pool_int.h"
#include "pool/report_int.h"
#include "pool/retention_int.h"
#include "pool/statistics_access_int.h"

#define LOOK_US (2 * CLOCK_SECOND)
#define CLOCK_TOLERANCE_US (5 * CLOCK_SECOND)
#define REGISTER_US (30 * CLOCK_SECOND)
/* Twice the longest reconnect back-off (db_reconnect). */
#define OUTAGE_HOLD_OFF_US (10 * CLOCK_SECOND)
#define RECHECK_MIN_US (50 * CLOCK_MS)
/* Hints a sweep sends; a pod that hears one takes what is ready, not only that run. */
enum { HINTS_MAX = 64, LETTERS_MAX = 256 };
/* Without urgent work, one round in so many sweeps. */
enum { QUIET_ROUNDS = 10 };

struct sweep {
    struct pool *pool;
    struct fence *fence;
    struct arena *arena;
    struct span owner;
    int64_t epoch; /* of the service lease; 0: not held */
    int64_t renewed_us; /* when that lease was last requested */
    int quiet_left;     /* rounds that may still skip the sweep */
    int64_t look_us, register_us;
    struct report_timer report;
    struct retention *retention;
    uint64_t generation; /* of the connection that expire_dead_pods() last used */
    int64_t hold_off_us; /* no pod is declared dead before this time */
    bool rechecks;       /* a missing pod is in its grace period */
    struct poll poll;
};

static const struct span service = {"sweep", 5};

/* ---- the service lease ---- */

static bool holds(struct sweep *s)
{
    int64_t ttl_ms = s->pool->cfg->sweep.ttl_ms;
    struct fence_service row;
    s->renewed_us = clock_mono_us();
    if (s->epoch != 0) {
        if (fence_service_renew(s->fence, service, s->owner, s->epoch, ttl_ms, s->arena, &row) ==
                OUTCOME_OK &&
            row.outcome == OUTCOME_RENEWED)
            return true;
        s->epoch = 0;
    }
    if (fence_service_acquire(s->fence, service, s->owner, ttl_ms, s->arena, &row) != OUTCOME_OK ||
        row.outcome != OUTCOME_ACQUIRED)
        return false;
    s->epoch = row.epoch;
    log_event(LOG_INFO, "sweep.acquired", LOG_SPAN("owner", s->owner), LOG_INT("epoch", s->epoch));
    return true;
}

/* ---- what a sweep found ---- */

static void count(const char *part, int32_t n)
{
    if (n > 0)
        metric_add(METRIC_SWEEP, LABELS(part), (uint64_t)n);
}

static void count_parts(const struct fence_sweep *row)
{
    count("leases_expired", row->leases_expired);
    count("timers_due", row->timers_due);
    count("deadlines", row->deadlines);
    count("exhausted", row->exhausted);
    count("claims_expired", row->claims_expired);
    count("requests_missing", row->requests_missing);
    count("tokens_pruned", row->tokens_pruned);
    count("requests_pruned", row->requests_pruned);
    if (row->escalated > 0) {
        metric_add(METRIC_ESCALATED, NO_LABELS, (uint64_t)row->escalated);
        log_event(LOG_ERROR, "operation.escalated", LOG_INT("operations", row->escalated),
                  LOG_TEXT("look", "holdfast op list"));
    }
    if (row->leases_expired > 0 || row->claims_expired > 0 || row->exhausted > 0)
        log_event(LOG_INFO, "sweep.found", LOG_INT("leases_expired", row->leases_expired),
                  LOG_INT("claims_expired", row->claims_expired),
                  LOG_INT("exhausted", row->exhausted), LOG_INT("timers_due", row->timers_due));
}

static void hint_due(struct sweep *s, const struct db_uuids *due)
{
    struct pool *p = s->pool;
    if (due->n > 0)
        hints_nudge(p->hints);
    for (size_t i = 0; i < due->n && i < HINTS_MAX; i++)
        hint_others(p, due->v[i], 0);
}

/* Controls whose task never came: {"tenant_id","task_id","source","record",…} each. */
static void letters(struct sweep *s, struct span missing)
{
    const struct json_value *list;
    struct json_error error;
    struct pool *p = s->pool;
    if (span_is_null(missing) || !pool_has_memory(p) || !dead_takes_controls(p->dead) ||
        !json_parse(missing, NULL, s->arena, &list, &error))
        return; /* of what is not taken the database tells again */
    struct json_iter it = json_iter(list);
    while (json_next(&it))
        dead_send_control(p->dead, it.value, &p->record_bytes);
}

/* Tells the database which letters arrived; one that it does not hear of is told, and sent, again.
 */
static void acknowledge(struct sweep *s)
{
    struct fence_letter letters[LETTERS_MAX];
    struct task_record *sent = dead_sent_controls(s->pool->dead);
    while (sent != NULL) {
        struct task_record *r = sent;
        size_t n = 0;
        for (; r != NULL && n < LETTERS_MAX; r = r->next)
            letters[n++] = r->letter;
        if (fence_letters_sent(s->fence, letters, n, s->arena) != OUTCOME_OK)
            log_event(LOG_WARN, "sweep.letters_not_acknowledged", LOG_INT("letters", n),
                      LOG_TEXT("detail", fence_error(s->fence)));
        while (sent != r) {
            struct task_record *next = sent->next;
            record_free(sent);
            sent = next;
        }
    }
}

/* Whoever claimed them is gone and cannot count them. */
static void count_doubtful(const struct sweep *s, const struct db_texts *tools)
{
    for (size_t i = 0; i < tools->n; i++)
        metric_add(METRIC_TOOL_OPERATION_UNKNOWN, LABELS(arena_dup_text(s->arena, tools->v[i])), 1);
}

/* True: there is more. */
static bool sweep_once(struct sweep *s)
{
    struct pool *p = s->pool;
    int32_t limit = (int32_t)p->cfg->sweep.batch;
    struct fence_sweep row;
    STOP_POINT("sweep.before_call");
    enum outcome o = fence_sweep(s->fence, s->owner, s->epoch, limit, s->arena, &row);
    if (o != OUTCOME_OK) {
        if (o != OUTCOME_DB_DOWN)
            log_event(LOG_WARN, "sweep.failed", LOG_OUTCOME(o),
                      LOG_TEXT("detail", fence_error(s->fence)));
        return false;
    }
    if (outcome_class(row.outcome) != CLASS_DONE) {
        s->epoch = 0;
        return false;
    }
    s->quiet_left = QUIET_ROUNDS - 1;
    count_parts(&row);
    count_doubtful(s, &row.doubtful);
    if (row.deadlines > 0 || row.exhausted > 0 || row.leases_expired > 0 || row.claims_expired > 0)
        pool_tell_events(p);
    hint_due(s, &row.due);
    letters(s, row.missing.text);
    const int32_t parts[] = {row.leases_expired,   row.timers_due,    row.claims_expired,
                             row.requests_missing, row.tokens_pruned, row.requests_pruned};
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        if (parts[i] >= limit)
            return true;
    return false;
}

/* ---- what every pod looks at ---- */

void pool_read_clock(struct pool *p, struct fence *fence, struct arena *arena)
{
    int64_t offset_us;
    if (fence_clock_offset(fence, arena, &offset_us) == OUTCOME_OK) {
        atomic_store(&p->clock_base_us, clock_wall_us() + offset_us - clock_mono_us());
        int64_t moved_us = offset_us - atomic_exchange(&p->clock_offset_us, offset_us);
        metric_set(METRIC_DB_CLOCK_OFFSET, NO_LABELS, (double)offset_us / (double)CLOCK_SECOND);
        if (!p->cfg->pod.development && llabs(offset_us) > CLOCK_TOLERANCE_US)
            problem_note("clock.differs");
        if (moved_us > CLOCK_SECOND || moved_us < -CLOCK_SECOND)
            log_event(LOG_WARN, "clock.jumped", LOG_INT("offset_ms", offset_us / CLOCK_MS),
                      LOG_INT("moved_ms", moved_us / CLOCK_MS));
    }
}

static void look(struct sweep *s)
{
    struct pool *p = s->pool;
    int64_t now_us = clock_mono_us();
    if (now_us < s->look_us)
        return;
    s->look_us = now_us + LOOK_US;
    if (p->cfg->ingest.enabled)
        throttle_update(p->throttle, s->fence, s->arena);
    pool_read_clock(p, s->fence, s->arena);
    if (now_us >= s->register_us && names_register(p->names, s->fence) == OUTCOME_OK &&
        builds_register(p, s->fence) == OUTCOME_OK)
        s->register_us = now_us + REGISTER_US;
}

/* Returns the monotonic time at which a missing pod's grace period ends, or CLOCK_FOREVER. */
static int64_t expire_dead_pods(struct sweep *s)
{
    if (!fence_is_connected(s->fence))
        return CLOCK_FOREVER;
    /* An outage that broke this connection may have hit every pod: let them reconnect first. */
    if (s->generation != 0 && s->generation != fence_generation(s->fence))
        s->hold_off_us = clock_deadline_us(OUTAGE_HOLD_OFF_US);
    s->generation = fence_generation(s->fence);
    if (clock_mono_us() < s->hold_off_us) {
        poll_release(&s->poll);
        return CLOCK_FOREVER;
    }
    struct presence_report report;
    enum outcome o = presence_check(s->fence, s->arena, &report);
    if (o != OUTCOME_OK) {
        s->hold_off_us = clock_deadline_us(OUTAGE_HOLD_OFF_US);
        if (fence_is_connected(s->fence))
            log_event(LOG_WARN, "presence.check_failed", LOG_OUTCOME(o),
                      LOG_TEXT("detail", fence_error(s->fence)));
        return CLOCK_FOREVER;
    }
    count("pods_dead", (int32_t)report.dead.n);
    for (size_t i = 0; i < report.dead.n; i++)
        log_event(LOG_WARN, "presence.pod_dead", LOG_SPAN("dead_pod", report.dead.v[i]));
    if (report.wait_ms.is_null)
        return CLOCK_FOREVER;
    int64_t wait_us = report.wait_ms.v * CLOCK_MS;
    return clock_deadline_us(wait_us > RECHECK_MIN_US ? wait_us : RECHECK_MIN_US);
}

/* Of the pods that do not sweep, one at a time watches the pod that does. */
static bool takes_part(struct sweep *s)
{
    const struct config_sweep *config = &s->pool->cfg->sweep;
    return config->enabled &&
           (s->epoch != 0 || s->rechecks || s->generation != fence_generation(s->fence) ||
            poll_admit(&s->poll, "sweep", config->interval_ms * CLOCK_MS));
}

/* True if this pod holds the sweep, and a probe shows that it can wait. */
static bool is_quiet(struct sweep *s)
{
    const struct config_sweep *config = &s->pool->cfg->sweep;
    if (s->epoch == 0 || s->quiet_left == 0 || s->rechecks ||
        !fence_sweep_idle(s->fence, s->arena) || s->generation != fence_generation(s->fence))
        return false;
    s->quiet_left--;
    int64_t next_age_ms = (clock_mono_us() - s->renewed_us) / CLOCK_MS + config->interval_ms;
    return next_age_ms < config->ttl_ms * 3 / 4 || holds(s);
}

/* True: there is more. */
static bool sweep_all(struct sweep *s, int64_t *ret_recheck_us)
{
    s->quiet_left = 0;
    *ret_recheck_us = expire_dead_pods(s);
    s->rechecks = *ret_recheck_us != CLOCK_FOREVER;
    bool more = holds(s) && sweep_once(s);
    if (s->epoch != 0)
        more |= event_expiry_step(s->fence, (int32_t)s->pool->cfg->sweep.batch, s->arena);
    if (more)
        s->quiet_left = 0;
    return more;
}

void *sweep_run(void *pool)
{
    startup_wait();
    struct pool *p = pool;
    struct arena *own = arena_new();
    char text[UUID_TEXT_SIZE];
    struct sweep s = {.pool = p, .fence = p->sweep_fence, .arena = arena_new()};
    s.retention = retention_new(p->cfg);
    s.owner =
        span_of(arena_printf(own, "%s/%s", p->cfg->pod.name, uuid_format(presence_token(), text)));
    struct statistics_access statistics = {0};
    for (;;) {
        uint64_t wakes = pool_wakes(p);
        if (atomic_load(&p->stopping))
            break;
        arena_reset(s.arena);
        bool more = false;
        int64_t recheck_us = CLOCK_FOREVER;
        if (fence_connect(s.fence, CLOCK_SECOND) == OUTCOME_OK) {
            report_pod(p, &s.report, s.arena);
            statistics_access_check(&statistics, s.fence, s.arena);
            look(&s);
            progress_report(p->progress, s.fence);
            acknowledge(&s);
            more = takes_part(&s) && !is_quiet(&s) && sweep_all(&s, &recheck_us);
            if (s.epoch != 0) {
                int64_t purge_us = retention_step(s.retention, s.fence, s.arena);
                recheck_us = purge_us < recheck_us ? purge_us : recheck_us;
            }
        }
        int64_t next_us = clock_deadline_us(p->cfg->sweep.interval_ms * CLOCK_MS);
        if (!more)
            progress_sleep_until(p->progress, s.fence, wakes,
                                 recheck_us < next_us ? recheck_us : next_us);
    }
    struct fence_service row;
    if (s.epoch != 0 && fence_is_connected(s.fence) &&
        fence_service_release(s.fence, service, s.owner, s.epoch, s.arena, &row) != OUTCOME_OK)
        log_event(LOG_INFO, "sweep.not_released");
    report_pod(p, &s.report, s.arena);
    retention_free(s.retention);
    arena_free(s.arena);
    arena_free(own);
    return NULL;
}
