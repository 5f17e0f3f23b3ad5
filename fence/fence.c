/* fence: a lane's connection, retry budget and the verbs over it. */
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "db/migrate.h"
#include "fence/fence_int.h"
#include "fence/reasons.h"

/* 40001 and 40P01 roll a short transaction back: it is offered again this often, after a short
 * random pause. */
enum { RETRY_BUDGET = 6 };
/* fence_again() */
#define AGAIN_FIRST_US (20 * CLOCK_MS)
#define AGAIN_LAST_US CLOCK_SECOND
#define RETRY_PAUSE_US (INT64_C(2) * CLOCK_MS)
#define CAREFUL_US (10 * CLOCK_SECOND)

struct fence {
    struct db *db;
    struct seal *seal;
    int64_t again_us; /* when the next connection may be tried */
    int64_t pause_us; /* of the next fence_again(); 0: the first */
    int64_t careful_until_us;
    bool short_task_waits;
    uint64_t generation;
    char error[1024];
    struct lock lock;
    struct condition wake;
    bool interrupted; /* under lock */
};

/* What this process has seen of the database's identity: one memory for all its lanes, as long as
 * it lives. */
static struct db_history *history(void)
{
    static struct lock lock = LOCK_INIT;
    static struct db_history *only;
    LOCK_SCOPE(&lock);
    if (only == NULL)
        only = db_history_new();
    return only;
}

enum outcome fence_open(const struct config *cfg, const char *lane, int64_t call_timeout_ms,
                        struct fence **ret)
{
    struct fence *f = memory_new(1, sizeof(*f));
    char *iface = migrate_iface(cfg->postgres.schema);
    char name[64];
    (void)snprintf(name, sizeof(name), "holdfast %s %s", lane, cfg->pod.name);
    struct db_options options = {
        .dsn = cfg->postgres.dsn,
        .dsn_file = cfg->postgres.dsn_file,
        .schema = cfg->postgres.schema,
        .iface = iface,
        .name = name,
        .connect_timeout_ms = cfg->postgres.connect_timeout_ms,
        .call_timeout_ms = call_timeout_ms > 0 ? call_timeout_ms : cfg->postgres.call_timeout_ms,
        .pooler = cfg->postgres.pooler,
        .no_timeline = cfg->failover.mode == FAILOVER_STORAGE,
        .wait_for_standby = call_timeout_ms == 0,
        .history = history(),
    };
    f->db = db_new(&options);
    f->seal = seal_new(cfg);
    free(iface);
    lock_init(&f->lock);
    condition_init(&f->wake);
    *ret = f;
    return OUTCOME_OK;
}

enum outcome fence_open_essential(const struct config *cfg, const char *lane,
                                  int64_t call_timeout_ms, struct fence **ret)
{
    enum outcome o = fence_open(cfg, lane, call_timeout_ms, ret);
    if (o == OUTCOME_OK)
        db_make_essential((*ret)->db);
    return o;
}

void fence_close(struct fence *f)
{
    if (f == NULL)
        return;
    db_free(f->db);
    seal_free(f->seal);
    condition_destroy(&f->wake);
    lock_destroy(&f->lock);
    free(f);
}

void fence_interrupt(struct fence *f)
{
    LOCK_SCOPE(&f->lock);
    f->interrupted = true;
    condition_broadcast(&f->wake);
}

/* False: interrupted. */
static bool pause_until(struct fence *f, int64_t deadline_us)
{
    LOCK_SCOPE(&f->lock);
    while (!f->interrupted)
        if (!condition_wait_until(&f->wake, &f->lock, deadline_us))
            return !f->interrupted;
    return false;
}

static void keep_error(struct fence *f)
{
    const struct db_error *e = db_error(f->db);
    (void)snprintf(f->error, sizeof(f->error), "%s%s%s%s%s", e->sqlstate,
                   e->sqlstate[0] ? ": " : "", e->message, e->where[0] ? "; " : "", e->where);
    text_make_utf8(f->error); /* cut, or of a server that speaks another encoding at the login */
}

const char *fence_error(const struct fence *f)
{
    return f->error;
}

