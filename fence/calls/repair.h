// Bindings of the document functions behind admin/repair.h.
#ifndef HOLDFAST_FENCE_CALLS_REPAIR_H
#define HOLDFAST_FENCE_CALLS_REPAIR_H

#include "fence/calls/documents.h"

extern const struct db_call query_journal, query_retry_facts, request_rollback, request_correction,
    request_split, query_cancel_undos, request_cancel_without_undos;

#endif
