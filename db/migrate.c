#include "db/migrate.h"

#include <stdlib.h>
#include <string.h>

#include "base/memory.h"
#include "db/db_int.h"
#include "db/migrate_int.h"

enum { LOCK_TIMEOUT_MS = 10000, CONNECT_TIMEOUT_MS = 10000 };

static void drop_db(struct db **db)
{
    db_free(*db);
}

static enum outcome connect_to(struct migration *m, struct db **ret_db)
{
    char *iface CLEANUP(memory_drop) = migrate_iface(m->options->schema);
    struct db_options options = {.dsn = m->options->dsn,
                                 .schema = m->options->schema,
                                 .iface = iface,
                                 .name = "holdfast migrate",
                                 .no_timeline = strcmp(m->options->mode, "storage") == 0,
                                 .connect_timeout_ms = CONNECT_TIMEOUT_MS,
                                 .call_timeout_ms = CONNECT_TIMEOUT_MS};
    m->db = *ret_db = db_new(&options);
    enum outcome o = db_connect(m->db);
    if (o != OUTCOME_OK)
        text_addf(m->report, "cannot migrate: %s\n", db_error(m->db)->message);
    if (o != OUTCOME_OK && m->options->ret_fix != NULL)
        *m->options->ret_fix = db_error(m->db)->fix;
    return o;
}

static enum outcome run_text(struct migration *m, const char *what, struct text *sql)
{
    return migrate_execute(m, what, text_span(sql).p, NULL);
}

/* No migration waits for ever behind a busy table. */
static enum outcome begin(struct migration *m)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&sql, "BEGIN; SET LOCAL client_min_messages = warning; SET LOCAL lock_timeout = %lld",
              (long long)m->lock_timeout_ms);
    return run_text(m, "begin", &sql);
}

static enum outcome look(struct migration *m)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    text_addf(&sql,
              "SELECT to_regclass('%s.schema_version') IS NOT NULL, to_regclass('%s.control') IS "
              "NOT NULL",
              m->options->schema, m->options->schema);
    enum outcome o = migrate_execute(m, "looking for an installation", sql.p, &result);
    if (o != OUTCOME_OK)
        return o;
    m->has_versions = PQgetvalue(result, 0, 0)[0] == 't';
    m->has_tables = PQgetvalue(result, 0, 1)[0] == 't';
    if (m->has_versions || !m->has_tables)
        return OUTCOME_OK;
    text_addf(m->report,
              "schema %s has tables that holdfast did not create (no schema_version); choose "
              "another postgres.schema\n",
              m->options->schema);
    return OUTCOME_NOT_ALLOWED;
}

const struct embedded_sql *migrate_file(int version)
{
    for (size_t i = 0; version > 0 && i < n_embedded_sql; i++)
        if (migrate_file_version(&embedded_sql[i]) == version)
            return &embedded_sql[i];
    return NULL;
}

/* Refuses a newer schema and a table file that was edited after it ran. done[version] is set for
 * what ran. */
static enum outcome compare_versions(struct migration *m, bool *done)
{
    if (!m->has_versions)
        return OUTCOME_OK;
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    text_addf(&sql, "SELECT version, name, digest FROM %s.schema_version ORDER BY version",
              m->options->schema);
    enum outcome o = migrate_execute(m, "reading the versions", sql.p, &result);
    for (int i = 0; o == OUTCOME_OK && i < PQntuples(result); i++) {
        int version = (int)strtol(PQgetvalue(result, i, 0), NULL, 10);
        const struct embedded_sql *file = migrate_file(version);
        if (file == NULL) {
            text_addf(m->report,
                      "schema %s has migration %s, but this binary supports only up to version %d; "
                      "use a newer holdfast\n",
                      m->options->schema, PQgetvalue(result, i, 1), migrate_version());
            return OUTCOME_NOT_ALLOWED;
        }
        if (strcmp(file->digest, PQgetvalue(result, i, 2)) != 0) {
            text_addf(m->report,
                      "migration %s differs from the one that was applied; restore the file and "
                      "put changes in a new migration\n",
                      file->path);
            return OUTCOME_NOT_ALLOWED;
        }
        done[version] = true;
    }
    return o;
}

