// Finds the handlers whose submissions must share a partition. Thread: that of the admin.
#ifndef HOLDFAST_ADMIN_RUNS_ORDERED_HANDLERS_INT_H
#define HOLDFAST_ADMIN_RUNS_ORDERED_HANDLERS_INT_H

#include "admin/admin.h"

// A cache in the admin's arena. Zero it before the first use.
struct ordered_handlers {
    bool read;
    bool failed; // PostgreSQL is configured, but did not answer
    struct span *names;
    size_t n;
};

// Whether the configuration or a pod declares the handler ordered or debounced. Only the
// configuration counts if PostgreSQL is not configured or cannot be reached.
bool admin_keeps_order(struct admin *a, struct ordered_handlers *cache, struct span handler);

#endif
