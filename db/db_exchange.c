#include <errno.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/metric.h"
#include "base/outage.h"
#include "db/db_int.h"

static atomic_int standby_waits;

bool db_waits_for_standby(void)
{
    return atomic_load(&standby_waits) > 0;
}

void db_result_clear(PGresult **result)
{
    PQclear(*result); /* NULL is fine */
    *result = NULL;
}

const struct db_error *db_error(const struct db *db)
{
    return &db->error;
}

static const char *keep(struct text *t, const char *s)
{
    text_reset(t);
    text_add_str(t, s ? s : "");
    return t->p;
}

enum outcome db_fail(struct db *db, enum outcome o, const char *format, ...)
{
    struct text message CLEANUP(text_free) = TEXT_EMPTY; /* the arguments may be the old error */
    va_list args;
    va_start(args, format);
    text_vaddf(&message, format, args);
    va_end(args);
    memset(db->error.sqlstate, 0, sizeof(db->error.sqlstate));
    db->error.message = keep(&db->error_texts[0], message.p);
    db->error.where = "";
    db->error.fix = NULL;
    db->error.timed_out = false;
    return o;
}

/* By class of SQLSTATE; the exceptions first. An error answer means that the transaction was rolled
 * back, except where the server itself went away. What is not listed is no data's fault: a
 * migration, a trigger of somebody's, a broken index. Whoever meets it waits until that is mended.
 */
enum outcome db_classify(const char *sqlstate, bool is_read)
{
    static const struct {
        const char *prefix;
        enum outcome outcome;
    } rows[] = {
        {"40003", OUTCOME_DB_UNKNOWN},  /* statement_completion_unknown */
        {"40", OUTCOME_DB_RETRY},       /* serialization_failure, deadlock_detected */
        {"55P03", OUTCOME_DB_RETRY},    /* lock_not_available */
        {"57014", OUTCOME_DB_RETRY},    /* query_canceled: statement_timeout */
        {"25P04", OUTCOME_DB_RETRY},    /* transaction_timeout */
        {"25006", OUTCOME_NOT_PRIMARY}, /* read_only_sql_transaction */
        {"53", OUTCOME_DB_RETRY},       /* disk full, out of memory, too many connections */
        {"58", OUTCOME_DB_RETRY},       /* I/O */
        {"08", OUTCOME_DB_UNKNOWN},     /* connection_exception */
        {"57P", OUTCOME_DB_UNKNOWN},    /* shutdown: it may have got as far as waiting */
        {"22023", OUTCOME_DB_BUG},      /* how interface functions refuse to be misused */
        {"22", OUTCOME_ITEM_ERROR},     /* data */
        {"23", OUTCOME_ITEM_ERROR},     /* constraints */
        {"54", OUTCOME_ITEM_ERROR},     /* limits: size, nesting */
        {"P0001", OUTCOME_ITEM_ERROR},  /* raise_exception */
        {"42501", OUTCOME_DB_REFUSED},  /* insufficient_privilege */
        {"28", OUTCOME_DB_REFUSED},     /* authorization */
    };
    enum outcome o = OUTCOME_DB_DRIFT;
    for (size_t i = 0; i < COUNT_OF(rows); i++)
        if (strncmp(sqlstate, rows[i].prefix, strlen(rows[i].prefix)) == 0) {
            o = rows[i].outcome;
            break;
        }
    return o == OUTCOME_DB_UNKNOWN && is_read ? OUTCOME_DB_DOWN : o;
}

/* By RAISE of a function in PL/pgSQL. */
static bool is_raised(const PGresult *result)
{
    const char *by = PQresultErrorField(result, PG_DIAG_SOURCE_FUNCTION);
    return by != NULL && strcmp(by, "exec_stmt_raise") == 0;
}

/* What the code alone does not tell. A row without a value that a column needs, without the row
 * that it speaks of, or without a partition: the functions see to all that, so it is the schema
 * that was changed. And whoever raises an error of his own means the item. */
static enum outcome classify(const PGresult *result, const char *code, bool is_read)
{
    enum outcome o = db_classify(code, is_read);
    bool is_changed =
        strcmp(code, "23502") == 0 || strcmp(code, "23503") == 0 ||
        (strcmp(code, "23514") == 0 && PQresultErrorField(result, PG_DIAG_CONSTRAINT_NAME) == NULL);
    if (is_raised(result))
        return o == OUTCOME_DB_DRIFT && strcmp(code, "25001") != 0 ? OUTCOME_ITEM_ERROR : o;
    return is_changed ? OUTCOME_DB_DRIFT : o;
}

/* Errors of data (class 22) quote the value, except those that one of our functions raises. */
static const char *message_of(const PGresult *result, const char *code)
{
    return strncmp(code, "22", 2) == 0 && !is_raised(result)
               ? "PostgreSQL rejected a value; see the server log"
               : PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
}

/* Of CONTEXT only the first line that names a function: others quote values and statements. */
static const char *keep_where(struct text *t, const PGresult *result)
{
    static const struct {
        int field;
        const char *word;
    } names[] = {{PG_DIAG_TABLE_NAME, "table"},
                 {PG_DIAG_COLUMN_NAME, "column"},
                 {PG_DIAG_CONSTRAINT_NAME, "constraint"},
                 {PG_DIAG_DATATYPE_NAME, "type"}};
    static const char function[] = "PL/pgSQL function ";
    text_reset(t);
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        const char *name = PQresultErrorField(result, names[i].field);
        if (name != NULL)
            text_addf(t, "%s%s %s", text_span(t).n > 0 ? ", " : "", names[i].word, name);
    }
    const char *line = PQresultErrorField(result, PG_DIAG_CONTEXT);
    while (line != NULL && strncmp(line, function, sizeof(function) - 1) != 0) {
        line = strchr(line, '\n');
        line = line != NULL ? line + 1 : NULL;
    }
    if (line != NULL)
        text_addf(t, "%s%.*s", text_span(t).n > 0 ? ", " : "", (int)strcspn(line, "\n"), line);
    return text_span(t).n > 0 ? t->p : "";
}

