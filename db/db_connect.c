#include "db/db.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "db/db_int.h"

struct db_history *db_history_new(void)
{
    struct db_history *h = memory_new(1, sizeof(*h));
    lock_init(&h->lock);
    return h;
}

void db_history_free(struct db_history *h)
{
    if (h == NULL)
        return;
    lock_destroy(&h->lock);
    free(h);
}

static enum outcome remember(struct db *db, struct db_history *h)
{
    const struct db_identity *id = &db->identity;
    if (h == NULL || id->in_recovery)
        return OUTCOME_OK;
    LOCK_SCOPE(&h->lock);
    if (h->system_identifier != 0 && h->system_identifier != id->system_identifier)
        return db_fail(db, OUTCOME_OTHER_SYSTEM,
                       "the database system identifier is %llu but was %llu; after holdfast gate "
                       "open, restart this process, which confirms the change",
                       (unsigned long long)id->system_identifier,
                       (unsigned long long)h->system_identifier);
    if (id->timeline < h->timeline)
        return db_fail(db, OUTCOME_NOT_PRIMARY,
                       "the server is on timeline %u, timeline %u was seen before", id->timeline,
                       h->timeline);
    h->system_identifier = id->system_identifier;
    db->timeline = h->timeline = id->timeline;
    memcpy(h->endpoint, db->endpoint, sizeof(h->endpoint));
    return OUTCOME_OK;
}

struct db *db_new(const struct db_options *options)
{
    struct db *db = memory_new(1, sizeof(*db));
    db->options = *options;
    db->options.dsn = db->dsn = memory_copy_text(options->dsn);
    db->options.dsn_file = options->dsn_file ? memory_copy_text(options->dsn_file) : NULL;
    db->options.schema = memory_copy_text(options->schema);
    db->options.iface = memory_copy_text(options->iface);
    db->options.name = memory_copy_text(options->name ? options->name : "holdfast");
    db->error = (struct db_error){.message = "", .where = ""};
    db->deadline_us = CLOCK_FOREVER;
    return db;
}

void db_set_deadline(struct db *db, int64_t deadline_us)
{
    db->deadline_us = deadline_us;
}

int64_t db_cap_deadline(const struct db *db, int64_t deadline_us)
{
    return ending_cap(deadline_us < db->deadline_us ? deadline_us : db->deadline_us);
}

void db_free(struct db *db)
{
    if (db == NULL)
        return;
    db_close(db);
    db_set_leave(db);
    for (size_t i = 0; i < db->n_statements; i++)
        free(db->statements[i].sql);
    free(db->statements);
    text_free(&db->encoded.bytes);
    for (size_t i = 0; i < COUNT_OF(db->error_texts); i++)
        text_free(&db->error_texts[i]);
    free(db->dsn);
    free((char *)(size_t)db->options.dsn_file);
    free((char *)(size_t)db->options.schema);
    free((char *)(size_t)db->options.iface);
    free((char *)(size_t)db->options.name);
    free(db);
}

void db_close(struct db *db)
{
    if (db->conn == NULL)
        return;
    PQfinish(db->conn);
    db_set_note_closed(db);
    db->conn = NULL;
    metric_move(METRIC_DB_CONNECTED, NO_LABELS, -1);
}

bool db_is_connected(const struct db *db)
{
    return db->conn != NULL;
}

const struct db_identity *db_identity(const struct db *db)
{
    return &db->identity;
}

/* A cancelled or abandoned wait for a synchronous standby is a WARNING on an otherwise successful
 * answer. The name of the C function is the one part of it that no language setting changes. */
static void on_notice(void *arg, const PGresult *notice)
{
    struct db *db = arg;
    const char *source = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);
    if (source && strcmp(source, "SyncRepWaitForLSN") == 0)
        db->standby_wait_cancelled = true;
    const char *severity = PQresultErrorField(notice, PG_DIAG_SEVERITY_NONLOCALIZED);
    if (severity && strcmp(severity, "FATAL") == 0)
        db->server_went = true;
}

/* What stands before dbname can be overridden by the connection string, what stands behind it
 * cannot. No "options" and no other start-up parameter that a pooler refuses. */
static PGconn *start_dial(const struct db *db, const struct db_endpoint *endpoint,
                          const char *password)
{
    const char *primary = !db->options.any_server && endpoint->several_hosts ? "read-write" : NULL;
    const char *const keywords[] = {
        "fallback_application_name", "keepalives_idle", "keepalives_interval", "keepalives_count",
        "target_session_attrs",      "dbname",          "client_encoding",     "password",
        "host",                      NULL};
    const char *host = db_default_host(endpoint->dsn);
    const char *const values[] = {db->options.name, "10",   "5",      "3",  primary,
                                  endpoint->dsn,    "UTF8", password, host, NULL};
    return PQconnectStartParams(keywords, values, 1);
}