static enum outcome check_shards(struct migration *m)
{
    if (!m->has_tables || m->options->shards == 0)
        return OUTCOME_OK;
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    text_addf(&sql, "SELECT shards FROM %s.control", m->options->schema);
    enum outcome o = migrate_execute(m, "reading the number of shards", sql.p, &result);
    if (o != OUTCOME_OK || PQntuples(result) == 0)
        return o;
    int shards = (int)strtol(PQgetvalue(result, 0, 0), NULL, 10);
    if (shards == m->options->shards)
        return OUTCOME_OK;
    text_addf(m->report,
              "the installation has %d shards and cannot change to %d, because event order depends "
              "on the number; omit --shards\n",
              shards, m->options->shards);
    return OUTCOME_NOT_ALLOWED;
}

static enum outcome run_file(struct migration *m, const struct embedded_sql *file)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    if (m->compares_signatures) {
        text_addf(&sql, "SELECT %s.rename_outdated_functions($whole_file$", m->options->schema);
        migrate_add_file(&sql, m, file);
        text_add_str(&sql, "$whole_file$);\n");
    }
    migrate_add_file(&sql, m, file);
    if (strcmp(file->path, "functions/common/signatures.sql") == 0)
        m->compares_signatures = m->has_tables;
    if (migrate_file_version(file))
        migrate_add_version_row(&sql, file, m->options);
    return run_text(m, file->path, &sql);
}

static enum outcome apply(struct migration *m, const bool *done)
{
    enum outcome o = OUTCOME_OK;
    for (size_t i = 0; o == OUTCOME_OK && i < n_embedded_sql; i++) {
        const struct embedded_sql *file = &embedded_sql[i];
        int version = migrate_file_version(file);
        if (version && done[version])
            continue;
        if (strcmp(file->path, MIGRATE_INDEXES) == 0 && m->has_tables)
            continue;
        o = run_file(m, file);
        if (o == OUTCOME_OK && version)
            text_addf(m->report, "applied %s\n", file->path);
        if (o == OUTCOME_OK && i == 0) { /* roles.sql made the schemas */
            struct text sql CLEANUP(text_free) = TEXT_EMPTY;
            migrate_add_versions(&sql, m->options);
            o = run_text(m, "creating schema_version", &sql);
            if (o == OUTCOME_OK && m->has_tables)
                o = migrate_lock_tables(m);
        }
    }
    return o;
}

static enum outcome finish(struct migration *m)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    migrate_add_control(&sql, m->options);
    text_addf(&sql, "UPDATE %s.control SET schema_version = %d WHERE schema_version < %d;",
              m->options->schema, migrate_version(), migrate_version());
    enum outcome o = run_text(m, "writing the control row", &sql);
    return o == OUTCOME_OK ? migrate_execute(m, "commit", "COMMIT", NULL) : o;
}

/* `condition` may have placeholders. An error counts as false. */
static bool holds(struct migration *m, const char *condition)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    text_add_str(&sql, "SELECT WHERE ");
    migrate_expand(&sql, span_of(condition), m->options);
    return migrate_try(m, sql.p, &result) == OUTCOME_OK && PQntuples(result) == 1;
}

/* Whether this build's SQL is installed, and has not been changed since. */
static bool is_current(struct migration *m, const bool *done)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&sql,
              "obj_description('@iface@'::regnamespace, 'pg_namespace') = 'holdfast tables %d sql "
              "%s' AND obj_description('@schema@.catalog_digest'::regproc, 'pg_proc') = "
              "@schema@.catalog_digest('@role@')",
              migrate_version(), migrate_digest());
    return done[migrate_version()] && holds(m, sql.p);
}

static enum outcome inspect(struct migration *m, bool *done)
{
    enum outcome (*const steps[])(struct migration *) = {migrate_lock_database, begin, look,
                                                         check_shards};
    enum outcome o = OUTCOME_OK;
    for (size_t i = 0; o == OUTCOME_OK && i < COUNT_OF(steps); i++)
        o = steps[i](m);
    if (o == OUTCOME_OK)
        o = compare_versions(m, done);
    if (o == OUTCOME_OK && m->has_tables && !done[migrate_version()])
        o = migrate_check_upgrade(m);
    return o == OUTCOME_OK ? migrate_execute(m, "rollback", "ROLLBACK", NULL) : o;
}

