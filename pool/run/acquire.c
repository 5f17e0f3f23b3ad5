/* acquire: takes leases: of runs that somebody named, and of what is ready while there is room. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/startup.h"
#include "base/stop_point.h"
#include "fence/calls/idle.h"
#include "fence/calls/presence.h"
#include "fence/poll_filter.h"
#include "fence/prefilter.h"
#include "pool/ingest/replay_int.h"
#include "pool/builds_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/plugin_int.h"
#include "pool/pool_int.h"
#include "pool/run/errors_int.h"
#include "pool/run/followups_int.h"
#include "pool/run/moves_int.h"
#include "pool/wake/notices_int.h"

/* How often an idle pod looks at what is ready; hints and the sweep make it look at once. */
#define CLAIM_IDLE_US (500 * CLOCK_MS)
#define AFTER_PROBE_US (50 * CLOCK_MS)
/* The commit lanes do not announce their connections. */
#define CONNECTING_US (10 * CLOCK_MS)
#define CLAIM_REFUSED_US CLOCK_SECOND
/* While crash suspects are kept out, nothing else announces that they may start. */
#define CLAIM_ISOLATED_US (100 * CLOCK_MS)

struct acquire {
    struct pool *pool;
    struct fence *fence;
    struct prefilter *prefilter;
    struct arena *arena; /* of one round */
    size_t batch;
    int64_t claim_us; /* when to look at what is ready */
    bool found_none;  /* at the last look */
    int64_t poll_us;  /* the pause after it, if only a timer ends that; else 0 */
    unsigned turn; /* of the group that claims first */
    struct followups followups;
    struct notices notices;
    bool gate_closed, gate_told; /* at the last look; told: in the log */
};

/* One call's session: its owner is new for every call, so that a repeated call meets only its own
 * answer. */
struct term {
    const struct lease_group *group;
    struct fence_session session;
    int64_t first_asked_us;
    bool in_doubt; /* an earlier answer to the same call is not known */
};

static struct term new_term(struct acquire *a, const struct lease_group *g, bool by_name)
{
    const struct config *cfg = a->pool->cfg;
    struct uuid token = presence_token();
    struct term term = {
        .group = g,
        .session = {.owner = capacity_owner(g, token, a->arena),
                    .token = token,
                    .ttl_ms = cfg->lease.ttl_ms},
        .first_asked_us = clock_mono_us(),
    };
    capacity_offer(a->pool->capacity, g, by_name, a->arena, &term.session);
    return term;
}

/* ---- acquired ---- */

static struct session *hold(struct pool *p, const struct term *term,
                            const struct fence_acquired *row, struct history *history,
                            bool prefiltered)
{
    struct session *s = session_new(row, term->session.owner, term->first_asked_us,
                                    p->cfg->lease.ttl_ms * CLOCK_MS);
    s->pool = p;
    s->history = history;
    s->prefiltered = prefiltered;
    s->config = config_handler(term->group->cfg, s->handler.p);
    s->build = term->group->build;
    s->prefetched = row->attempt == 0;
    capacity_reserve(p->capacity, s);
    if (s->takeover) {
        metric_add(METRIC_TAKEOVERS, NO_LABELS, 1);
        metric_observe(METRIC_WORKFLOW_TAKEOVER_DURATION, NO_LABELS,
                       (double)row->takeover_ms / 1000.0);
        log_event(LOG_INFO, "lease.taken_over", LOG_UUID("run_id", s->run_id),
                  LOG_SPAN("task_id", s->task), LOG_SPAN("owner", s->owner),
                  LOG_INT("epoch", s->epoch), LOG_INT("revision", s->revision),
                  LOG_INT("after_ms", row->takeover_ms), LOG_SPAN("trace_id", s->trace_id));
    } else if (log_enabled(LOG_DEBUG)) {
        log_event(LOG_DEBUG, "lease.acquired", LOG_UUID("run_id", s->run_id),
                  LOG_SPAN("task_id", s->task), LOG_SPAN("owner", s->owner),
                  LOG_INT("epoch", s->epoch), LOG_SPAN("trace_id", s->trace_id));
    }
    if (row->sealed == SEAL_REFUSED) { /* it will not heal: counted like any failure of a step */
        s->answer = decision_failure(session_step(s), "sealed_value_refused", row->sealed_why);
        s->phase = SESSION_FAILED;
    }
    if (sessions_add(p->sessions, s, p->steps))
        handlers_nudge(p); /* the older term's handler should hear it */
    notices_expect(p);
    STOP_POINT("acquire.held");
    return s;
}

