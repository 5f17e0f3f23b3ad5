// Compares the configuration of the live pods, for holdfast doctor.
#ifndef HOLDFAST_ADMIN_POD_CONFIG_H
#define HOLDFAST_ADMIN_POD_CONFIG_H

#include "base/arena.h"
#include "db/db.h"

// Names each setting that differs and its groups of pods, or says why the comparison failed. The
// text is in the arena. NULL: the pods agree.
const char *pod_config_problem(struct db *db, struct arena *arena);

#endif
