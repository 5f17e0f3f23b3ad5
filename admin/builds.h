// Compares builds, and changes which of them get work. Ownership, threads and errors are as in
// actions.h. Requests and replies are those of the SQL functions with the same names.
#ifndef HOLDFAST_ADMIN_BUILDS_H
#define HOLDFAST_ADMIN_BUILDS_H

#include "admin/admin.h"

// "since" may also be an age.
struct admin_reply admin_builds(struct admin *a, const struct json_value *query);
struct admin_reply admin_ramp_build(struct admin *a, const struct json_value *request);
struct admin_reply admin_promote_build(struct admin *a, const struct json_value *request);
// The caller has replayed the runs with the code of the build.
struct admin_reply admin_move_runs(struct admin *a, const struct json_value *request);

#endif