const struct seal *fence_seal(const struct fence *f)
{
    return f->seal;
}

bool fence_is_connected(const struct fence *f)
{
    return db_is_connected(f->db);
}

bool fence_may_be_one(const struct fence *f, enum outcome o)
{
    const struct db_error *e = db_error(f->db);
    return o == OUTCOME_ITEM_ERROR || (o == OUTCOME_DB_DRIFT && e->where[0] != '\0') ||
           (o == OUTCOME_DB_RETRY &&
            (strcmp(e->sqlstate, "55P03") == 0 || strcmp(e->sqlstate, "57014") == 0));
}

bool fence_split(enum outcome o, size_t n, struct fence_part *part)
{
    size_t size = o == OUTCOME_DB_RETRY ? 1 : (n + 1) / 2;
    part->at += part->n;
    part->n = size < n - part->at ? size : n - part->at;
    return part->n > 0;
}

bool fence_is_careful(const struct fence *f)
{
    return clock_mono_us() < f->careful_until_us;
}

/* An installation may have left this program's interface behind, although its functions are there
 * still. */
static enum outcome check_interface(struct fence *f)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct server_row *rows;
    size_t n = 0;
    enum outcome o = db_call(f->db, &read_server, NULL, NULL, arena, &rows, &n);
    if (o != OUTCOME_OK || n != 1) {
        keep_error(f);
        return o != OUTCOME_OK ? o : OUTCOME_DB_DRIFT;
    }
    const char *oldest = arena_dup_text(arena, rows[0].oldest_release);
    if (strverscmp(HOLDFAST_VERSION, oldest) < 0) {
        (void)snprintf(f->error, sizeof(f->error),
                       "this program is release %s, but the database requires %s or later; "
                       "upgrade holdfast",
                       HOLDFAST_VERSION, oldest);
        return OUTCOME_DB_DRIFT;
    }
    if (rows[0].oldest_interface <= MIGRATE_INTERFACE)
        return OUTCOME_OK;
    (void)snprintf(f->error, sizeof(f->error),
                   "this program uses interface %d, but the database requires %d or later; "
                   "upgrade holdfast",
                   MIGRATE_INTERFACE, (int)rows[0].oldest_interface);
    return OUTCOME_DB_DRIFT;
}

/* Every call of this program is compared with the database once in a process; each connection again
 * compares what it uses. */
static enum outcome check_calls(struct fence *f)
{
    static atomic_bool checked;
    if (atomic_load(&checked))
        return OUTCOME_OK;
    enum outcome o = db_check_calls(f->db, fence_calls, fence_call_n);
    if (o != OUTCOME_OK)
        keep_error(f);
    else
        o = check_interface(f);
    if (o == OUTCOME_OK)
        atomic_store(&checked, true);
    return o;
}

static enum outcome try_connect(struct fence *f)
{
    if (db_is_connected(f->db))
        return OUTCOME_OK;
    if (clock_mono_us() < f->again_us)
        return OUTCOME_DB_DOWN;
    f->again_us = 0;
    enum outcome o = db_reconnect(f->db, &f->again_us);
    if (o == OUTCOME_OK) {
        f->generation++;
        o = check_calls(f);
        if (o == OUTCOME_OK)
            return o;
        db_close(f->db);
        f->again_us = clock_deadline_us(CLOCK_SECOND);
        return o;
    }
    keep_error(f);
    return o;
}

enum outcome fence_keep_connected(struct fence *f)
{
    db_close_if_broken(f->db);
    return try_connect(f);
}

uint64_t fence_generation(const struct fence *f)
{
    return f->generation;
}

int32_t fence_backend_pid(const struct fence *f)
{
    return db_identity(f->db)->pid;
}

void fence_set_deadline(struct fence *f, int64_t deadline_us)
{
    db_set_deadline(f->db, deadline_us);
}

enum outcome fence_connect(struct fence *f, int64_t timeout_us)
{
    int64_t deadline_us = clock_deadline_us(timeout_us);
    for (;;) {
        enum outcome o = try_connect(f);
        if (o == OUTCOME_OK)
            return o;
        int64_t now_us = clock_mono_us();
        int64_t again_us = f->again_us > now_us ? f->again_us : now_us + 100 * CLOCK_MS;
        /* waited out even when no further try fits: callers ask again in a loop */
        bool last = again_us > deadline_us;
        if (!pause_until(f, last ? deadline_us : again_us) || last)
            return o;
    }
}

