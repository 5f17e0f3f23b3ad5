// Finds out whether another installation has used this one's topics.prefix or ingest.group.
//
// Every offset that a pod commits names its installation. All pods with one prefix commit in the
// same wake-ups group. Kafka forgets the offsets of an idle group, but not that the results topic
// was written. Results live in the arena. Threads: any.
#ifndef HOLDFAST_POOL_INGEST_OWNERSHIP_H
#define HOLDFAST_POOL_INGEST_OWNERSHIP_H

#include "base/text.h"
#include "broker/broker.h"
#include "config/config.h"
#include "schemas/codec/json.h"

#define OWNERSHIP_REFUSED_FIX                                                                      \
    "allow the consumers' login to DESCRIBE the pods' groups and topics, or check yourself that "  \
    "no other installation uses this topics.prefix or ingest.group"

struct overlap {
    const char *problem, *fix; // NULL if there is no overlap
    bool replaces_up;          // a new database of `holdfast up` follows an earlier one
};

// `installation` is the reply of installation(). The pods of `holdfast up` ignore each other's
// offsets. REFUSED: an ACL hides some offsets, and *ret follows from the others. RETRY: Kafka did
// not answer.
MUST_CHECK enum broker_result ownership_check(struct broker *broker, const struct config *cfg,
                                              const struct json_value *installation, bool of_up,
                                              struct arena *arena, struct overlap *ret,
                                              struct broker_error *ret_error);

// The owner that a pod's commits name; see broker_set_owner().
const char *ownership_name(struct span id, bool of_up, struct arena *arena);

// Whether a pod may start; if not, it sets `why`. Only a new database waits: for Kafka's answer, or
// because of an overlap.
bool ownership_allows_start(struct broker *broker, const struct config *cfg, bool of_up,
                            struct text *why);

#endif
