// The option `tenants`, for requests that start work without a record on Kafka. Ownership and
// threads are as in admin.h.
#ifndef HOLDFAST_ADMIN_TENANTS_H
#define HOLDFAST_ADMIN_TENANTS_H

#include "admin/admin.h"

// Whether the tenant may start the handler with this input. False: a->failure is set.
MUST_CHECK bool admin_may_start(struct admin *a, struct span tenant, struct span handler,
                                const struct json_value *input);
// Whether the caller may send a request of its own to the tool. False: a->failure is set.
MUST_CHECK bool admin_may_call(struct admin *a, struct span tenant, struct span tool);

#endif
