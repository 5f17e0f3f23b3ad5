// Compares the configuration of the live pods, for holdfast doctor.
#ifndef HOLDFAST_ADMIN_POD_CONFIG_H
#define HOLDFAST_ADMIN_POD_CONFIG_H

#include "base/arena.h"
#include "db/db.h"
#include "schemas/codec/json.h"

// Names each setting that differs and its groups of pods, or says why the comparison failed. The
// text is in the arena. NULL: the pods agree.
// If the reports can be read, *ret_status is the brief result of the SQL function admin_status().
const char *pod_config_problem(struct db *db, struct arena *arena,
                               const struct json_value **ret_status);

#endif
