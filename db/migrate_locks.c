// Runs a migration's statements, takes its locks, and names the sessions that block it.
#include <poll.h>
#include <string.h>

#include "base/clock.h"
#include "db/migrate_int.h"

enum {
    WATCH_MS = 100,
    ATTEMPT_MS = 1200, // long enough for PostgreSQL to cancel an autovacuum
    PAUSE_MS = 500,    // lets the pods work, and renew their leases, between two attempts
};

#define MIGRATION_LOCK "hashtextextended('holdfast migrate', 0)"

// `pids` is a query. Statement texts are left out, because they can contain payloads.
static void note_blockers(struct migration *m, const char *pids)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&sql,
              "SELECT pg_stat_clear_snapshot();"
              "SELECT CASE b.pid WHEN 0 THEN 'a prepared transaction (see pg_prepared_xacts)' ELSE"
              " format('pid %%s (%%s)', b.pid, concat_ws(', ', 'login ' || a.usename,"
              " nullif(a.backend_type, 'client backend'), nullif(a.application_name, ''), a.state,"
              " 'open for ' || date_trunc('second', clock_timestamp() - a.xact_start))) END"
              " FROM (%s) b(pid) LEFT JOIN pg_stat_activity a USING (pid)"
              " ORDER BY a.xact_start LIMIT 5",
              pids);
    PGresult *result CLEANUP(db_result_clear) = PQexec(m->watcher->conn, sql.p);
    if (PQntuples(result) > 0)
        text_reset(&m->blockers);
    for (int i = 0; i < PQntuples(result); i++)
        text_addf(&m->blockers, "blocked by %s\n", PQgetvalue(result, i, 0));
}

static void await_result(struct migration *m)
{
    PGconn *conn = m->db->conn;
    struct text pids CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&pids, "SELECT DISTINCT unnest(pg_blocking_pids(%d))", PQbackendPID(conn));
    for (int unsent; (unsent = PQflush(conn)) >= 0 && PQconsumeInput(conn) && PQisBusy(conn);) {
        struct pollfd fd = {.fd = PQsocket(conn), .events = unsent ? POLLIN | POLLOUT : POLLIN};
        if (poll(&fd, 1, WATCH_MS) == 0 && m->watcher != NULL)
            note_blockers(m, pids.p);
    }
}

enum outcome migrate_try(struct migration *m, const char *sql, PGresult **ret)
{
    text_reset(&m->blockers);
    if (!PQsendQuery(m->db->conn, sql))
        return db_fail(m->db, OUTCOME_DB_DOWN, "%s", PQerrorMessage(m->db->conn));
    enum outcome o = OUTCOME_OK;
    for (;;) {
        await_result(m);
        PGresult *result = PQgetResult(m->db->conn);
        if (result == NULL)
            return o == OUTCOME_ITEM_ERROR ? OUTCOME_DB_BUG : o; // there are no items here
        ExecStatusType status = PQresultStatus(result);
        if (o == OUTCOME_OK && status == PGRES_FATAL_ERROR)
            o = db_fail_result(m->db, result, false);
        PQclear(ret != NULL ? *ret : result);
        if (ret != NULL)
            *ret = result;
    }
}

static bool failed_with(const struct migration *m, const char *sqlstate)
{
    return strcmp(db_error(m->db)->sqlstate, sqlstate) == 0;
}

static bool lock_failed(const struct migration *m)
{
    return failed_with(m, "55P03") || failed_with(m, "40P01");
}

void migrate_report_error(struct migration *m, const char *what)
{
    const struct db_error *e = db_error(m->db);
    text_addf(m->report, "%s: %s", what, e->message);
    if (e->sqlstate[0])
        text_addf(m->report, " (%s)", e->sqlstate);
    if (e->where[0])
        text_addf(m->report, "; %s", e->where);
    text_add_str(m->report, "\n");
    bool timed_out = failed_with(m, "57014") || failed_with(m, "25P04");
    if (m->blockers.n > 0 && (timed_out || lock_failed(m)))
        text_addf(m->report, "%swait for it, or end it with pg_terminate_backend(pid)\n",
                  m->blockers.p);
    else if (timed_out)
        text_add_str(m->report, "raise the timeout for this login, for example with "
                                "PGOPTIONS='-c statement_timeout=0'\n");
}

enum outcome migrate_execute(struct migration *m, const char *what, const char *sql, PGresult **ret)
{
    enum outcome o = migrate_try(m, sql, ret);
    if (o != OUTCOME_OK)
        migrate_report_error(m, what);
    return o;
}

// Polls, because a waiting statement has a snapshot, for which the other migration's concurrent
// index build would wait in turn.
enum outcome migrate_lock_database(struct migration *m)
{
    int64_t deadline = clock_deadline_us(m->lock_timeout_ms * CLOCK_MS);
    PQclear(PQexec(m->watcher->conn, "BEGIN ISOLATION LEVEL READ COMMITTED;"
                                     "SET LOCAL idle_in_transaction_session_timeout = 0;"
                                     "SET LOCAL statement_timeout = 0"));
    do {
        PGresult *result CLEANUP(db_result_clear) =
            PQexec(m->watcher->conn, "SELECT pg_try_advisory_xact_lock(" MIGRATION_LOCK ")");
        if (PQntuples(result) != 1) {
            text_addf(m->report, "cannot migrate: %s", PQerrorMessage(m->watcher->conn));
            return OUTCOME_DB_DOWN;
        }
        if (PQgetvalue(result, 0, 0)[0] == 't')
            return OUTCOME_OK;
        (void)poll(NULL, 0, WATCH_MS);
    } while (clock_mono_us() < deadline);
    note_blockers(m, "SELECT pid FROM pg_locks l JOIN pg_database d ON d.oid = l.database"
                     " WHERE locktype = 'advisory' AND granted AND d.datname = current_database()"
                     " AND classid::bigint << 32 | objid::bigint = " MIGRATION_LOCK);
    text_addf(m->report, "another migration is running: no lock within %lld ms\n%s",
              (long long)m->lock_timeout_ms, text_span(&m->blockers).p);
    return OUTCOME_DB_RETRY;
}

// The pods' functions read control first, so they queue there while they hold no other table.
enum outcome migrate_lock_tables(struct migration *m)
{
    int64_t deadline = clock_deadline_us(m->lock_timeout_ms * CLOCK_MS);
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&sql,
              "SAVEPOINT attempt; SET LOCAL lock_timeout = %d; DO $$ BEGIN EXECUTE ("
              "SELECT 'LOCK TABLE ' || string_agg(oid::regclass::text, ', '"
              " ORDER BY relname <> 'control', oid) FROM pg_class"
              " WHERE relnamespace = '%s'::regnamespace AND relkind IN ('r', 'v')"
              " AND pg_has_role(relowner, 'USAGE')); END $$;"
              "RELEASE attempt; SET LOCAL lock_timeout = %lld",
              ATTEMPT_MS, m->options->schema, (long long)m->lock_timeout_ms);
    enum outcome o = migrate_try(m, sql.p, NULL);
    while (o != OUTCOME_OK && lock_failed(m) && clock_mono_us() < deadline) {
        (void)poll(NULL, 0, PAUSE_MS); // the error has released the attempt's locks
        o = migrate_try(m, "ROLLBACK TO attempt; RELEASE attempt", NULL);
        if (o == OUTCOME_OK)
            o = migrate_try(m, sql.p, NULL);
    }
    if (o != OUTCOME_OK)
        migrate_report_error(m, "locking the tables");
    return o;
}
