#include "pool/run/live_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "pool/pool_int.h"
#include "pool/run/pace_int.h"
#include "pool/run/resume_int.h"
#include "schemas/messages/intent.h"

#define SCAN_US (50 * CLOCK_MS)
#define AGAIN_US (5 * CLOCK_MS)
#define HELD_US (500 * CLOCK_MS)
enum {
    /* An acquisition enforces the limit on a run's history, so a growing run must meet one. */
    MAX_LEASE_BYTES = 16 << 20,
    /* An SDK with more open calls lists only this many, and relies on complete contexts. */
    MAX_WAITED = 1000,
    /* In each scan, a full pod parks this share of its limit of runs. */
    FULL_SHARE = 16,
};

/* Lock order: the session registry, then this module. */
struct live {
    struct pool *pool;
    struct lock lock;
    struct session *first; /* waiting sessions, and listeners that are stale or have a timer */
    int64_t next_us;       /* of the next scan */
    struct pace pace;
    uint64_t serial;
    bool draining;
    bool failing; /* already logged. Thread: acquire */
};

struct live *live_new(struct pool *p)
{
    struct live *l = memory_new(1, sizeof(*l));
    l->pool = p;
    l->next_us = CLOCK_FOREVER;
    l->pace.live_us = p->cfg->pool.live_ms * CLOCK_MS;
    l->pace.max_running = p->cfg->pool.max_running;
    lock_init(&l->lock);
    return l;
}

void live_free(struct live *l)
{
    lock_destroy(&l->lock);
    free(l);
}

/* ---- the list; the caller holds the lock ---- */

static void scan_by(struct live *l, int64_t at_us)
{
    if (at_us >= l->next_us)
        return;
    l->next_us = at_us;
    hints_wake(l->pool->hints);
}

static void watch(struct live *l, struct session *s)
{
    struct live_state *state = &s->live;
    if (!state->watched) {
        state->watched = true;
        state->previous = NULL;
        state->next = l->first;
        if (l->first != NULL)
            l->first->live.previous = s;
        l->first = s;
    }
    scan_by(l, clock_deadline_us(SCAN_US));
    scan_by(l, state->stale ? 0 : state->due_us);
}

static void unwatch(struct live *l, struct session *s)
{
    struct live_state *state = &s->live;
    if (!state->watched)
        return;
    state->watched = false;
    *(state->previous != NULL ? &state->previous->live.next : &l->first) = state->next;
    if (state->next != NULL)
        state->next->live.previous = state->previous;
}

static void set_mode(struct live *l, struct session *s, enum live_mode mode)
{
    unwatch(l, s);
    s->live.mode = mode;
    s->live.serial = ++l->serial;
    s->live.due_at_us = INT64_MAX;
    s->live.due_us = CLOCK_FOREVER;
}

static void set_due(struct session *s, int64_t at_us, int64_t database_now_us)
{
    s->live.due_at_us = at_us;
    s->live.due_us = at_us == INT64_MAX         ? CLOCK_FOREVER
                     : at_us <= database_now_us ? 0
                                                : clock_deadline_us(at_us - database_now_us);
}

/* as_of stands still while a timeout waits for intake, and no notice says when it moves again. */
static void poll_if_held(struct live *l, struct session *s, int64_t as_of_us)
{
    int64_t poll_us = clock_deadline_us(HELD_US);
    if (as_of_us < pool_database_now_us(l->pool) - HELD_US && poll_us < s->live.due_us)
        s->live.due_us = poll_us;
}

static void mark_stale(struct live *l, struct session *s)
{
    s->live.stale = true;
    if (s->live.mode != LIVE_BUSY)
        watch(l, s);
}

/* ---- beginning to wait or to listen ---- */

static int64_t wait_end_us(const struct decision *d, int64_t database_now_us)
{
    if (!d->wait_ms.is_null)
        return database_now_us + d->wait_ms.v * CLOCK_MS;
    return d->wait_until.is_null ? INT64_MAX : d->wait_until.us;
}