struct session *acquire_adopt(struct pool *p, const struct lease_group *g,
                              const struct fence_session *session, int64_t first_asked_us,
                              const struct fence_acquired *row, struct history *history)
{
    struct term term = {.group = g, .session = *session, .first_asked_us = first_asked_us};
    metric_add(METRIC_LEASE_ACQUIRE, LABELS(outcome_word(row->outcome)), 1);
    return hold(p, &term, row, history, false);
}

/* ---- runs that this pod has no key for ---- */

/* Gives them back uncounted: another pod may have the key. */
static void leave_sealed(struct acquire *a, const struct term *term,
                         const struct fence_acquired *rows, size_t n)
{
    struct fence_lease *leases = arena_array(a->arena, n + 1, sizeof(*leases));
    struct fence_release_result *released;
    size_t lease_n = 0;
    for (size_t i = 0; i < n; i++) {
        if (rows[i].outcome != OUTCOME_ACQUIRED || rows[i].sealed != SEAL_NO_KEY)
            continue;
        if (left_add(a->pool->left, rows[i].run_id, LEFT_US, rows[i].missing_key))
            log_event(LOG_ERROR, "acquire.sealed", LOG_UUID("run_id", rows[i].run_id),
                      LOG_INT("epoch", rows[i].epoch), LOG_SPAN("detail", rows[i].sealed_why));
        leases[lease_n++] =
            (struct fence_lease){rows[i].run_id, term->session.owner, rows[i].epoch};
    }
    if (lease_n == 0)
        return;
    enum outcome o = fence_release(a->fence, leases, lease_n, true, a->arena, &released);
    if (o != OUTCOME_OK) /* they run out */
        log_event(LOG_WARN, "acquire.failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(a->fence)));
}

/* ---- answers ---- */

/* True: acquired. */
static bool take_answer(struct acquire *a, const struct term *term,
                        const struct fence_acquired *row, struct history *history, bool prefiltered)
{
    metric_add(METRIC_LEASE_ACQUIRE, LABELS(outcome_word(row->outcome)), 1);
    if (row->outcome == OUTCOME_ACQUIRED && row->sealed == SEAL_NO_KEY) {
        history_free(history);
        return false; /* leave_sealed() has given it back */
    }
    if (row->outcome == OUTCOME_ACQUIRED) {
        step_start(a->pool, hold(a->pool, term, row, history, prefiltered));
        return true;
    }
    if (row->outcome == OUTCOME_GATE_CLOSED) {
        if (!a->gate_told)
            log_event(LOG_WARN, "acquire.gate_closed",
                      LOG_TEXT("detail", "no run starts until the failover gate opens; this is "
                                         "normal for a few seconds after PostgreSQL starts"),
                      LOG_TEXT("fix", "if acquire.gate_open does not follow: holdfast gate status"));
        a->gate_closed = a->gate_told = true;
        return false;
    }
    bool ended = row->outcome == OUTCOME_ATTEMPTS_EXHAUSTED ||
                 row->outcome == OUTCOME_DEADLINE_EXCEEDED ||
                 row->outcome == OUTCOME_CONTEXT_TOO_LARGE;
    if (ended || log_enabled(LOG_DEBUG))
        log_event(ended ? LOG_WARN : LOG_DEBUG, ended ? "run.failed" : "lease.not_acquired",
                  LOG_UUID("run_id", row->run_id), LOG_INT("epoch", row->epoch),
                  LOG_OUTCOME(row->outcome));
    return false;
}

/* A run that was not acquired may have ended, and its result should not wait. */
static void announce(struct acquire *a, const struct fence_acquired *rows, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (rows[i].outcome != OUTCOME_ACQUIRED) {
            pool_tell_events(a->pool);
            return;
        }
    pool_tell_starts(a->pool);
}

/* Whether the same call should be made again, with the same token: an unknown outcome must be asked
 * for as long as the leases it may have taken can still be valid, whatever a repetition is answered
 * meanwhile but that it is refused; after that they run out by themselves. */
static bool ask_again(struct acquire *a, struct term *term, enum outcome o)
{
    struct pool *p = a->pool;
    term->in_doubt |= outcome_class(o) == CLASS_UNKNOWN;
    bool later = outcome_class(o) == CLASS_RETRY && term->in_doubt;
    if (outcome_class(o) != CLASS_UNKNOWN && !later && o != OUTCOME_DB_DOWN &&
        o != OUTCOME_NOT_PRIMARY) {
        log_event(LOG_WARN, "acquire.failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(a->fence)));
        (void)!fence_again(a->fence, CLOCK_SECOND);
        return false;
    }
    log_event(LOG_WARN, "acquire.waits_for_database", LOG_OUTCOME(o),
              LOG_TEXT("detail", fence_error(a->fence)));
    int64_t until_us = term->first_asked_us + p->cfg->lease.ttl_ms * CLOCK_MS;
    while (!atomic_load(&p->stopping) && clock_mono_us() < until_us)
        if (fence_again(a->fence, CLOCK_SECOND) == OUTCOME_OK)
            return true;
    return false;
}

/* ---- by name ---- */

/* Each run once, with the highest epoch that was named, and none that a claim has brought here
 * meanwhile, or that is left to others. */
static size_t distinct(struct acquire *a, struct hint *hints, size_t n)
{
    size_t kept = 0;
    for (size_t i = 0; i < n; i++) {
        bool again = sessions_holds(a->pool->sessions, hints[i].run_id, hints[i].epoch) ||
                     left_has(a->pool->left, hints[i].run_id);
        for (size_t k = 0; k < kept && !again; k++)
            if (uuid_eq(hints[k].run_id, hints[i].run_id)) {
                again = true;
                if (hints[k].epoch < hints[i].epoch)
                    hints[k].epoch = hints[i].epoch;
            }
        if (again)
            continue;
        if (hints[i].handler != NULL && capacity_defer(a->pool->capacity, hints[i].handler))
            hint_forward(a->pool, hints[i].run_id);
        else
            hints[kept++] = hints[i];
    }
    return kept;
}

/* Advice: several pods may hear of the same run. */
static size_t filtered(struct acquire *a, const struct term *term, struct hint *hints, size_t n,
                       struct prefilter_key **ret_keys)
{
    struct prefilter_key *keys = arena_array(a->arena, n + 1, sizeof(*keys));
    bool *go = arena_array(a->arena, n + 1, sizeof(*go));
    for (size_t i = 0; i < n; i++)
        keys[i] = (struct prefilter_key){hints[i].run_id, hints[i].epoch, term->session.owner};
    prefilter_take(a->prefilter, keys, n, go);
    size_t kept = 0;
    for (size_t i = 0; i < n; i++)
        if (go[i])
            keys[kept++] = keys[i];
    *ret_keys = keys;
    return kept;
}

/* Returns the number of runs that are not for this group, and writes them to the start of `hints`.
 */
static size_t acquire_for(struct acquire *a, const struct lease_group *g, struct hint *hints,
                          size_t n)
{
    struct term term = new_term(a, g, true);
    struct prefilter_key *keys;
    n = filtered(a, &term, hints, n, &keys);
    if (n == 0)
        return 0;
    struct uuid *runs = arena_array(a->arena, n, sizeof(*runs));
    for (size_t i = 0; i < n; i++)
        runs[i] = keys[i].run_id;
    struct fence_acquired *rows;
    enum outcome o;
    do {
        STOP_POINT("acquire.before_call");
        o = fence_acquire(a->fence, &term.session, runs, n, a->arena, &rows);
    } while (o != OUTCOME_OK && ask_again(a, &term, o));
    if (o != OUTCOME_OK)
        return 0;
    struct history **histories =
        history_load(a->pool->histories, a->fence, rows, n, pool_free_bytes(a->pool), a->arena);
    leave_sealed(a, &term, rows, n);
    capacity_observe(a->pool->capacity, g, &term.session, rows, n, false);
    /* Runs that were given a slot start before prefetched ones. */
    bool *taken = arena_array(a->arena, n, sizeof(*taken));
    for (size_t i = 0; i < n; i++)
        taken[i] = rows[i].attempt > 0 && take_answer(a, &term, &rows[i], histories[i], true);
    size_t vain = 0, left = 0;
    for (size_t i = 0; i < n; i++) {
        if (rows[i].attempt == 0)
            taken[i] = take_answer(a, &term, &rows[i], histories[i], true);
        if (!taken[i])
            keys[vain++] = keys[i];
        if (rows[i].outcome == OUTCOME_NOT_READY)
            hints[left++] = (struct hint){runs[i], keys[i].epoch, NULL};
    }
    announce(a, rows, n);
    prefilter_drop(a->prefilter, keys, vain);
    return left;
}

/* A hint without a handler is tried with each group in turn. */
static void acquire_named(struct acquire *a, struct hint *hints, size_t n)
{
    struct capacity *c = a->pool->capacity;
    struct hint *own = arena_array(a->arena, n + 1, sizeof(*own));
    n = distinct(a, hints, n);
    for (const struct lease_group *g = capacity_groups(c); g != NULL && n > 0; g = g->next) {
        size_t room = group_takes_runs(g) ? capacity_room(c, g, n) : 0, own_n = 0, kept = 0;
        bool full = false;
        for (size_t i = 0; i < n; i++) {
            bool fits = hints[i].handler == NULL || capacity_group_of(c, hints[i].handler) == g;
            full |= fits && own_n == room;
            *(fits && own_n < room ? &own[own_n++] : &hints[kept++]) = hints[i];
        }
        own_n = own_n > 0 ? acquire_for(a, g, own, own_n) : 0;
        memcpy(hints + kept, own, own_n * sizeof(*own));
        n = kept + own_n;
        if (full)
            capacity_note_full(c, g);
    }
    for (size_t i = 0; i < n; i++)
        hint_forward(a->pool, hints[i].run_id);
}

/* ---- from what is ready ---- */

/* True if the claim may have left ready runs behind although slots are free: a run ended instead of
 * starting, or a crash suspect displaced others. */
static bool fell_short(const struct fence_acquired *rows, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (rows[i].outcome != OUTCOME_ACQUIRED || rows[i].attempt > 1)
            return true;
    return false;
}

/* False: a pod that has free slots for the same handlers has just claimed. */
static bool admit(struct acquire *a, struct lease_group *g, const struct fence_session *offer)
{
    if (a->poll_us == 0 || offer->except_n > 0 || offer->suspects == 0 || errors_are_recent(a->pool))
        return true;
    uint64_t free_handlers = 0;
    for (const struct lease_group *older = g->next; older != NULL; older = older->next)
        free_handlers += group_takes_runs(older); /* tells the groups of a pod apart */
    for (size_t i = 0; i < offer->handler_n; i++)
        free_handlers = free_handlers * 31 + (offer->slots[i] > 0);
    char name[32];
    (void)snprintf(name, sizeof name, "runs:%llx", (unsigned long long)free_handlers);
    return poll_admit(&g->poll, name, a->poll_us);
}

/* Whether n runs may have used up the slots of a handler. */
static bool may_fill(const struct fence_session *offer, size_t n)
{
    for (size_t i = 0; i < offer->handler_n; i++)
        if (offer->slots[i] > 0 && (int64_t)n >= offer->slots[i])
            return true;
    return false;
}

/* While follow-ups are idle too, one probe replaces both polls. */
static bool is_idle(struct acquire *a)
{
    if (!a->followups.idle)
        return fence_runs_idle(a->fence, a->arena);
    if (!fence_pool_idle(a->fence, a->arena))
        return false;
    a->followups.next_us = clock_deadline_us(CLAIM_IDLE_US + AFTER_PROBE_US);
    return true;
}

/* What the claims of all groups have in common. */
struct round {
    enum { IDLE_UNKNOWN, IDLE_YES, IDLE_NO } idle;
    bool found, refused;
};

/* `routine`: only the timer asks for it. Returns the pause before the next claim. */
static int64_t claim(struct acquire *a, struct lease_group *g, size_t room, bool routine,
                     struct round *round)
{
    size_t limit = room < a->batch ? room : a->batch;
    size_t shared = capacity_room(a->pool->capacity, g, limit + 1);
    limit = shared < limit ? shared : limit;
    if (limit == 0) {
        capacity_note_full(a->pool->capacity, g);
        return CLAIM_IDLE_US;
    }
    struct term term = new_term(a, g, false);
    struct uuid *left = arena_array(a->arena, LEFT_MAX, sizeof(*left));
    term.session.except = left;
    term.session.except_n = left_list(a->pool->left, left);
    if (routine && !admit(a, g, &term.session))
        return a->poll_us;
    struct fence_acquired *rows = NULL;
    size_t n = 0;
    enum outcome o;
    if (routine && a->found_none && round->idle == IDLE_UNKNOWN)
        round->idle = is_idle(a) ? IDLE_YES : IDLE_NO;
    bool idle = routine && round->idle == IDLE_YES;
    do {
        o = idle ? OUTCOME_OK
                 : fence_claim(a->fence, &term.session, (int32_t)limit, a->arena, &rows, &n);
    } while (o != OUTCOME_OK && ask_again(a, &term, o));
    round->found |= o != OUTCOME_OK || n > 0;
    a->gate_closed = false;
    struct history **histories =
        history_load(a->pool->histories, a->fence, rows, n, pool_free_bytes(a->pool), a->arena);
    if (o == OUTCOME_OK)
        leave_sealed(a, &term, rows, n);
    for (size_t i = 0; o == OUTCOME_OK && i < n; i++)
        (void)take_answer(a, &term, &rows[i], histories[i], false);
    if (sessions_count(a->pool->sessions) == 0)
        startup_release();
    if (o == OUTCOME_OK && n > 0)
        announce(a, rows, n);
    if (a->gate_told && !a->gate_closed && o == OUTCOME_OK) {
        log_event(LOG_INFO, "acquire.gate_open");
        a->gate_told = false;
    }
    /* With a full list those come again that were forgotten for others. */
    if (o != OUTCOME_OK || a->gate_closed ||
        (term.session.except_n == LEFT_MAX && n > 0 && rows[0].sealed == SEAL_NO_KEY))
        n = 0;
    bool more = (n == limit || fell_short(rows, n)) && term.session.except_n < LEFT_MAX;
    capacity_observe(a->pool->capacity, g, &term.session, rows, n, !more);
    if (n == shared) { /* the next free slot brings another claim */
        capacity_note_full(a->pool->capacity, g);
        more = false;
    }
    int64_t idle_us = term.session.suspects == 0 ? CLAIM_ISOLATED_US : CLAIM_IDLE_US;
    idle_us = capacity_poll_us(a->pool->capacity, idle_us);
    int64_t pause_us = a->gate_closed ? CLAIM_REFUSED_US : more ? 0 : idle_us;
    round->refused |= o != OUTCOME_OK || a->gate_closed;
    if (round->refused || pause_us == 0 || n == shared || may_fill(&term.session, n))
        poll_release(&g->poll);
    return pause_us;
}

/* Groups take turns in going first, because one could use up pool.max_running. */
static struct lease_group *first_group(struct acquire *a, struct lease_group *newest)
{
    unsigned n = 0;
    for (struct lease_group *g = newest; g != NULL; g = g->next)
        if (group_takes_runs(g) && n++ == a->turn) {
            a->turn++;
            return g;
        }
    a->turn = 1;
    return newest;
}

/* Claims for every group if that is due, and otherwise for those with a backlog and a free slot. */
static void claim_round(struct acquire *a)
{
    struct capacity *c = a->pool->capacity;
    bool due = clock_mono_us() >= a->claim_us;
    int64_t pause_us = CLOCK_FOREVER;
    struct round round = {0};
    struct lease_group *newest = capacity_groups(c), *first = first_group(a, newest), *g = first;
    capacity_gather(c);
    do {
        bool wanted = group_takes_runs(g) && capacity_group_wants_claim(c, g);
        if (wanted || (due && group_takes_runs(g))) {
            arena_reset(a->arena);
            size_t room = capacity_begin_offer(c);
            int64_t own_us = room > 0 ? claim(a, g, room, !wanted && a->claim_us != 0, &round) : 0;
            capacity_end_offer(c);
            arena_reset(a->arena); /* the sessions have their own copies of the contexts */
            pause_us = own_us < pause_us ? own_us : pause_us;
        }
        g = g->next != NULL ? g->next : newest;
    } while (g != first);
    a->found_none = !round.found;
    if (due || clock_deadline_us(pause_us) < a->claim_us) {
        a->claim_us = clock_deadline_us(pause_us);
        a->poll_us = round.refused ? 0 : pause_us;
    }
}

/* ---- the thread ---- */

size_t pool_free_leases(const struct pool *p)
{
    size_t held = sessions_count(p->sessions), max = (size_t)p->cfg->pool.max_running;
    held += atomic_load(&p->granted_leases);
    return held < max && pool_free_bytes(p) > 0 && pool_can_record(p) ? max - held : 0;
}

static void look(struct acquire *a, struct hint *hints)
{
    struct pool *p = a->pool;
    moves_serve(p, a->fence);
    bool connecting = !pool_can_record(p);
    size_t room = pool_free_leases(p);
    if (followups_poll(&a->followups, p, a->arena))
        a->claim_us = 0;
    /* The queue goes before hints, so that new runs overtake neither priority nor age. */
    if (room > 0 && (clock_mono_us() >= a->claim_us || capacity_wants_claim(p->capacity))) {
        claim_round(a);
        room = pool_free_leases(p);
    }
    int64_t claim_us = capacity_wants_claim(p->capacity) ? 0 : a->claim_us;
    int64_t until_us =
        room > 0 && claim_us < a->followups.next_us ? claim_us : a->followups.next_us;
    int64_t notices_us = notices_poll(&a->notices, p, a->arena);
    call_lines_serve(p->call_lines); /* the notices bring this thread here while runs are held */
    plugins_release_delayed(p);
    int64_t live_us = live_serve(p->live, a->arena);
    until_us = notices_us < until_us ? notices_us : until_us;
    int64_t wait_us = (live_us < until_us ? live_us : until_us) - clock_mono_us();
    if (connecting && wait_us > CONNECTING_US)
        wait_us = CONNECTING_US;
    bool nudged;
    size_t n = hints_take(p->hints, hints, room < a->batch ? room : a->batch,
                          wait_us > 0 ? wait_us : 0, &nudged);
    if (atomic_load(&p->stopping))
        return;
    arena_reset(a->arena);
    if (n > 0) {
        room = capacity_begin_offer(p->capacity);
        nudged |= room < n;
        acquire_named(a, hints, room < n ? room : n);
        capacity_end_offer(p->capacity);
        arena_reset(a->arena); /* the sessions have their own copies of the contexts */
    }
    if (nudged)
        a->claim_us = 0;
    metric_set(METRIC_QUEUE_LENGTH, LABELS("hints"), (double)hints_len(p->hints));
}

/* Runs depend on this pod's builds, limits and failure options, so none is leased before they are
 * stored. */
static void register_names(struct pool *p, struct fence *f)
{
    while (!atomic_load(&p->stopping)) {
        enum outcome o = builds_announce(p, f);
        if (o == OUTCOME_OK)
            o = names_register(p->names, f);
        if (o == OUTCOME_OK)
            o = directory_refresh(p->directory, f);
        if (o == OUTCOME_OK)
            o = replay_refresh(p->replay, f); /* for replay_seed() */
        if (o == OUTCOME_OK) {
            atomic_store(&p->registering, false);
            return;
        }
        log_event(LOG_WARN, "acquire.failed", LOG_OUTCOME(o), LOG_TEXT("detail", fence_error(f)));
        (void)!fence_again(f, CLOCK_SECOND);
    }
}

void *acquire_run(void *pool)
{
    struct pool *p = pool;
    struct acquire a = {.pool = p, .fence = p->acquire_fence, .arena = arena_new()};
    a.batch = (size_t)p->cfg->pool.batch;
    if (prefilter_open(p->cfg, &a.prefilter) != OUTCOME_OK)
        NOT_REACHED("the address of Redis was checked at start");
    struct hint *hints = memory_new(a.batch, sizeof(*hints));
    while (!atomic_load(&p->stopping) && fence_connect(a.fence, CLOCK_SECOND) != OUTCOME_OK)
        log_event(LOG_WARN, "acquire.waits_for_database", LOG_TEXT("detail", fence_error(a.fence)));
    a.notices.generation = fence_generation(a.fence);
    moves_open(p);
    register_names(p, a.fence);
    if (!atomic_load(&p->stopping))
        pool_read_clock(p, a.fence, a.arena);
    while (!atomic_load(&p->stopping))
        look(&a, hints);
    moves_close(p);
    free(hints);
    prefilter_close(a.prefilter);
    arena_free(a.arena);
    return NULL;
}
