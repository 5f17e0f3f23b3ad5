// Refuses an upgrade beside pods that are too old, or one whose changes nobody has confirmed.
#include "db/migrate_int.h"

static const char checks_file[] = "functions/upgrade/checks.sql";

static enum outcome run_expanded(struct migration *m, struct span statement, PGresult **ret)
{
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    migrate_expand(&sql, statement, m->options);
    return migrate_execute(m, "checking the upgrade", sql.p, ret);
}

static enum outcome install_checks(struct migration *m)
{
    const struct embedded_sql *file = embedded_sql;
    while (!span_eq_text(span_of(file->path), checks_file))
        CHECK(++file < embedded_sql + n_embedded_sql);
    struct text sql CLEANUP(text_free) = TEXT_EMPTY;
    migrate_add_file(&sql, m, file);
    return migrate_execute(m, file->path, sql.p, NULL);
}

static enum outcome check_pods(struct migration *m)
{
    PGresult *result CLEANUP(db_result_clear) = NULL;
    enum outcome o = run_expanded(
        m,
        SPAN_LIT(
            "SELECT array_to_string(@schema@.outdated_pods(), ', '), @schema@.oldest_release()"),
        &result);
    if (o != OUTCOME_OK || PQgetlength(result, 0, 0) == 0)
        return o;
    const char *oldest = PQgetvalue(result, 0, 1);
    text_addf(m->report,
              "these pods are older than %s, and cannot work on the new schema: %s\n"
              "stop them, or upgrade them to %s first\n",
              oldest, PQgetvalue(result, 0, 0), oldest);
    return OUTCOME_NOT_ALLOWED;
}

static enum outcome check_changes(struct migration *m)
{
    PGresult *result CLEANUP(db_result_clear) = NULL;
    enum outcome o = run_expanded(
        m,
        SPAN_LIT("SELECT subject, array_to_string(names, ', '), step FROM @schema@.upgrade_changes("
                 "(SELECT max(version) FROM @schema@.schema_version))"),
        &result);
    if (o != OUTCOME_OK || PQntuples(result) == 0)
        return o;
    struct text list CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&list, "this upgrade changes the behaviour of programs that are in use; see "
                        "the upgrade steps in the changelog\n");
    for (int i = 0; i < PQntuples(result); i++)
        text_addf(&list, "\n%s: %s\n  %s\n", PQgetvalue(result, i, 0), PQgetvalue(result, i, 1),
                  PQgetvalue(result, i, 2));
    text_add_char(&list, '\n');
    text_add_span(m->options->ret_changes != NULL ? m->options->ret_changes : m->report,
                  text_span(&list));
    if (m->options->accept_changes)
        return OUTCOME_OK;
    text_add_str(m->report,
                 "when you have prepared these programs, run holdfast migrate --accept-changes\n");
    return OUTCOME_NOT_ALLOWED;
}

enum outcome migrate_check_upgrade(struct migration *m)
{
    enum outcome o = install_checks(m);
    if (o == OUTCOME_OK)
        o = check_pods(m);
    return o == OUTCOME_OK ? check_changes(m) : o;
}