enum outcome fence_again(struct fence *f, int64_t timeout_us)
{
    if (!db_is_connected(f->db))
        return fence_connect(f, timeout_us);
    f->pause_us = f->pause_us == 0 ? AGAIN_FIRST_US : 2 * f->pause_us;
    if (f->pause_us > AGAIN_LAST_US)
        f->pause_us = AGAIN_LAST_US;
    (void)pause_until(f, clock_deadline_us(f->pause_us < timeout_us ? f->pause_us : timeout_us));
    return OUTCOME_OK;
}

/* Rolled back whole for a reason that the next attempt will hardly meet; not a lock or statement
 * time-out, which has already waited. */
static bool rolled_back(const struct fence *f, enum outcome o)
{
    const char *sqlstate = db_error(f->db)->sqlstate;
    return o == OUTCOME_DB_RETRY &&
           (strcmp(sqlstate, "40001") == 0 || strcmp(sqlstate, "40P01") == 0);
}

static int64_t retry_pause_us(int attempt)
{
    uint16_t random;
    uuid_random_bytes(&random, sizeof(random));
    return (RETRY_PAUSE_US << attempt) * (random + 1) / UINT16_MAX;
}

enum outcome fence_call(struct fence *f, const struct db_call *call, const void *scalars,
                        const struct db_group *groups, struct arena *arena, void *ret_rows,
                        size_t *ret_n)
{
    enum outcome o = try_connect(f);
    if (o != OUTCOME_OK)
        return o;
    reasons_seal(f->seal, call, &scalars, &groups, arena);
    for (int attempt = 0;; attempt++) {
        o = db_call(f->db, call, scalars, groups, arena, ret_rows, ret_n);
        if (o == OUTCOME_OK) {
            f->pause_us = 0;
            reasons_open(f->seal, call, ret_rows, *ret_n, arena);
            return o;
        }
        keep_error(f);
        if (fence_may_be_one(f, o))
            f->careful_until_us = clock_deadline_us(CAREFUL_US);
        if (o == OUTCOME_DB_DRIFT && !db_is_connected(f->db)) /* a new session will hardly help */
            f->again_us = clock_deadline_us(CLOCK_SECOND);
        if (!rolled_back(f, o) || attempt == RETRY_BUDGET ||
            !pause_until(f, clock_deadline_us(retry_pause_us(attempt))))
            return o;
    }
}

enum outcome fence_check(struct fence *f, const struct db_call *const calls[], size_t n)
{
    enum outcome o = try_connect(f);
    if (o != OUTCOME_OK)
        return o;
    o = db_check_calls(f->db, calls, n);
    if (o != OUTCOME_OK)
        keep_error(f);
    return o;
}

/* ---- answers in the order of the questions ---- */

/* Every row of an answer begins with its item's 1-based ordinal. Puts row i at place i; false if
 * one is missing. */
static bool in_order(const void *rows, size_t row_n, size_t n, size_t size, struct arena *arena,
                     void **ret)
{
    const char *from = rows;
    bool ordered = row_n == n;
    for (size_t i = 0; i < row_n && ordered; i++) {
        int32_t item;
        memcpy(&item, from + i * size, sizeof(item));
        ordered = item == (int32_t)i + 1;
    }
    if (ordered) {
        memcpy(ret, &rows, sizeof(rows));
        return true;
    }
    if (row_n != n)
        return false;
    char *to = arena_array(arena, n, size);
    bool *seen = arena_array(arena, n, sizeof(*seen));
    for (size_t i = 0; i < row_n; i++) {
        int32_t item;
        memcpy(&item, from + i * size, sizeof(item));
        if (item < 1 || (size_t)item > n || seen[item - 1])
            return false;
        seen[item - 1] = true;
        memcpy(to + (size_t)(item - 1) * size, from + i * size, size);
    }
    *ret = to;
    return true;
}