bool live_wanted(struct live *l, struct session *s, const struct decision *d)
{
    struct pool *p = l->pool;
    int64_t live_us = p->cfg->pool.live_ms * CLOCK_MS;
    if (live_us == 0 || span_is_null(d->wait_mode) || d->wait_n >= MAX_WAITED ||
        atomic_load(&p->stopping) || session_stopped(s) != SESSION_GOES ||
        capacity_is_limited(s->config) || s->live.bytes > MAX_LEASE_BYTES ||
        !resume_is_possible(s, d))
        return false;
    int64_t now_us = pool_database_now_us(p);
    if (d->wait_n == 0 && span_is_null(d->wait_signal) && wait_end_us(d, now_us) > now_us + live_us)
        return false;
    /* Another worker should make the next attempt, unless the sweep would take longer than the
     * delay. */
    if (s->had_error &&
        wait_end_us(d, now_us) > now_us + (p->cfg->sweep.interval_ms * CLOCK_MS / 2))
        return false;
    /* A signal or a time is seldom as near as a result, so those waits yield their place first. */
    if (d->wait_n == 0 && 2 * sessions_count(p->sessions) > (size_t)p->cfg->pool.max_running)
        return false;
    LOCK_SCOPE(&l->lock);
    s->live.stale = false; /* the commit sees everything that has been recorded so far */
    return true;
}

bool live_is_current(struct live *l, struct session *s)
{
    LOCK_SCOPE(&l->lock);
    return !s->live.stale;
}

/* Whether the pod can derive the next context from the decision alone. */
static bool only_records(const struct decision *d)
{
    return d->release && span_is_null(d->wait_mode) &&
           d->intent_n + d->consume_n + d->detach_n == 0 && span_is_null(d->withdraw) &&
           span_is_null(d->cancel);
}

bool live_may_continue(struct live *l, struct session *s, const struct decision *d)
{
    struct pool *p = l->pool;
    if (!s->live.replays || !only_records(d) || s->live.bytes > MAX_LEASE_BYTES)
        return false;
    /* A release resets the failures. An acquisition counts an attempt, and applies the handler's
     * limits and the deadline. */
    if (s->failures > 0 || s->max_attempts == 1 || capacity_is_limited(s->config) ||
        (!s->deadline.is_null && s->deadline.us <= pool_database_now_us(p)))
        return false;
    /* A long sequence of steps lets the queued runs have their turn. */
    return clock_mono_us() - s->first_asked_us < p->cfg->pool.live_ms * CLOCK_MS &&
           live_is_current(l, s);
}

static bool has_queued_call(const struct decision *d)
{
    for (size_t i = 0; i < d->intent_n; i++)
        if (!d->intents[i].sent && !intent_is_built_in(d->intents[i].tool))
            return true;
    return false;
}

void live_wait(struct live *l, struct session *s, const struct commit_request *r)
{
    int64_t now_us = pool_database_now_us(l->pool);
    int64_t end_us = wait_end_us(&r->decision, now_us);
    if (!s->deadline.is_null && s->deadline.us < end_us)
        end_us = s->deadline.us;
    bool woken = !span_is_null(r->woke_reason);
    bool queued = has_queued_call(&r->decision), for_calls = r->decision.wait_n > 0;
    arena_drop(&s->step); /* frees what `r` points to */
    {
        LOCK_SCOPE(&l->lock);
        if (!l->draining) {
            set_mode(l, s, LIVE_WAITING);
            set_due(s, end_us, now_us);
            if (!s->lacks_slot) /* otherwise the wait began before the commit */
                s->live.since_us = clock_mono_us();
            s->live.queued = queued;
            s->live.for_calls = for_calls;
            s->live.stale |= woken;
            watch(l, s);
            return;
        }
    }
    resume_park(l->pool, s);
}

void live_listen(struct live *l, struct session *s, live_listener *listener, void *opaque)
{
    LOCK_SCOPE(&l->lock);
    set_mode(l, s, LIVE_LISTENING);
    s->live.listener = listener;
    s->live.opaque = opaque;
    s->live.seen_at_us = s->as_of_us;
    poll_if_held(l, s, s->as_of_us);
    if (s->live.stale || s->live.due_us != CLOCK_FOREVER)
        watch(l, s);
}

void live_set_timer(struct live *l, struct session *s, int64_t at_us)
{
    LOCK_SCOPE(&l->lock);
    set_due(s, at_us, pool_database_now_us(l->pool));
    watch(l, s);
}

void live_refresh(struct live *l, struct session *s)
{
    LOCK_SCOPE(&l->lock);
    mark_stale(l, s);
}

void live_leave(struct live *l, struct session *s)
{
    LOCK_SCOPE(&l->lock);
    set_mode(l, s, LIVE_BUSY);
}

/* ---- notices ---- */

static void notice_session(struct session *s, void *live)
{
    live_refresh(live, s);
}

bool live_notice(struct live *l, struct uuid run_id)
{
    return sessions_visit(l->pool->sessions, &run_id, notice_session, l) > 0;
}

void live_notice_all(struct live *l)
{
    (void)sessions_visit(l->pool->sessions, NULL, notice_session, l);
}

