// Bindings of the functions in schemas/sql/functions/approval.
#ifndef HOLDFAST_FENCE_CALLS_APPROVALS_H
#define HOLDFAST_FENCE_CALLS_APPROVALS_H

#include "fence/calls/documents.h"
#include "fence/fence.h"

extern const struct db_call query_approvals, decide_approval, lift_approval;

// Stores the requirement of each tool of `cfg` that has approval = required, and each budget. Logs
// the database's warnings. Makes no call if there is nothing to store.
// Safe to repeat. Thread: the lane's.
MUST_CHECK enum outcome fence_require_approvals(struct fence *lane, const struct config *cfg,
                                                struct arena *arena);

#endif
