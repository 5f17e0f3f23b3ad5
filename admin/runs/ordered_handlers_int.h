// Finds the handlers whose submissions must share a partition. Thread: that of the admin.
#ifndef HOLDFAST_ADMIN_RUNS_ORDERED_HANDLERS_INT_H
#define HOLDFAST_ADMIN_RUNS_ORDERED_HANDLERS_INT_H

#include "admin/admin.h"

// Everything lives in the admin's arena or configuration.
struct handler_order {
    struct span handler; // null: nothing declares it
    bool keeps_order;    // it is ordered or debounced
    const char *key_by;
};

// A cache in the admin's arena. Zero it before the first use.
struct ordered_handlers {
    bool read;
    bool failed; // PostgreSQL is configured, but did not answer
    struct handler_order *declared;
    size_t n;
};

// What the configuration or a pod declares. Only the configuration counts if PostgreSQL is not
// configured or cannot be reached.
struct handler_order admin_handler_order(struct admin *a, struct ordered_handlers *cache,
                                         struct span handler);

#endif
