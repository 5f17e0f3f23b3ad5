#ifndef HOLDFAST_ADMIN_LIVE_INT_H
#define HOLDFAST_ADMIN_LIVE_INT_H

#include "admin/live.h"
#include "admin/query_int.h"

// The decrypted document of admin_live() in SQL. A negative revision always gets the checkpoint.
struct admin_reply admin_live(struct admin *a, struct span tenant, struct span task,
                              struct span run, int64_t revision);
// The masked state in such a document, as JSON; the null span if there is none.
struct span admin_live_state(struct admin *a, const struct json_value *live);

#endif
