// The dependencies that fail for this process, for its report to the database. Threads: any.
#ifndef HOLDFAST_BASE_OUTAGE_H
#define HOLDFAST_BASE_OUTAGE_H

#include <stdint.h>

#include "base/arena.h"

enum outage_kind {
    OUTAGE_KAFKA,
    OUTAGE_KAFKA_REPLICAS,
    OUTAGE_KAFKA_WRITES,
    OUTAGE_KAFKA_TRANSACTIONS,
    OUTAGE_KAFKA_BATCH,
    OUTAGE_DISK,
    OUTAGE_REDIS,
    OUTAGE_REGISTRY,
    OUTAGE_ISOLATION,
    // Kafka works, but slowly. These are reported with the outages, and are shown apart from them.
    OUTAGE_FETCH_QUOTA,
    OUTAGE_PRODUCE_QUOTA,
    OUTAGE_KINDS
};

enum { OUTAGE_DETAIL_SIZE = 1024 }; // longer details are cut

// Records a failure. Failures that span 4 s are an outage, which lasts until outage_end() or until
// a minute has passed without one. `detail` is copied, and must have no secrets. NULL keeps the
// previous one.
void outage_note(enum outage_kind kind, const char *detail);
// The same for a condition that is certain, and lasts a minute beyond the monotonic time until_us.
void outage_note_until(enum outage_kind kind, const char *detail, int64_t until_us);
void outage_end(enum outage_kind kind);
// The last error as printable ASCII in the arena, or NULL if there is no outage.
const char *outage_detail(enum outage_kind kind, struct arena *arena);
// The same for any recent failure, even if it is not an outage yet.
const char *outage_last_error(enum outage_kind kind, struct arena *arena);
const char *outage_name(enum outage_kind kind); // static
// Sets the gauge of every kind, and hides the lag while Kafka cannot be reached.
void outage_set_gauges(void);

#endif