void live_nudge(struct live *l)
{
    LOCK_SCOPE(&l->lock);
    if (l->first != NULL)
        scan_by(l, 0);
}

/* ---- applying an update ---- */

struct delivery {
    struct live *live;
    const struct fence_update *update;
    uint64_t serial;       /* of the request; 0 for an update that came with a result */
    struct session *taken; /* a waiting session that the caller now owns */
};

static void update_listener(struct session *s, const struct fence_update *update)
{
    struct live_state *state = &s->live;
    int64_t as_of_us = update->row.as_of.us;
    state->listener(state->opaque, &update->row);
    state->seen_at_us = as_of_us;
    state->seen_from = update->next_from;
    set_due(s, state->due_at_us <= as_of_us ? INT64_MAX : state->due_at_us, as_of_us);
}

static void deliver(struct session *s, void *argument)
{
    struct delivery *d = argument;
    struct live *l = d->live;
    const struct fence_acquired *row = &d->update->row;
    struct live_state *state = &s->live;
    LOCK_SCOPE(&l->lock);
    if (s->epoch != row->epoch)
        return;
    bool requested = d->serial != 0;
    if (requested ? d->serial != state->serial : state->mode != LIVE_WAITING) {
        mark_stale(l, s);
    } else if (row->outcome == OUTCOME_BUSY) {
        state->due_us = clock_deadline_us(AGAIN_US);
        watch(l, s);
    } else if (state->mode == LIVE_LISTENING) {
        /* Otherwise the step meets the problem when it next waits. */
        if (row->outcome == OUTCOME_OK && row->sealed == SEAL_OPENED) {
            update_listener(s, d->update);
            poll_if_held(l, s, row->as_of.us);
        } else if (row->outcome == OUTCOME_CONTEXT_TOO_LARGE) {
            state->listener(state->opaque, row);
        }
        watch(l, s);
    } else if (row->outcome != OUTCOME_OK ||
               (row->revision == s->revision && !span_is_null(row->woke_reason))) {
        set_mode(l, s, LIVE_BUSY);
        d->taken = s;
        pace_note_end(&l->pace, true, clock_mono_us());
    } else if (requested && state->due_at_us != INT64_MAX) {
        int64_t left_us = state->due_at_us - row->as_of.us;
        if (left_us < -HELD_US) /* overdue and not woken: the timeout waits for intake */
            left_us = HELD_US;
        state->due_us = clock_deadline_us(left_us > AGAIN_US ? left_us : AGAIN_US);
        watch(l, s);
    }
}

static struct session *apply(struct live *l, const struct fence_update *update, uint64_t serial)
{
    struct delivery d = {l, update, serial, NULL};
    (void)sessions_visit(l->pool->sessions, &update->row.run_id, deliver, &d);
    return d.taken;
}

void live_hand_over(struct live *l, const struct fence_update *update)
{
    struct session *s = apply(l, update, 0);
    if (s != NULL && update->row.outcome == OUTCOME_TERMINAL) { /* a call record has succeeded */
        metric_add(METRIC_STEPS, LABELS(s->config->name, "succeed"), 1);
        step_end(l->pool, s);
        return;
    }
    if (s == NULL || resume_at_once(l->pool, s, update))
        return;
    {
        LOCK_SCOPE(&l->lock);
        if (!l->draining) {
            set_mode(l, s, LIVE_WAITING);
            mark_stale(l, s);
            return;
        }
    }
    resume_park(l->pool, s);
}

void live_note_parked_result(struct live *l)
{
    LOCK_SCOPE(&l->lock);
    pace_note_end(&l->pace, false, clock_mono_us());
}

/* ---- the scan ---- */

struct scan {
    struct fence_update_request *requests;
    uint64_t *serials;
    size_t n;
    struct session *leaving; /* linked by `queued` */
};

static void request_update(struct scan *scan, struct session *s, struct arena *arena)
{
    struct live_state *state = &s->live;
    state->stale = false;
    state->due_us = CLOCK_FOREVER;
    scan->serials[scan->n] = state->serial;
    scan->requests[scan->n++] = (struct fence_update_request){
        .lease = {s->run_id, arena_dup(arena, s->owner), s->epoch},
        .since = {state->seen_at_us, state->mode == LIVE_WAITING},
        .from = state->seen_from,
    };
}

/* Whether the result that the run waits for is on its way to this pod, or has just arrived. */
static bool awaits_own_call(const struct live *l, const struct session *s)
{
    const struct pool_told *told = &l->pool->told;
    return s->live.for_calls && !l->draining && told->is_calling != NULL &&
           (s->live.stale || told->is_calling(told->opaque, s->run_id));
}