static enum outcome call_items(struct fence *f, const struct db_call *call, const void *scalars,
                               const struct db_group *groups, size_t n, struct arena *arena,
                               void **ret)
{
    void *rows;
    size_t row_n;
    enum outcome o = fence_call(f, call, scalars, groups, arena, &rows, &row_n);
    if (o == OUTCOME_OK && !in_order(rows, row_n, n, call->columns[0].stride, arena, ret)) {
        (void)snprintf(f->error, sizeof(f->error),
                       "%s returned %zu rows for %zu items, or a duplicate row", call->name, row_n, n);
        return OUTCOME_DB_BUG;
    }
    return o;
}

/* A call whose answer is one row. */
static enum outcome call_one(struct fence *f, const struct db_call *call, const void *scalars,
                             struct arena *arena, void *ret)
{
    void *rows;
    size_t row_n;
    enum outcome o = fence_call(f, call, scalars, NULL, arena, &rows, &row_n);
    if (o != OUTCOME_OK)
        return o;
    if (row_n != 1) {
        (void)snprintf(f->error, sizeof(f->error), "%s returned %zu rows instead of one",
                       call->name, row_n);
        return OUTCOME_DB_BUG;
    }
    memcpy(ret, rows, call->columns[0].stride);
    return OUTCOME_OK;
}

/* One observation a call: every row of an answer carries the same wait, as the database saw it. */
static void observe_lock_wait(struct db_int us)
{
    if (!us.is_null)
        metric_observe(METRIC_LEASE_ROW_LOCK_WAIT, NO_LABELS, (double)us.v / (double)CLOCK_SECOND);
}

/* ---- verbs ---- */

void fence_shorten_task_waits(struct fence *f)
{
    f->short_task_waits = true;
}

void fence_time_calls(struct fence *f)
{
    db_time_calls(f->db);
}

int64_t fence_take_execution_us(struct fence *f)
{
    return db_take_execution_us(f->db);
}

/* After a timeout, records are offered one by one, and the waits of all blocked ones add up. */
int64_t fence_task_wait_ms(const struct fence *f, size_t n)
{
    enum { BATCH_MS = 250, ALONE_MS = 10 };
    if (!f->short_task_waits)
        return 0;
    return n == 1 && fence_is_careful(f) ? ALONE_MS : BATCH_MS;
}

enum outcome fence_submit(struct fence *f, const struct fence_submit_item *items, size_t n,
                          struct arena *arena, struct fence_submit_result **ret_results)
{
    return fence_submit_leased(f, &(struct fence_session){0}, items, n, arena, ret_results);
}

enum outcome fence_submit_leased(struct fence *f, const struct fence_session *s,
                                 const struct fence_submit_item *items, size_t n,
                                 struct arena *arena, struct fence_submit_result **ret_results)
{
    struct fence_submit_item *sealed = sealed_submit(f->seal, items, n, arena);
    struct db_group group = {sealed, n};
    struct fence_session in = *s;
    in.task_wait_ms = fence_task_wait_ms(f, n);
    void *rows = NULL;
    enum outcome o = legacy_match_records(f, &sealed->of, sizeof(*sealed), n, arena);
    if (o == OUTCOME_OK)
        o = call_items(f, &call_submit, &in, &group, n, arena, &rows);
    if (o == OUTCOME_OK)
        *ret_results = rows;
    return o;
}

enum outcome fence_cancel(struct fence *f, const struct fence_cancel_item *items, size_t n,
                          struct arena *arena, struct fence_cancel_result **ret_results)
{
    struct db_group group = {sealed_cancel(f->seal, items, n, arena), n};
    const struct fence_session in = {.task_wait_ms = fence_task_wait_ms(f, n)};
    void *rows;
    enum outcome o = call_items(f, &call_cancel, &in, &group, n, arena, &rows);
    if (o == OUTCOME_OK)
        *ret_results = rows;
    return o;
}

