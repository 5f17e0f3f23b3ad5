// The dependencies that fail for this process, for its report to the database. Threads: any.
#ifndef HOLDFAST_BASE_OUTAGE_H
#define HOLDFAST_BASE_OUTAGE_H

#include "base/arena.h"

enum outage_kind { OUTAGE_KAFKA, OUTAGE_REDIS, OUTAGE_KINDS };

// Records a failure. It counts for 20 s, because other requests to the same server may succeed
// meanwhile. `detail` is copied, and must have no secrets.
void outage_note(enum outage_kind kind, const char *detail);
// The last error as printable ASCII in the arena, or NULL if there was none recently.
const char *outage_detail(enum outage_kind kind, struct arena *arena);
const char *outage_name(enum outage_kind kind); // static

#endif
