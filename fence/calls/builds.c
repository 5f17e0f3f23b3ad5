#include "fence/calls/builds.h"

#include "fence/calls/documents.h"

static const struct db_param params[] = {DB_SCALAR(struct document_in, query)};
static const struct db_column columns[] = {DB_COLUMN(struct document_row, document)};
static const struct db_call call_run = DB_CALL("give_back_run", params, columns, 0);
static const struct db_call call_call = DB_CALL("give_back_call", params, columns, 0);
static const struct db_call call_report = DB_CALL("build_report", params, columns, 0);
static const struct db_call call_failing = DB_CALL("report_failing", params, columns, 0);
static const struct db_call call_admit = DB_CALL("admit_build", params, columns, 0);
const struct db_call query_services = DB_CALL("admin_services", params, columns, DB_READ);
const struct db_call move_names = DB_CALL("admin_move_names", params, columns, 0);
const struct db_call release_service = DB_CALL("admin_release_service", params, columns, 0);

static enum outcome ask(struct fence *f, const struct db_call *call, struct span query,
                        struct arena *arena, const struct json_value **ret)
{
    const struct document_in in = {{query}};
    struct document_row *rows;
    struct json_error error;
    size_t n;
    enum outcome o = fence_call(f, call, &in, NULL, arena, (void *)&rows, &n);
    if (o == OUTCOME_OK && (n != 1 || !json_parse(rows->document.text, NULL, arena, ret, &error)))
        return OUTCOME_DB_BUG;
    return o;
}

static enum outcome give_back(struct fence *f, const struct db_call *call, struct span query,
                              struct arena *arena, enum outcome *ret)
{
    static const enum outcome verdicts[] = {OUTCOME_RELEASED, OUTCOME_WAITING, OUTCOME_NO_BUILD,
                                            OUTCOME_NOT_HOLDER};
    const struct json_value *document = NULL;
    enum outcome o = ask(f, call, query, arena, &document);
    if (o != OUTCOME_OK)
        return o;
    for (size_t i = 0; i < COUNT_OF(verdicts); i++)
        if (span_eq_text(json_text(json_get(document, "outcome")), outcome_word(verdicts[i]))) {
            *ret = verdicts[i];
            return OUTCOME_OK;
        }
    return OUTCOME_DB_BUG;
}

enum outcome builds_give_back_run(struct fence *f, struct span query, struct arena *arena,
                                  enum outcome *ret)
{
    return give_back(f, &call_run, query, arena, ret);
}

enum outcome builds_give_back_call(struct fence *f, struct span query, struct arena *arena,
                                   enum outcome *ret)
{
    return give_back(f, &call_call, query, arena, ret);
}

enum outcome builds_report(struct fence *f, struct span query, struct arena *arena,
                           const struct json_value **ret)
{
    return ask(f, &call_report, query, arena, ret);
}

enum outcome builds_admit(struct fence *f, struct span query, struct arena *arena,
                          const struct json_value **ret)
{
    return ask(f, &call_admit, query, arena, ret);
}

enum outcome builds_report_failing(struct fence *f, struct span query, struct arena *arena,
                                   const struct json_value **ret)
{
    return ask(f, &call_failing, query, arena, ret);
}
