// The calls of holdfast rekey and of doctor's look at what is sealed.
#ifndef HOLDFAST_FENCE_CALLS_REKEY_H
#define HOLDFAST_FENCE_CALLS_REKEY_H

#include "db/db.h"

struct sealed_key_row {
    struct span key, part;
    int64_t count;
};
extern const struct db_call sealed_keys;

struct sealed_page_in {
    struct span part, after, key;
    int32_t limit;
    int64_t bytes;
    bool plain;
};
struct sealed_page_row {
    struct span id, place, mark;
    struct db_texts keys;
    struct json_span value; // NULL: nothing is to be done
};
extern const struct db_call sealed_values;

struct sealed_part_in {
    struct span part;
};
struct sealed_value {
    struct span id, mark;
    struct json_span value;
};
struct sealed_replaced_row {
    int32_t item;
    enum outcome outcome;
};
extern const struct db_call sealed_replace;

extern const struct db_call *const sealed_calls[];
extern const size_t sealed_call_n;

#endif
