/* Inside of the database call runtime; for db_*.c only. */
#ifndef HOLDFAST_DB_DB_INT_H
#define HOLDFAST_DB_DB_INT_H

#include <libpq-fe.h>
#include <sys/queue.h>

#include "base/lock.h"
#include "base/text.h"
#include "db/db.h"

enum { DB_MAX_PARAMS = 64, DB_MAX_ENDPOINTS = 64, DB_ENDPOINT_SIZE = 128 };

struct db_history {
    struct lock lock;
    uint64_t system_identifier;      /* 0: none seen */
    uint32_t timeline;               /* the highest */
    char endpoint[DB_ENDPOINT_SIZE]; /* where it was last seen */
};

/* One address of one host of a connection string. */
struct db_endpoint {
    const char *name, *dsn;
    bool several_hosts; /* the string could not be split */
};
struct db_endpoints {
    struct db_endpoint list[DB_MAX_ENDPOINTS];
    size_t n; /* at least 1 */
};

/* A call on this connection: its SQL text, made once, and whether the server knows it and it was
 * compared. */
struct db_statement {
    const struct db_call *call;
    char *sql;
    char name[12];
    Oid types[DB_MAX_PARAMS];
    bool ready;
};

/* Parameters of one call in one buffer. Starts are offsets while the buffer grows; -1 is NULL. */
struct db_encoded {
    struct text bytes;
    ssize_t start[DB_MAX_PARAMS];
    int length[DB_MAX_PARAMS];
};

struct db {
    struct db_options options; /* texts owned */
    PGconn *conn;              /* NULL: closed */
    char *dsn;                 /* options.dsn; replaced when options.dsn_file changes */
    char endpoint[DB_ENDPOINT_SIZE]; /* of this connection, or the one to try next */
    uint32_t timeline;               /* the history's when connecting; 0: none */
    struct db_identity identity;
    bool standby_wait_cancelled; /* said by a notice during this call */
    bool timed;                  /* see db_time_calls() */
    int64_t execution_us;
    bool server_went;            /* said by a notice while idle */
    struct db_statement *statements;
    size_t n_statements;
    unsigned n_names; /* of prepared statements, ever */
    struct db_encoded encoded;
    struct db_error error;
    struct text error_texts[2];
    unsigned failures; /* connects in a row */
    int64_t again_us;
    int64_t deadline_us; /* see db_set_deadline */
    int64_t anew_us;     /* see fail_call */
    struct {             /* db_all_or_none.c; its lock guards `link` and `fd` */
        LIST_ENTRY(db) link;
        int fd;
        bool joined, essential, server_full;
        int64_t give_way_us;
        uint64_t connects;
    } set;
};

/* db_connect() for a connection that the process gives back together with its others. */
enum outcome db_set_connect(struct db *db);
void db_set_note_closed(struct db *db);
void db_set_leave(struct db *db);

enum { DB_NO_DEADLINE = 0 };

/* The earliest of deadline_us, the db_set_deadline() limit and the shutdown limit. */
int64_t db_cap_deadline(const struct db *db, int64_t deadline_us);

/* Oids of pg_type.h; fixed by PostgreSQL's on-disk format. */
Oid db_kind_oid(enum db_kind kind);
Oid db_kind_array_oid(enum db_kind kind); /* InvalidOid: no array of it as a group member */
const char *db_oid_word(Oid oid);

/* Remembers an error and returns o. The format is for the message; the other parts are emptied. */
enum outcome db_fail(struct db *db, enum outcome o, const char *format, ...) PRINTF_LIKE(3, 4);
/* Remembers what the server said and classifies it. */
enum outcome db_fail_result(struct db *db, const PGresult *result, bool is_read);
enum outcome db_classify(const char *sqlstate, bool is_read);

/* Resolves host names, which may block. False: the string is malformed. */
bool db_endpoints_of(const char *dsn, struct arena *arena, struct db_endpoints *ret);
void db_dsn_append(struct text *dsn, const char *keyword, const char *value);
/* The value of a keyword, else of the environment variable (which may be NULL), else "". */
const char *db_dsn_option(const PQconninfoOption *options, const char *keyword,
                          const char *variable);
/* A bundled libpq looks for its socket in /tmp, and a distribution's in /var/run/postgresql. In a
 * bundled build, returns the latter if it exists and nothing else names a server; otherwise NULL. */
const char *db_default_host(const char *dsn);
/* The same rule in any build, for that directory. */
const char *db_socket_directory(const char *dsn, const char *directory);
/* The password command's result for a connection string, for the caller to free(); NULL if the
 * command does not apply. Waits until the deadline only if there is no earlier result. */
MUST_CHECK bool db_password_get(const char *dsn, int64_t deadline_us, char **ret_password,
                                struct text *ret_error);
/* The server has rejected that password. Returns whether db_password_get() may have another. */
bool db_password_rejected(const char *dsn, const char *password);
/* db_connect() for one endpoint. */
enum outcome db_open(struct db *db, const struct db_endpoint *endpoint);
/* Runs a statement that writes nothing, within the connect timeout. The caller clears *ret. */
enum outcome db_query(struct db *db, const char *sql, PGresult **ret);
/* Whether another connection of this process has found a later timeline. */
bool db_is_superseded(const struct db *db);
/* The same, or the server of this open connection has become read-only. */
bool db_is_demoted(const struct db *db);
/* Checks, on a second connection, what the running statement is doing. */
enum db_activity { DB_STALLED, DB_WORKING, DB_AWAITS_STANDBY };
enum db_activity db_backend_activity(const struct db *db);

/* After a PQsend…: flushes, waits, and takes the next result (NULL: the command is complete). OK or
 * db_unknown with the connection closed. deadline_us is moved while the statement waits for a
 * standby. */
enum outcome db_next_result(struct db *db, int64_t *deadline_us, bool is_read, PGresult **ret);
/* The same for a whole simple or extended query: its only result, whatever it says. */
enum outcome db_only_result(struct db *db, int64_t deadline_us, bool is_read, PGresult **ret);

void db_result_clear(PGresult **result); /* for CLEANUP */

/* Makes the call's statement usable on this connection and compares it with the database. */
enum outcome db_prepare(struct db *db, struct db_statement *s);
struct db_statement *db_statement_of(struct db *db, const struct db_call *call);

void db_encode(struct db_encoded *e, const struct db_call *call, const void *scalars,
               const struct db_group *groups);
enum outcome db_decode(struct db *db, const struct db_call *call, PGresult *result,
                       struct arena *arena, void *ret_rows, size_t *ret_n);

#endif
