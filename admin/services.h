// The services of connected workers and their names. Ownership, threads and errors are as in
// actions.h. The replies are those of schemas/sql/functions/builds/services.sql.
#ifndef HOLDFAST_ADMIN_SERVICES_H
#define HOLDFAST_ADMIN_SERVICES_H

#include "admin/admin.h"

struct admin_reply admin_services(struct admin *a);
// A null `name` stands for all names of `from`.
struct admin_reply admin_move_names(struct admin *a, struct span from, struct span to,
                                    struct span name);
struct admin_reply admin_release_service(struct admin *a, struct span service);

#endif
