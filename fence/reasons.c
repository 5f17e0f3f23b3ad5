#include "fence/reasons.h"

#include <string.h>

#include "schemas/protect/seal_text.h"

static bool is_one_of(const char *name, const char *const *names, size_t n)
{
    for (size_t i = 0; i < n; i++)
        if (strcmp(name, names[i]) == 0)
            return true;
    return false;
}

static bool takes_reason(const struct db_call *call, const struct db_param *param)
{
    static const char *const names[] = {"reason", "why"};
    static const char *const own_words[] = {"tool_hold", "undo_refused"};
    return param->kind == DB_KIND_TEXT && is_one_of(param->name, names, COUNT_OF(names)) &&
           !is_one_of(call->name, own_words, COUNT_OF(own_words));
}

static const void *with_sealed_reason(const struct seal *seal, const struct db_param *param,
                                      const void *items, size_t n, struct arena *arena)
{
    if (n == 0)
        return items;
    char *copy = memcpy(arena_array(arena, n, param->stride), items, n * param->stride);
    for (size_t i = 0; i < n; i++) {
        struct span *reason = (void *)(copy + (i * param->stride) + param->offset);
        *reason = seal_reason(seal, *reason, arena);
    }
    return copy;
}

void reasons_seal(const struct seal *seal, const struct db_call *call, const void **scalars,
                  const struct db_group **groups, struct arena *arena)
{
    if (!seal_is_on(seal))
        return;
    size_t group_n = 0;
    for (size_t i = 0; i < call->n_params; i++)
        if (call->params[i].group >= (int)group_n)
            group_n = (size_t)call->params[i].group + 1;
    for (size_t i = 0; i < call->n_params; i++) {
        const struct db_param *param = &call->params[i];
        if (!takes_reason(call, param))
            continue;
        if (param->group == DB_NO_GROUP) {
            *scalars = with_sealed_reason(seal, param, *scalars, 1, arena);
            continue;
        }
        struct db_group *copy =
            memcpy(arena_array(arena, group_n, sizeof(*copy)), *groups, group_n * sizeof(*copy));
        struct db_group *group = &copy[param->group];
        group->items = with_sealed_reason(seal, param, group->items, group->n, arena);
        *groups = copy;
    }
}

void reasons_open(const struct seal *seal, const struct db_call *call, const void *ret_rows,
                  size_t n, struct arena *arena)
{
    /* The relay must notice a missing key, and rekey and archives need the stored form. */
    static const char *const as_stored[] = {"events_read", "sealed_values", "purge_export"};
    if (!seal_has_keys(seal) || is_one_of(call->name, as_stored, COUNT_OF(as_stored)))
        return;
    char *rows = NULL;
    memcpy((void *)&rows, ret_rows, sizeof(rows));
    for (size_t c = 0; c < call->n_columns; c++) {
        const struct db_column *column = &call->columns[c];
        bool json = column->kind == DB_KIND_JSON;
        for (size_t i = 0; (json || column->kind == DB_KIND_TEXT) && i < n; i++) {
            struct span *text = (void *)(rows + (i * column->stride) + column->offset);
            *text =
                seal_open_texts(seal, *text, json ? SEAL_TEXT_JSON : SEAL_TEXT_PLAIN, arena).text;
        }
    }
}
