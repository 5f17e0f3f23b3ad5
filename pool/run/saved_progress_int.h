// The progress that an SDK run's unfinished steps have saved. It is the field "$progress" of the
// checkpoint, so that it is fenced, encrypted and erased with it. Thread: the session's holder.
#ifndef HOLDFAST_POOL_RUN_SAVED_PROGRESS_INT_H
#define HOLDFAST_POOL_RUN_SAVED_PROGRESS_INT_H

#include "pool/run/decision_int.h"
#include "pool/run/session_int.h"
#include "schemas/codec/json.h"

// The committed values by step, or NULL if there are none.
const struct json_value *saved_progress_read(const struct session *s, struct arena *arena);

// Adds `saved` to the decision's checkpoint, and drops the steps that `journal` ends. Both may be
// NULL.
void saved_progress_apply(const struct session *s, struct decision *d,
                          const struct json_value *saved, const struct json_value *journal,
                          struct arena *arena);

#endif