static void leave(struct live *l, struct scan *scan, struct session *s)
{
    set_mode(l, s, LIVE_BUSY);
    s->queued = scan->leaving;
    scan->leaving = s;
}

/* `longest` is linked by `queued`, and begins with the run that has waited longest. */
static void make_room(struct live *l, struct scan *scan, struct session *longest)
{
    int64_t left = l->pace.max_running / FULL_SHARE + 1;
    for (struct session *next; longest != NULL; longest = next) {
        next = longest->queued;
        longest->queued = NULL;
        if (left-- > 0)
            leave(l, scan, longest);
    }
}

static struct scan scan_sessions(struct live *l, bool full, struct arena *arena)
{
    size_t batch = (size_t)l->pool->cfg->pool.batch;
    struct scan scan = {.requests = arena_array(arena, batch, sizeof(*scan.requests)),
                        .serials = arena_array(arena, batch, sizeof(*scan.serials))};
    LOCK_SCOPE(&l->lock);
    int64_t now_us = clock_mono_us();
    int64_t next_us = now_us + SCAN_US;
    struct wait_limits limits =
        l->draining ? (struct wait_limits){0} : pace_limits(&l->pace, full, now_us);
    struct session *longest = NULL;
    for (struct session *s = l->first, *next; s != NULL; s = next) {
        struct live_state *state = &s->live;
        next = state->next;
        int64_t own_us = state->queued ? limits.queued_us : limits.other_us;
        bool overdue = state->mode == LIVE_WAITING && now_us - state->since_us >= own_us;
        if ((overdue && !awaits_own_call(l, s)) ||
            (state->mode == LIVE_WAITING && session_stopped(s) > SESSION_DOUBT)) {
            leave(l, &scan, s);
            continue;
        }
        if (overdue && full && !state->stale) { /* the list begins with the latest wait */
            s->queued = longest;
            longest = s;
        }
        if ((state->stale || state->due_us <= now_us) && scan.n < batch && !l->draining)
            request_update(&scan, s, arena);
        int64_t due_us = state->stale ? now_us : state->due_us;
        next_us = due_us < next_us ? due_us : next_us;
        if (state->mode == LIVE_LISTENING && due_us == CLOCK_FOREVER)
            unwatch(l, s);
    }
    make_room(l, &scan, longest);
    l->next_us = l->first != NULL ? next_us : CLOCK_FOREVER;
    return scan;
}

static void park_all(struct pool *p, struct session *list)
{
    for (struct session *next; list != NULL; list = next) {
        next = list->queued;
        list->queued = NULL;
        resume_park(p, list);
    }
}

static void read_updates(struct live *l, const struct scan *scan, struct arena *arena)
{
    struct pool *p = l->pool;
    struct fence_update *updates = NULL;
    enum outcome o = fence_run_updates(p->acquire_fence, scan->requests, scan->n, arena, &updates);
    if (o != OUTCOME_OK && !l->failing)
        log_event(LOG_WARN, "live.update_failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(p->acquire_fence)));
    l->failing = o != OUTCOME_OK;
    for (size_t i = 0; i < scan->n; i++) {
        const struct fence_lease *lease = &scan->requests[i].lease;
        struct fence_update busy = {
            .row = {.outcome = OUTCOME_BUSY, .run_id = lease->run_id, .epoch = lease->epoch}};
        struct fence_update *update = o == OUTCOME_OK ? &updates[i] : &busy;
        struct session *s = apply(l, update, scan->serials[i]);
        if (s != NULL)
            resume_or_park(p, s, update, arena);
    }
    if (o != OUTCOME_OK)
        (void)!fence_again(p->acquire_fence, SCAN_US);
}

static int64_t next_scan_us(struct live *l)
{
    LOCK_SCOPE(&l->lock);
    return l->next_us;
}

int64_t live_serve(struct live *l, struct arena *arena)
{
    struct pool *p = l->pool;
    if (clock_mono_us() >= next_scan_us(l)) {
        struct scan scan = scan_sessions(l, pool_is_full(p), arena);
        park_all(p, scan.leaving);
        if (scan.n > 0)
            read_updates(l, &scan, arena);
    }
    return next_scan_us(l);
}

void live_drain(struct live *l)
{
    {
        LOCK_SCOPE(&l->lock);
        l->draining = true;
    }
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    park_all(l->pool, scan_sessions(l, false, arena).leaving);
}
