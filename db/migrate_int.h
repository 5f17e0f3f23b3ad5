/* Inside of migrate*.c. */
#ifndef HOLDFAST_DB_MIGRATE_INT_H
#define HOLDFAST_DB_MIGRATE_INT_H

#include "db/db_int.h"
#include "db/embedded_sql.h"
#include "db/migrate.h"

enum { MIGRATE_SHARDS = 1 };

int migrate_file_version(const struct embedded_sql *file);
bool migrate_names_are_plain(const struct migrate_options *o, struct text *report);
/* Appends sql with the placeholders filled in. */
void migrate_expand(struct text *t, struct span sql, const struct migrate_options *o);
void migrate_add_versions(struct text *t, const struct migrate_options *o);
void migrate_add_version_row(struct text *t, const struct embedded_sql *file,
                             const struct migrate_options *o);
void migrate_add_control(struct text *t, const struct migrate_options *o);

#define MIGRATE_INDEXES "indexes.sql"

struct migration {
    const struct migrate_options *options;
    struct text *report;
    struct db *db;
    struct db *watcher;   /* holds the advisory lock, and looks for blockers; NULL in a check */
    struct text blockers; /* of the last statement, as lines of the report */
    int64_t lock_timeout_ms;
    bool has_versions;
    bool has_tables;
    bool compares_signatures; /* an upgrade has installed signatures.sql */
    bool prebuilt; /* the index of V0047 exists under another name */
};

const struct embedded_sql *migrate_file(int version); /* NULL: there is none */

/* Runs any number of statements. `ret`, unless NULL, points to NULL and receives the last result,
 * which the caller clears. migrate_execute() also reports an error, under the heading `what`. */
MUST_CHECK enum outcome migrate_try(struct migration *m, const char *sql, PGresult **ret);
MUST_CHECK enum outcome migrate_execute(struct migration *m, const char *what, const char *sql,
                                        PGresult **ret);
void migrate_report_error(struct migration *m, const char *what);
/* Excludes other migrations of this database, whatever their schema, until the watcher closes. */
MUST_CHECK enum outcome migrate_lock_database(struct migration *m);
/* In the transaction: takes every lock at once, so that no later statement can deadlock. */
MUST_CHECK enum outcome migrate_lock_tables(struct migration *m);

/* Before an upgrade, in a transaction that the caller rolls back. not_allowed: it must not begin. */
MUST_CHECK enum outcome migrate_check_upgrade(struct migration *m);

/* Before and after the transaction. done[version] is set for the table files that have run. */
MUST_CHECK enum outcome migrate_indexes_before(struct migration *m, const bool *done);
MUST_CHECK enum outcome migrate_indexes_after(struct migration *m);
/* Appends the file's SQL. A statement whose index is prebuilt becomes a rename of that index. */
void migrate_add_file(struct text *sql, const struct migration *m, const struct embedded_sql *file);

#endif