enum outcome fence_signal(struct fence *f, const struct fence_signal_item *items, size_t n,
                          struct arena *arena, struct fence_signal_result **ret_results)
{
    struct fence_signal_item *sealed = sealed_signal(f->seal, items, n, arena);
    const struct fence_session in = {.task_wait_ms = fence_task_wait_ms(f, n)};
    struct db_group group = {sealed, n};
    void *rows = NULL;
    enum outcome o = legacy_match_records(f, &sealed->of, sizeof(*sealed), n, arena);
    if (o == OUTCOME_OK)
        o = call_items(f, &call_signal, &in, &group, n, arena, &rows);
    if (o == OUTCOME_OK)
        *ret_results = rows;
    return o;
}

enum outcome fence_retry(struct fence *f, const struct fence_retry_item *items, size_t n,
                         struct arena *arena, struct fence_retry_result **ret_results)
{
    struct db_group group = {items, n};
    const struct fence_session in = {.task_wait_ms = fence_task_wait_ms(f, n)};
    void *rows;
    enum outcome o = call_items(f, &call_retry, &in, &group, n, arena, &rows);
    if (o == OUTCOME_OK)
        *ret_results = rows;
    return o;
}

static struct fence_session_in session_in(const struct fence_session *s)
{
    return (struct fence_session_in){
        .owner = s->owner,
        .token = s->token,
        .ttl_ms = s->ttl_ms,
        .defer = true,
        .handlers = {s->handlers, s->handler_n, false},
        .slots = {s->slots, s->handler_n, s->slots == NULL},
        .prefetch = {s->prefetch, s->handler_n, s->slots == NULL},
        .suspects = {s->suspects, s->slots == NULL},
    };
}

enum outcome fence_acquire(struct fence *f, const struct fence_session *s,
                           const struct uuid *run_ids, size_t n, struct arena *arena,
                           struct fence_acquired **ret_rows)
{
    struct fence_session_in in = session_in(s);
    in.run_ids = (struct db_uuids){run_ids, n, false};
    void *rows;
    enum outcome o = call_items(f, &call_acquire, &in, NULL, n, arena, &rows);
    if (o == OUTCOME_OK) {
        *ret_rows = rows;
        if (n > 0)
            observe_lock_wait((*ret_rows)->lock_wait_us);
        sealed_open_acquired(f->seal, *ret_rows, n, arena);
    }
    return o;
}

enum outcome fence_claim(struct fence *f, const struct fence_session *s, int32_t limit,
                         struct arena *arena, struct fence_acquired **ret_rows, size_t *ret_n)
{
    struct fence_session_in in = session_in(s);
    in.limit = limit;
    in.except = (struct db_uuids){s->except, s->except_n, false};
    in.careful = fence_is_careful(f);
    enum outcome o = fence_call(f, &call_claim, &in, NULL, arena, ret_rows, ret_n);
    if (o == OUTCOME_OK)
        sealed_open_acquired(f->seal, *ret_rows, *ret_n, arena);
    return o;
}

enum outcome fence_renew(struct fence *f, const struct fence_lease *leases, size_t n,
                         int64_t ttl_ms, struct arena *arena,
                         struct fence_renew_result **ret_results)
{
    CHECK(n <= FENCE_RENEW_MAX);
    struct fence_renew_in in = {ttl_ms, true};
    struct db_group group = {leases, n};
    void *rows;
    enum outcome o = call_items(f, &call_renew, &in, &group, n, arena, &rows);
    if (o == OUTCOME_OK)
        *ret_results = rows;
    return o;
}

enum outcome fence_release(struct fence *f, const struct fence_lease *leases, size_t n,
                           bool graceful, struct arena *arena,
                           struct fence_release_result **ret_results)
{
    struct fence_release_in in = {graceful};
    struct db_group group = {leases, n};
    void *rows;
    enum outcome o = call_items(f, &call_release, &in, &group, n, arena, &rows);
    if (o == OUTCOME_OK) {
        *ret_results = rows;
        if (n > 0)
            observe_lock_wait((*ret_results)->lock_wait_us);
    }
    return o;
}

