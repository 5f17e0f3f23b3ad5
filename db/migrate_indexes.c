// Builds and drops the indexes of an existing installation without blocking its writes.
#include <string.h>

#include "db/migrate_int.h"

// A concurrent build waits for every older transaction of the database, but blocks nobody.
enum { WAIT_FACTOR = 6 };

enum { PRIORITY_VERSION = 15, CALL_QUEUES_VERSION = 47 };
static const char call_queues_index[] = "CREATE INDEX tool_operations_prepared_idx";
#define PREBUILT "tool_operations_prepared_v47_idx"

struct index_state {
    bool exists, valid;
};

static enum outcome read_state(struct migration *m, struct span name, struct index_state *ret)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    PGresult *result CLEANUP(db_result_clear) = NULL;
    text_addf(&sql, "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('%s.%.*s')",
              m->options->schema, SPAN_ARG(name));
    enum outcome o = migrate_try(m, sql.p, &result);
    ret->exists = PQntuples(result) == 1;
    ret->valid = ret->exists && PQgetvalue(result, 0, 0)[0] == 't';
    return o;
}

static enum outcome run_concurrently(struct migration *m, const char *sql)
{
    struct text limits CLEANUP(text_free) = TEXT_EMPTY;
    text_addf(&limits, "SET statement_timeout = 0; SET lock_timeout = %lld",
              (long long)m->lock_timeout_ms * WAIT_FACTOR);
    // A pooler would pass the settings on to other clients.
    enum outcome o = db_identity(m->db)->pooled ? OUTCOME_OK : migrate_try(m, limits.p, NULL);
    if (o == OUTCOME_OK)
        o = migrate_try(m, sql, NULL);
    PQclear(PQexec(m->db->conn, "RESET statement_timeout; RESET lock_timeout"));
    return o;
}

// `definition` is the text from ON up to a semicolon. NULL drops the index. With `early`, an index
// that needs the migration's columns or privileges is skipped.
static enum outcome set_index(struct migration *m, struct span name, const char *definition,
                              bool early)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    struct index_state state;
    enum outcome o = read_state(m, name, &state);
    // An interrupted build leaves an invalid index.
    if (o == OUTCOME_OK && state.exists && (definition == NULL || !state.valid)) {
        text_addf(&sql, "DROP INDEX CONCURRENTLY %s.%.*s", m->options->schema, SPAN_ARG(name));
        o = run_concurrently(m, sql.p);
    }
    if (o == OUTCOME_OK && definition != NULL && !state.valid) {
        text_reset(&sql);
        text_addf(&sql, "CREATE INDEX CONCURRENTLY %.*s", SPAN_ARG(name));
        migrate_expand(&sql, (struct span){definition, strcspn(definition, ";")}, m->options);
        o = run_concurrently(m, sql.p);
        if (o == OUTCOME_OK)
            text_addf(m->report, "built index %.*s\n", SPAN_ARG(name));
    }
    if (o == OUTCOME_OK || (early && strncmp(db_error(m->db)->sqlstate, "42", 2) == 0))
        return OUTCOME_OK;
    text_reset(&sql);
    text_addf(&sql, "index %.*s", SPAN_ARG(name));
    migrate_report_error(m, sql.p);
    return o;
}

static enum outcome apply_statements(struct migration *m, bool create, bool early)
{
    const char *head =
        create ? "\nCREATE INDEX IF NOT EXISTS " : "\nDROP INDEX IF EXISTS @schema@.";
    const struct embedded_sql *file = embedded_sql;
    while (strcmp(file->path, MIGRATE_INDEXES) != 0)
        file++;
    enum outcome o = OUTCOME_OK;
    for (const char *p = strstr(file->text, head); p && o == OUTCOME_OK; p = strstr(p, head)) {
        p += strlen(head);
        struct span name = {p, strcspn(p, " \n;")};
        o = set_index(m, name, create ? p + name.n : NULL, early);
    }
    return o;
}

enum outcome migrate_indexes_before(struct migration *m, const bool *done)
{
    if (done[PRIORITY_VERSION] && !done[CALL_QUEUES_VERSION]) {
        const char *statement = strstr(migrate_file(CALL_QUEUES_VERSION)->text, call_queues_index);
        CHECK(statement != NULL);
        enum outcome o =
            set_index(m, SPAN_LIT(PREBUILT), statement + strlen(call_queues_index), false);
        if (o != OUTCOME_OK)
            return o;
        m->prebuilt = true;
    }
    return apply_statements(m, true, true);
}

// Moves the runs that began to wait before V0072 to their part of agent_runs_parked_idx, in short
// transactions. A locked run is about to wake, so it is skipped.
static enum outcome mark_waiting_runs(struct migration *m)
{
    static const char script[] =
        "DO $$ DECLARE v_runs uuid[]; BEGIN\n"
        "FOR v_runs IN SELECT array_agg(run_id) FROM (\n"
        "    SELECT run_id, row_number() OVER () / 200 AS batch FROM @schema@.agent_runs\n"
        "    WHERE num_nulls(wait_mode) = 0 AND NOT has_waited AND status = 'running'\n"
        "    ) r GROUP BY batch\n"
        "LOOP\n"
        "    SET LOCAL enable_seqscan = off;\n"
        "    UPDATE @schema@.agent_runs SET has_waited = true WHERE run_id = ANY (ARRAY(\n"
        "        SELECT run_id FROM @schema@.agent_runs WHERE run_id = ANY (v_runs)\n"
        "        FOR NO KEY UPDATE SKIP LOCKED));\n"
        "    COMMIT;\n"
        "END LOOP; END $$";
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    migrate_expand(&sql, span_of(script), m->options);
    enum outcome o = run_concurrently(m, sql.p);
    if (o != OUTCOME_OK)
        migrate_report_error(m, "indexing the waiting runs");
    return o;
}

enum outcome migrate_indexes_after(struct migration *m)
{
    enum outcome o = apply_statements(m, true, false);
    if (o == OUTCOME_OK && m->has_tables)
        o = mark_waiting_runs(m);
    return o == OUTCOME_OK ? apply_statements(m, false, false) : o;
}

void migrate_add_file(struct text *sql, const struct migration *m, const struct embedded_sql *file)
{
    const char *rest = file->text;
    if (m->prebuilt && migrate_file_version(file) == CALL_QUEUES_VERSION) {
        const char *statement = strstr(rest, call_queues_index);
        CHECK(statement != NULL);
        migrate_expand(sql, (struct span){rest, (size_t)(statement - rest)}, m->options);
        text_addf(sql, "ALTER INDEX %s." PREBUILT " RENAME TO tool_operations_prepared_idx",
                  m->options->schema);
        rest = statement + strcspn(statement, ";");
    }
    migrate_expand(sql, span_of(rest), m->options);
}
