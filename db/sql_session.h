/* A session of SQL text, as a person at psql has one: it may hold a transaction and its locks open
 * while others go on. For the drill, which looks at an installation from outside, with statements
 * of its own.
 *
 * Ownership: closed by sql_session_close. Texts that are answered are borrowed until the next
 * statement of that session. Thread: one at a time. Errors: sentences of libpq and the server.
 * Never: used by a pod; what a pod asks goes through db.h. */
#ifndef HOLDFAST_DB_SQL_SESSION_H
#define HOLDFAST_DB_SQL_SESSION_H

#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"
#include "base/text.h"

/* What shall be different from the given connection string; NULL: as it is. `hostaddr` leaves the
 * host's name alone, so that a certificate is still checked against it. */
struct sql_dsn_changes {
    const char *host, *hostaddr, *port, *user, *password, *database;
};
/* A connection string of keywords and values. False: ret_error says what is wrong with the dsn. */
MUST_CHECK bool sql_dsn_change(const char *dsn, const struct sql_dsn_changes *changes,
                               struct text *ret_dsn, struct text *ret_error);

struct sql_session;

/* Connects, at most for as long as the dsn's connect_timeout says (10 s where it says nothing).
 * `name` is the application_name. */
MUST_CHECK bool sql_session_open(const char *dsn, const char *name, struct sql_session **ret,
                                 struct text *ret_error);
void sql_session_close(struct sql_session *s); /* NULL is fine; what it holds open is rolled back */

/* Where it is connected to, and the server's process for it. */
const char *sql_session_name(const struct sql_session *s); /* the host as the DSN has it */
const char *sql_session_host(const struct sql_session *s);
const char *sql_session_port(const struct sql_session *s);
int sql_session_pid(const struct sql_session *s);

/* Sends one or more statements and does not wait. False: the session is broken, or still busy. */
MUST_CHECK bool sql_session_send(struct sql_session *s, const char *sql);
enum sql_state {
    SQL_BUSY,   /* no answer yet */
    SQL_DONE,   /* rows as below; of several statements the last one's that has rows */
    SQL_FAILED, /* sql_session_error says why; the session may be used on unless it is broken */
};
/* Waits at most that long (0: just looks). */
enum sql_state sql_session_wait(struct sql_session *s, int64_t timeout_us);
/* Both in one. A time-out closes the connection and counts as failed. */
enum sql_state sql_session_run(struct sql_session *s, const char *sql, int64_t timeout_us);

/* "" for NULL and for what is not there. */
const char *sql_session_value(const struct sql_session *s, int row, int column);
const char *sql_session_error(const struct sql_session *s); /* "" when there is none */
bool sql_session_broken(const struct sql_session *s);

#endif
