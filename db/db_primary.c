// Finds the writable primary among the servers of a connection string, and detects its replacement.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "config/secret.h"
#include "db/db_int.h"

bool db_is_superseded(const struct db *db)
{
    struct db_history *h = db->options.history;
    if (h == NULL)
        return false;
    LOCK_SCOPE(&h->lock);
    return db->timeline != 0 && db->timeline < h->timeline;
}

bool db_is_demoted(const struct db *db)
{
    const char *read_only = PQparameterStatus(db->conn, "default_transaction_read_only");
    return !db->options.any_server &&
           (db_is_superseded(db) || (read_only != NULL && strcmp(read_only, "on") == 0));
}

static void set_endpoint(struct db *db, const char *name)
{
    (void)snprintf(db->endpoint, sizeof db->endpoint, "%s", name);
}

// Starts from the primary that another connection of this process has found.
static void follow_history(struct db *db)
{
    struct db_history *h = db->options.history;
    if (h == NULL)
        return;
    LOCK_SCOPE(&h->lock);
    if (db->timeline < h->timeline) {
        db->timeline = h->timeline;
        set_endpoint(db, h->endpoint);
    }
}

static size_t index_of(const struct db_endpoints *all, const char *name)
{
    for (size_t i = 0; i < all->n; i++)
        if (strcmp(all->list[i].name, name) == 0)
            return i;
    return 0;
}

static enum outcome try_endpoint(struct db *db, const struct db_endpoint *endpoint)
{
    set_endpoint(db, endpoint->name);
    return db_open(db, endpoint);
}

// A refusal explains more than an unreachable host or a standby does.
static bool is_refusal(enum outcome o)
{
    return o != OUTCOME_DB_DOWN && o != OUTCOME_NOT_PRIMARY;
}

static enum outcome try_all(struct db *db, const struct db_endpoints *all)
{
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    enum outcome result = OUTCOME_DB_DOWN;
    struct db_error refusal = {.sqlstate = ""};
    const char *fix = NULL;
    const struct db_endpoint *standby = NULL;
    size_t first = index_of(all, db->endpoint);
    for (size_t i = first; i < first + all->n; i++) {
        const struct db_endpoint *endpoint = &all->list[i % all->n];
        enum outcome o = try_endpoint(db, endpoint);
        if (o == OUTCOME_OK && !db->identity.read_only)
            return o;
        if (o == OUTCOME_OK) { // any_server
            standby = endpoint;
            db_close(db);
            continue;
        }
        text_addf(&errors, "%s%s: %s", errors.n > 0 ? "; " : "", endpoint->name, db->error.message);
        if (is_refusal(o)) {
            result = o;
            refusal = db->error;
        }
        if (db->error.fix != NULL)
            fix = db->error.fix;
        // A caller whose deadline is too short for a whole round continues here next time.
        set_endpoint(db, all->list[(i + 1) % all->n].name);
        if (db_cap_deadline(db, CLOCK_FOREVER) <= clock_mono_us() || db_is_superseded(db))
            break;
    }
    if (standby != NULL)
        return try_endpoint(db, standby);
    db_fail(db, result, "%s", text_span(&errors).p);
    memcpy(db->error.sqlstate, refusal.sqlstate, sizeof refusal.sqlstate);
    db->error.fix = fix;
    return result;
}

static bool current_endpoints(struct db *db, struct arena *arena, struct db_endpoints *ret)
{
    char *rotated = config_secret_read(db->options.dsn_file);
    if (rotated != NULL) {
        free(db->dsn);
        db->options.dsn = db->dsn = rotated;
    }
    return db_endpoints_of(db->dsn, arena, ret);
}

enum outcome db_connect(struct db *db)
{
    db_close(db);
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct db_endpoints all;
    enum outcome o = OUTCOME_DB_DOWN;
    if (current_endpoints(db, arena, &all)) {
        do {
            follow_history(db);
            o = all.n == 1 ? try_endpoint(db, &all.list[0]) : try_all(db, &all);
        } while (o != OUTCOME_OK && db_is_superseded(db));
    } else {
        db_fail(db, o,
                "the connection string cannot be read: in a URL, user and password need "
                "percent-encoding");
    }
    if (o == OUTCOME_OK)
        problem_end("postgres.connect_failed", "");
    else
        problem_note("postgres.connect_failed", LOG_TEXT("detail", db->error.message));
    metric_add(METRIC_DB_CONNECTS, LABELS(outcome_word(o)), 1);
    return o;
}

static enum db_activity activity_of(struct db *probe, int pid)
{
    char sql[256];
    (void)snprintf(sql, sizeof sql,
                   "select wait_event from pg_stat_activity where pid = %d and (wait_event = "
                   "'SyncRep' or state = 'active' and coalesce(wait_event_type, 'IO') = 'IO')",
                   pid);
    PGresult *result CLEANUP(db_result_clear) = NULL;
    if (db_query(probe, sql, &result) != OUTCOME_OK || PQntuples(result) != 1)
        return DB_STALLED;
    return strcmp(PQgetvalue(result, 0, 0), "SyncRep") == 0 ? DB_AWAITS_STANDBY : DB_WORKING;
}

enum db_activity db_backend_activity(const struct db *db)
{
    struct db_options options = db->options;
    options.wait_for_standby = false;
    struct db *probe = db_new(&options);
    probe->timeline = db->timeline;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct db_endpoints all;
    enum db_activity activity = DB_STALLED;
    if (current_endpoints(probe, arena, &all)) {
        size_t own = index_of(&all, db->endpoint);
        if (try_endpoint(probe, &all.list[own]) == OUTCOME_OK)
            activity = activity_of(probe, db->identity.pid);
        // The standby may be missing because it was promoted. Connecting records its timeline.
        for (size_t i = 1; activity != DB_STALLED && i < all.n; i++)
            (void)try_endpoint(probe, &all.list[(own + i) % all.n]);
    }
    db_free(probe);
    return db_is_superseded(db) ? DB_STALLED : activity;
}