static enum outcome install(struct migration *m, const bool *done)
{
    bool current = is_current(m, done);
    enum outcome o = m->has_tables ? migrate_indexes_before(m, done) : OUTCOME_OK;
    if (o == OUTCOME_OK)
        o = begin(m);
    if (o == OUTCOME_OK && !current)
        o = apply(m, done);
    return o == OUTCOME_OK ? finish(m) : o;
}

enum outcome migrate_run(const struct migrate_options *options, struct text *ret_report)
{
    if (!migrate_names_are_plain(options, ret_report))
        return OUTCOME_INVALID;
    struct migration m = {.options = options, .report = ret_report};
    m.lock_timeout_ms = options->lock_timeout_ms ? options->lock_timeout_ms : LOCK_TIMEOUT_MS;
    struct db *watcher CLEANUP(drop_db) = NULL;
    struct db *db CLEANUP(drop_db) = NULL;
    bool *done CLEANUP(memory_drop) = memory_new((size_t)migrate_version() + 1, sizeof(bool));
    enum outcome o = connect_to(&m, &watcher);
    m.watcher = watcher;
    if (o == OUTCOME_OK)
        o = connect_to(&m, &db);
    if (o == OUTCOME_OK)
        o = inspect(&m, done);
    if (o == OUTCOME_OK)
        o = install(&m, done);
    if (options->ret_new != NULL)
        *options->ret_new = o == OUTCOME_OK && !m.has_tables;
    if (o == OUTCOME_OK) {
        if (holds(&m, "to_regrole('@role@owner') IS NULL"))
            text_add_str(ret_report, "installed without roles: use the login that owns the schema "
                                     "for pods and commands, and see holdfast doctor\n");
        o = migrate_indexes_after(&m);
        text_addf(ret_report, "schema %s is at version %d, interface %s_v%d%s\n", options->schema,
                  migrate_version(), options->schema, MIGRATE_INTERFACE,
                  o == OUTCOME_OK ? "" : ", but its indexes are incomplete");
    } else {
        text_addf(ret_report, "nothing was changed%s\n",
                  outcome_class(o) == CLASS_UNKNOWN
                      ? ", unless the commit succeeded and its response was lost; run it again"
                      : "");
    }
    text_free(&m.blockers);
    return o; /* closing the connection rolls back what was not committed */
}

/* 'holdfast tables 1 sql <digest>' on the interface schema, which everybody may read. */
static enum outcome compare_comment(struct migration *m, const char *comment)
{
    static const char head[] = "holdfast tables ";
    if (strncmp(comment, head, sizeof(head) - 1) != 0) {
        text_addf(m->report, "schema %s_v%d was not created by holdfast; check postgres.schema\n",
                  m->options->schema, MIGRATE_INTERFACE);
        return OUTCOME_MISSING;
    }
    char *end;
    long version = strtol(comment + sizeof(head) - 1, &end, 10);
    bool same = strncmp(end, " sql ", 5) == 0 && strcmp(end + 5, migrate_digest()) == 0;
    if (version < migrate_version()) {
        text_addf(m->report,
                  "schema %s is at version %ld, this program needs %d: run holdfast migrate\n",
                  m->options->schema, version, migrate_version());
        return OUTCOME_STALE;
    }
    text_addf(m->report, "schema %s is at version %ld%s\n", m->options->schema, version,
              same ? "" : ", with the functions of another build");
    return OUTCOME_OK;
}

enum outcome migrate_check(const struct migrate_options *options, struct text *ret_report)
{
    if (!migrate_names_are_plain(options, ret_report))
        return OUTCOME_INVALID;
    struct migration m = {.options = options, .report = ret_report};
    struct db *db CLEANUP(drop_db) = NULL;
    enum outcome o = connect_to(&m, &db);
    if (o != OUTCOME_OK)
        return o;
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    text_addf(&sql,
              "SELECT obj_description(n.oid, 'pg_namespace') FROM pg_namespace n WHERE n.nspname = "
              "'%s_v%d'",
              options->schema, MIGRATE_INTERFACE);
    o = migrate_execute(&m, "looking for an installation", sql.p, &result);
    if (o != OUTCOME_OK)
        return o;
    if (PQntuples(result) == 0) {
        text_addf(ret_report, "schema %s_v%d does not exist: run holdfast migrate\n",
                  options->schema, MIGRATE_INTERFACE);
        return OUTCOME_MISSING;
    }
    return compare_comment(&m, PQgetvalue(result, 0, 0));
}