enum outcome db_fail_result(struct db *db, const PGresult *result, bool is_read)
{
    const char *code = PQresultErrorField(result, PG_DIAG_SQLSTATE);
    if (code == NULL || *code == '\0') /* libpq's own words: the connection broke */
        return db_fail(db, is_read ? OUTCOME_DB_DOWN : OUTCOME_DB_UNKNOWN, "%s",
                       PQresultErrorMessage(result));
    snprintf(db->error.sqlstate, sizeof(db->error.sqlstate), "%s", code);
    db->error.message = keep(&db->error_texts[0], message_of(result, code));
    db->error.where = keep_where(&db->error_texts[1], result);
    db->error.fix = NULL;
    db->error.timed_out = strcmp(code, "57014") == 0;
    if (strcmp(code, "53100") == 0)
        outage_note(OUTAGE_DISK, db->error.message);
    return classify(result, code, is_read);
}

static enum outcome lose(struct db *db, bool is_read, const char *why)
{
    enum outcome o = db_fail(db, is_read ? OUTCOME_DB_DOWN : OUTCOME_DB_UNKNOWN, "%s", why);
    db_close(db);
    return o;
}

/* A call that began before the process was asked to end hears of it this much later. */
#define LOOK_US CLOCK_SECOND
enum { MAX_EXTENSIONS = 11 };

/* Until the socket is ready or the deadline. OK: it is ready (or poll was interrupted). */
static enum outcome wait_ready(struct db *db, int64_t *deadline_us, bool is_read, bool to_write)
{
    struct pollfd p = {.fd = PQsocket(db->conn),
                       .events = (short)(POLLIN | (to_write ? POLLOUT : 0))};
    bool counted = false;
    int extensions = 0;
    enum outcome o = OUTCOME_OK;
    for (;;) {
        int64_t until_us =
            db_cap_deadline(db, *deadline_us == DB_NO_DEADLINE ? CLOCK_FOREVER : *deadline_us);
        int64_t look_us = clock_deadline_us(LOOK_US);
        int ready = poll(&p, 1, clock_poll_ms(look_us < until_us ? look_us : until_us));
        if (ready > 0 || (ready < 0 && errno == EINTR))
            break;
        if (db_is_superseded(db)) {
            o = lose(db, is_read, "another server was promoted; the connection was closed");
            break;
        }
        if (ready == 0 && clock_mono_us() < until_us)
            continue;
        bool may_probe = ready == 0 && until_us == *deadline_us && db->options.wait_for_standby &&
                         !db->options.pooler;
        enum db_activity activity = may_probe ? db_backend_activity(db) : DB_STALLED;
        /* A statement that is slow because of its large values would be as slow when repeated. */
        if (activity == DB_WORKING && extensions++ < MAX_EXTENSIONS) {
            *deadline_us = clock_deadline_us(db->options.call_timeout_ms * CLOCK_MS);
            continue;
        }
        if (activity == DB_AWAITS_STANDBY) {
            if (!counted)
                metric_set(METRIC_DB_WAITS_FOR_STANDBY, NO_LABELS,
                           atomic_fetch_add(&standby_waits, 1) + 1);
            counted = true;
            *deadline_us = clock_deadline_us(db->options.call_timeout_ms * CLOCK_MS);
            continue;
        }
        o = lose(db, is_read,
                 ready == 0 ? "the statement timed out; the connection was closed" : "poll failed");
        db->error.timed_out = ready == 0;
        break;
    }
    if (counted)
        metric_set(METRIC_DB_WAITS_FOR_STANDBY, NO_LABELS, atomic_fetch_sub(&standby_waits, 1) - 1);
    return o;
}

enum outcome db_next_result(struct db *db, int64_t *deadline_us, bool is_read, PGresult **ret)
{
    int unsent;
    while ((unsent = PQflush(db->conn)) > 0 || PQisBusy(db->conn)) {
        if (unsent < 0)
            break; /* the result says why */
        enum outcome o = wait_ready(db, deadline_us, is_read, unsent > 0);
        if (o != OUTCOME_OK)
            return o;
        if (!PQconsumeInput(db->conn))
            break;
    }
    *ret = PQgetResult(db->conn);
    return OUTCOME_OK;
}

enum outcome db_only_result(struct db *db, int64_t deadline_us, bool is_read, PGresult **ret)
{
    PGresult *kept CLEANUP(db_result_clear) = NULL;
    for (;;) {
        PGresult *next = NULL;
        enum outcome o = db_next_result(db, &deadline_us, is_read, &next);
        if (o != OUTCOME_OK)
            return o;
        if (next == NULL)
            break;
        /* after an error libpq may add the loss of the connection: the first error says more */
        if (kept == NULL || PQresultStatus(kept) != PGRES_FATAL_ERROR) {
            PQclear(kept);
            kept = next;
        } else {
            PQclear(next);
        }
    }
    if (kept == NULL)
        return lose(db, is_read, "the server returned no result");
    *ret = kept;
    kept = NULL;
    return OUTCOME_OK;
}
