// Bindings of the functions in schemas/sql/functions/limits.
#ifndef HOLDFAST_FENCE_CALLS_LIMITS_H
#define HOLDFAST_FENCE_CALLS_LIMITS_H

#include "fence/calls/documents.h"
#include "fence/calls/ledger.h"

extern const struct db_call query_limits, query_overrides, set_override, remove_override;

// Before these facts are encrypted, adds to the evidence of each success the amount that its result
// reports for a budget. Makes no call without encryption or without a success. The new evidence
// lives in the arena. Thread: the lane's.
MUST_CHECK enum outcome ledger_report_amounts(struct fence *lane, struct ledger_fact *facts,
                                              size_t n, struct arena *arena);

#endif