enum outcome fence_commit(struct fence *f, const struct fence_commit_batch *batch,
                          struct arena *arena, struct fence_commit_result **ret_results)
{
    struct fence_commit_batch matched = *batch;
    enum outcome lookup = legacy_match_intents(f, &matched, arena);
    if (lookup != OUTCOME_OK)
        return lookup;
    struct fence_commit_batch sealed = sealed_commit(f->seal, &matched, arena);
    struct db_group groups[COMMIT_GROUPS] = {
        [COMMIT_ITEMS] = {sealed.items, batch->item_n},
        [COMMIT_INTENTS] = {sealed.intents, batch->intent_n},
        [COMMIT_WAITS] = {batch->waits, batch->wait_n},
        [COMMIT_EVENTS] = {sealed.events, batch->event_n},
        [COMMIT_DETACHED] = {batch->detached, batch->detached_n},
        [COMMIT_CONSUMED] = {batch->consumed, batch->consumed_n},
    };
    void *rows;
    enum outcome o = call_items(f, &call_commit, batch, groups, batch->item_n, arena, &rows);
    if (o == OUTCOME_OK) {
        *ret_results = rows;
        if (batch->item_n > 0)
            observe_lock_wait((*ret_results)->lock_wait_us);
        sealed_open_committed(f->seal, batch, *ret_results, arena);
    }
    return o;
}

enum outcome fence_service_acquire(struct fence *f, struct span name, struct span owner,
                                   int64_t ttl_ms, struct arena *arena, struct fence_service *ret)
{
    struct fence_service_in in = {.name = name, .owner = owner, .ttl_ms = ttl_ms};
    return call_one(f, &call_service_acquire, &in, arena, ret);
}

enum outcome fence_service_renew(struct fence *f, struct span name, struct span owner,
                                 int64_t epoch, int64_t ttl_ms, struct arena *arena,
                                 struct fence_service *ret)
{
    struct fence_service_in in = {.name = name, .owner = owner, .epoch = epoch, .ttl_ms = ttl_ms};
    return call_one(f, &call_service_renew, &in, arena, ret);
}

enum outcome fence_service_release(struct fence *f, struct span name, struct span owner,
                                   int64_t epoch, struct arena *arena, struct fence_service *ret)
{
    struct fence_service_in in = {.name = name, .owner = owner, .epoch = epoch};
    return call_one(f, &call_service_release, &in, arena, ret);
}

enum outcome fence_sweep(struct fence *f, struct span owner, int64_t epoch, int32_t limit,
                         struct arena *arena, struct fence_sweep *ret)
{
    struct fence_sweep_in in = {owner, epoch, limit, fence_is_careful(f)};
    enum outcome o = call_one(f, &call_sweep, &in, arena, ret);
    if (o == OUTCOME_OK)
        sealed_open_missing(f->seal, ret, arena);
    return o;
}

enum outcome fence_letters_sent(struct fence *f, const struct fence_letter *letters, size_t n,
                                struct arena *arena)
{
    struct db_group group = {letters, n};
    struct fence_acknowledged *rows;
    size_t row_n;
    return fence_call(f, &call_letters_sent, NULL, &group, arena, &rows, &row_n);
}

enum outcome fence_register(struct fence *f, struct span pod, const struct fence_declaration *items,
                            size_t n, struct arena *arena)
{
    struct fence_register_in in = {pod};
    struct db_group group = {items, n};
    void *rows;
    return call_items(f, &call_register, &in, &group, n, arena, &rows);
}

enum outcome fence_known(struct fence *f, struct span kind, struct arena *arena,
                         struct fence_known **ret, size_t *ret_n)
{
    struct fence_known_in in = {kind};
    return fence_call(f, &call_known, &in, NULL, arena, ret, ret_n);
}

enum outcome fence_gate_status(struct fence *f, struct arena *arena, struct fence_gate *ret)
{
    return call_one(f, &read_gate, NULL, arena, ret);
}

enum outcome fence_clock_offset(struct fence *f, struct arena *arena, int64_t *ret_offset_us)
{
    struct server_row row;
    int64_t asked_us = clock_wall_us();
    enum outcome o = call_one(f, &read_server, NULL, arena, &row);
    if (o == OUTCOME_OK)
        *ret_offset_us = row.clock.us - (asked_us + (clock_wall_us() - asked_us) / 2);
    return o;
}