/* "…FATAL:  28P01: password authentication failed…": libpq gives the code of a failed login in
 * verbose text only. */
static void login_sqlstate(const char *message, char ret_code[6])
{
    memcpy(ret_code, "", 1);
    for (const char *p = strstr(message, ":  "); p; p = strstr(p + 1, ":  ")) {
        const char *code = p + 3;
        if (strspn(code, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == 5 && code[5] == ':') {
            memcpy(ret_code, code, 5);
            ret_code[5] = '\0';
            return;
        }
    }
}

static enum outcome login_outcome(const char *code)
{
    /* wrong password, no such role or database, no right to connect, bad start-up parameter */
    static const char *const final[] = {"28", "3D", "42", "22", "08P01"};
    for (size_t i = 0; i < COUNT_OF(final); i++)
        if (code[0] && strncmp(code, final[i], strlen(final[i])) == 0)
            return OUTCOME_DB_REFUSED;
    return OUTCOME_DB_DOWN;
}

static enum outcome fail_dial(struct db *db, PGconn *conn, const char *otherwise)
{
    const char *message = conn ? PQerrorMessage(conn) : "";
    char code[6] = "";
    login_sqlstate(message, code);
    db->set.server_full |= strcmp(code, "53300") == 0;
    const char *location = strstr(message, "\nLOCATION:");
    int length = location ? (int)(location - message) : (int)strlen(message);
    while (length > 0 && message[length - 1] == '\n')
        length--;
    enum outcome o = length > 0 ? db_fail(db, login_outcome(code), "%.*s", length, message)
                                : db_fail(db, OUTCOME_DB_DOWN, "%s", otherwise);
    memcpy(db->error.sqlstate, code, sizeof(code));
    return o;
}

static PGconn *dial_with(struct db *db, const struct db_endpoint *endpoint, const char *password,
                         enum outcome *ret_outcome)
{
    int64_t start = clock_mono_us();
    int64_t deadline = db_cap_deadline(db, start + db->options.connect_timeout_ms * CLOCK_MS);
    PGconn *conn = start_dial(db, endpoint, password);
    CHECK(conn != NULL); /* out of memory */
    PQsetErrorVerbosity(conn, PQERRORS_VERBOSE);
    PostgresPollingStatusType want =
        PQstatus(conn) == CONNECTION_BAD ? PGRES_POLLING_FAILED : PGRES_POLLING_WRITING;
    bool late = false;
    while (want != PGRES_POLLING_OK && want != PGRES_POLLING_FAILED && !late) {
        struct pollfd p = {.fd = PQsocket(conn),
                           .events = want == PGRES_POLLING_READING ? POLLIN : POLLOUT};
        int64_t look_us = clock_deadline_us(250 * CLOCK_MS);
        if (poll(&p, 1, clock_poll_ms(look_us < deadline ? look_us : deadline)) > 0)
            want = PQconnectPoll(conn);
        else
            late = clock_poll_ms(deadline) == 0 || db_is_superseded(db);
    }
    if (want == PGRES_POLLING_OK && PQsetnonblocking(conn, 1) == 0) {
        PQsetNoticeReceiver(conn, on_notice, db);
        return conn;
    }
    *ret_outcome = late ? db_fail(db, OUTCOME_DB_DOWN, "no connection within %lld ms",
                                  (long long)(deadline > start ? (deadline - start) / CLOCK_MS : 0))
                        : fail_dial(db, conn, "no connection");
    PQfinish(conn);
    return NULL;
}

/* The command also overrides PGPASSWORD and .pgpass, which the server's error does not reveal. */
static void name_password_source(struct db *db)
{
    struct db_error rejected = db->error;
    if (strncmp(rejected.sqlstate, "28", 2) != 0)
        return;
    (void)db_fail(db, OUTCOME_DB_REFUSED, "%s (the password came from postgres.password_command)",
                  rejected.message);
    memcpy(db->error.sqlstate, rejected.sqlstate, sizeof rejected.sqlstate);
    db->error.fix = "allow this login to use the command's password; for a login with its own "
                    "password, add --set postgres.password_command=";
}

/* A password from the command may have expired, so a rejected one is replaced once. */
static PGconn *dial(struct db *db, const struct db_endpoint *endpoint, enum outcome *ret_outcome)
{
    int64_t deadline_us = db_cap_deadline(db, CLOCK_FOREVER);
    for (bool first = true;; first = false) {
        char *password CLEANUP(memory_drop) = NULL;
        struct text error CLEANUP(text_free) = TEXT_EMPTY;
        if (!db_password_get(endpoint->dsn, deadline_us, &password, &error)) {
            *ret_outcome = db_fail(db, OUTCOME_DB_DOWN, "%s", error.p);
            db->error.fix = "correct postgres.password_command, or the credentials that it uses";
            return NULL;
        }
        PGconn *conn = dial_with(db, endpoint, password, ret_outcome);
        if (conn != NULL || password == NULL || *ret_outcome != OUTCOME_DB_REFUSED)
            return conn;
        if (!db_password_rejected(endpoint->dsn, password) || !first) {
            name_password_source(db);
            return NULL;
        }
    }
}

/* Readable by every role, on a standby and through a pooler; the timeline from the WAL that is
 * being written, because the control file lags behind a promotion. */
static const char identity_sql[] =
    "select r.in_recovery, current_setting('transaction_read_only') = 'on', s.system_identifier,"
    " case when r.in_recovery then 0"
    " else ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::bigint end,"
    " current_setting('transaction_isolation'), pg_backend_pid(),"
    " current_setting('client_connection_check_interval')"
    " from pg_control_system() s, (select pg_is_in_recovery() as in_recovery) r";

static const char identity_without_timeline_sql[] =
    "select pg_is_in_recovery(), current_setting('transaction_read_only') = 'on',"
    " s.system_identifier, 0, current_setting('transaction_isolation'), pg_backend_pid(),"
    " current_setting('client_connection_check_interval')"
    " from pg_control_system() s";

enum outcome db_query(struct db *db, const char *sql, PGresult **ret)
{
    int64_t deadline = clock_deadline_us(db->options.connect_timeout_ms * CLOCK_MS);
    if (!PQsendQueryParams(db->conn, sql, 0, NULL, NULL, NULL, NULL, 0))
        return db_fail(db, OUTCOME_DB_DOWN, "%s", PQerrorMessage(db->conn));
    enum outcome o = db_only_result(db, deadline, true, ret);
    if (o == OUTCOME_OK && PQresultStatus(*ret) != PGRES_TUPLES_OK)
        return db_fail_result(db, *ret, true);
    return o;
}

enum outcome db_check_wal_functions(struct db *db)
{
    static const char *const queries[] = {
        "select pg_control_system()", "select pg_control_checkpoint()",
        "select pg_current_wal_lsn()", "select pg_current_wal_flush_lsn()",
        "select pg_walfile_name('0/1')"};
    struct text failed CLEANUP(text_free) = TEXT_EMPTY;
    bool storage_works = true; /* that mode needs only the first function */
    for (size_t i = 0; i < (db->options.no_timeline ? 1 : COUNT_OF(queries)); i++) {
        PGresult *result CLEANUP(db_result_clear) = NULL;
        enum outcome o = db_query(db, queries[i], &result);
        if (o == OUTCOME_DB_DOWN)
            return o;
        if (o != OUTCOME_OK)
            text_addf(&failed, "; %s: %s", queries[i], db->error.message);
        if (o != OUTCOME_OK && i == 0)
            storage_works = false;
    }
    if (failed.n == 0)
        return OUTCOME_OK;
    enum outcome refused =
        db_fail(db, OUTCOME_DB_REFUSED,
                "the server refuses functions that holdfast needs to detect a failover (see "
                "Supported servers in docs/operations/failover.md)%s",
                failed.p);
    db->error.fix = storage_works ? "grant EXECUTE on these functions to PUBLIC; or, if the storage is replicated synchronously, set failover.mode = storage and, if already migrated, run holdfast failover mode storage"
                                  : "grant EXECUTE on these functions to PUBLIC";
    return refused;
}

/* Through a transaction pooler, a session setting would end up with other clients. */
static enum outcome use_read_committed(struct db *db, const char *isolation)
{
    if (strcmp(isolation, "read committed") == 0)
        return OUTCOME_OK;
    if (db->options.pooler)
        return db_fail(db, OUTCOME_DB_REFUSED,
                       "the isolation level is %s; run ALTER ROLE \"%s\" SET "
                       "default_transaction_isolation = 'read committed'",
                       isolation, PQuser(db->conn));
    PGresult *result CLEANUP(db_result_clear) = NULL;
    return db_query(
        db, "select set_config('default_transaction_isolation', 'read committed', false)", &result);
}

// Without this, a statement goes on after its client has given up and closed the connection. Some
// platforms refuse the setting. Through a pooler, it would end up with other clients.
static enum outcome watch_client(struct db *db, const char *interval)
{
    if (strcmp(interval, "0") != 0 || db->options.pooler || db->identity.pooled)
        return OUTCOME_OK;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    enum outcome o =
        db_query(db, "select set_config('client_connection_check_interval', '2s', false)", &result);
    return o == OUTCOME_DB_DOWN ? o : OUTCOME_OK;
}

static enum outcome read_identity(struct db *db)
{
    PGresult *result CLEANUP(db_result_clear) = NULL;
    enum outcome o = db_query(
        db, db->options.no_timeline ? identity_without_timeline_sql : identity_sql, &result);
    if (o == OUTCOME_DB_REFUSED || o == OUTCOME_DB_DRIFT || o == OUTCOME_ITEM_ERROR) {
        const char *standby = PQparameterStatus(db->conn, "in_hot_standby");
        enum outcome functions =
            standby && strcmp(standby, "on") == 0 ? OUTCOME_NOT_PRIMARY : db_check_wal_functions(db);
        return functions != OUTCOME_OK ? functions : o;
    }
    if (o == OUTCOME_OK)
        o = use_read_committed(db, PQgetvalue(result, 0, 4));
    if (o != OUTCOME_OK)
        return o;
    db->identity = (struct db_identity){
        .in_recovery = PQgetvalue(result, 0, 0)[0] == 't',
        .read_only = PQgetvalue(result, 0, 1)[0] == 't',
        .system_identifier = (uint64_t)strtoll(PQgetvalue(result, 0, 2), NULL, 10),
        .timeline = (uint32_t)strtoul(PQgetvalue(result, 0, 3), NULL, 10),
        .version = PQserverVersion(db->conn),
        .pid = PQbackendPID(db->conn),
        .pooled = strtol(PQgetvalue(result, 0, 5), NULL, 10) != PQbackendPID(db->conn),
    };
    o = watch_client(db, PQgetvalue(result, 0, 6));
    if (o != OUTCOME_OK || db->options.any_server)
        return o;
    if (db->identity.in_recovery)
        return db_fail(db, OUTCOME_NOT_PRIMARY,
                       "the server is in recovery: a standby, not the primary");
    if (db->identity.read_only)
        return db_fail(db, OUTCOME_NOT_PRIMARY, "the server is read-only for this session");
    return remember(db, db->options.history);
}

enum outcome db_open(struct db *db, const struct db_endpoint *endpoint)
{
    db_close(db);
    enum outcome o = OUTCOME_OK;
    db->conn = dial(db, endpoint, &o);
    db->server_went = false;
    if (db->conn) {
        metric_move(METRIC_DB_CONNECTED, NO_LABELS, 1);
        for (size_t i = 0; i < db->n_statements; i++)
            db->statements[i].ready = false;
        o = read_identity(db);
        if (o != OUTCOME_OK)
            db_close(db);
    }
    return o;
}

enum outcome db_reconnect(struct db *db, int64_t *ret_again_us)
{
    enum { FIRST_MS = 100, FAILOVER_MS = 1000, LONGEST_MS = 5000 };
    if (db->conn)
        return OUTCOME_OK;
    int64_t now = clock_mono_us();
    if (db->failures > 0 && now < db->again_us) {
        *ret_again_us = db->again_us;
        return OUTCOME_DB_DOWN;
    }
    enum outcome o = db_set_connect(db);
    if (o == OUTCOME_OK) {
        db->failures = 0;
        return o;
    }
    int64_t wait_ms = (int64_t)FIRST_MS << (db->failures < 6 ? db->failures : 6);
    int64_t longest_ms = o == OUTCOME_DB_DOWN || o == OUTCOME_NOT_PRIMARY ? FAILOVER_MS : LONGEST_MS;
    if (wait_ms > longest_ms)
        wait_ms = longest_ms;
    uint16_t dice; /* half to whole of it, so that the pods of a cluster do not come back in step */
    uuid_random_bytes(&dice, sizeof(dice));
    db->failures++;
    db->again_us =
        clock_mono_us() + wait_ms * CLOCK_MS / 2 + wait_ms * CLOCK_MS / 2 * dice / UINT16_MAX;
    *ret_again_us = db->again_us;
    return o;
}
