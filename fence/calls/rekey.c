// The calls of holdfast rekey.
#include "fence/calls/rekey.h"

static const struct db_column key_columns[] = {DB_COLUMN(struct sealed_key_row, key),
                                               DB_COLUMN(struct sealed_key_row, part),
                                               DB_COLUMN(struct sealed_key_row, count)};
const struct db_call sealed_keys = DB_CALL_BARE("sealed_keys", key_columns, DB_READ | DB_LONG);

#define PAGE(member) DB_SCALAR(struct sealed_page_in, member)
static const struct db_param page_params[] = {PAGE(part), PAGE(after), PAGE(limit), PAGE(key),
                                              PAGE(plain), PAGE(bytes)};
#define PAGED(member) DB_COLUMN(struct sealed_page_row, member)
static const struct db_column page_columns[] = {PAGED(id), PAGED(place), PAGED(keys), PAGED(mark),
                                                PAGED(value)};
const struct db_call sealed_values = DB_CALL("sealed_values", page_params, page_columns, DB_READ);

#define REPLACE(parameter, member) DB_ITEM_AS(parameter, 0, struct sealed_value, member)
static const struct db_param replace_params[] = {DB_SCALAR(struct sealed_part_in, part),
                                                 REPLACE("ids", id), REPLACE("marks", mark),
                                                 REPLACE("values", value)};
static const struct db_column replace_columns[] = {DB_COLUMN(struct sealed_replaced_row, item),
                                                   DB_COLUMN(struct sealed_replaced_row, outcome)};
const struct db_call sealed_replace = DB_CALL("sealed_replace", replace_params, replace_columns, 0);

const struct db_call *const sealed_calls[] = {&sealed_keys, &sealed_values, &sealed_replace};
const size_t sealed_call_n = COUNT_OF(sealed_calls);
