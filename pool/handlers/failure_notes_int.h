/* Reads the failures in a decision. The database cannot, because they may be encrypted.
 * `entries` are the decision's journal entries, or NULL. Threads: any. */
#ifndef HOLDFAST_POOL_HANDLERS_FAILURE_NOTES_INT_H
#define HOLDFAST_POOL_HANDLERS_FAILURE_NOTES_INT_H

#include "pool/run/decision_int.h"
#include "schemas/codec/json.h"

/* Adds the fields that note_steps() and note_failure() take to the decision's mailbox, in the
 * arena. `has_undos` is the result of undos_in_sdk_task(). */
void failure_notes_add(struct decision *d, const struct json_value *entries, bool has_undos,
                       struct arena *arena);

/* Whether an attempt of a step has passed its own timeout or that of a library. */
bool failure_notes_timed_out(const struct json_value *entries, struct arena *arena);

#endif
