#include "admin/pod_config.h"

#include "base/text.h"
#include "fence/calls/documents.h"
#include "schemas/codec/json.h"

const char *pod_config_problem(struct db *db, struct arena *arena,
                               const struct json_value **ret_status)
{
    const struct document_in in = {{SPAN_LIT("{\"brief\":true}")}};
    struct document_row *rows = NULL;
    size_t n = 0;
    const struct json_value *status = NULL;
    struct json_error error;
    if (db_call(db, &query_status, &in, NULL, arena, &rows, &n) != OUTCOME_OK || n != 1)
        return arena_printf(arena, "cannot read the pods' reports: %s", db_error(db)->message);
    if (!json_parse(rows->document.text, NULL, arena, &status, &error))
        return arena_printf(arena, "cannot read the pods' reports: %s", error.detail.p);
    *ret_status = status;
    struct text text CLEANUP(text_free) = TEXT_EMPTY;
    const struct json_value *differences = json_get(status, "config_differences");
    for (struct json_iter it = json_iter(differences); json_next(&it);) {
        text_addf(&text, "%s%.*s: ", it.index ? "; " : "pods differ in ",
                  SPAN_ARG(json_text(json_get(it.value, "setting"))));
        for (struct json_iter group = json_iter(json_get(it.value, "groups")); json_next(&group);) {
            text_add_str(&text, group.index ? " against " : "");
            for (struct json_iter pod = json_iter(group.value); json_next(&pod);)
                text_addf(&text, "%s%.*s", pod.index ? ", " : "", SPAN_ARG(json_text(pod.value)));
        }
    }
    return json_count(differences) ? arena_printf(arena, "%s", text.p) : NULL;
}
