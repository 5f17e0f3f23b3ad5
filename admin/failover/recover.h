// Recovery of lost writes from Kafka, and moves to another Kafka cluster. Ownership and threads are
// those of admin.h. False or NULL means that a->failure is set.
#ifndef HOLDFAST_ADMIN_FAILOVER_RECOVER_H
#define HOLDFAST_ADMIN_FAILOVER_RECOVER_H

#include "admin/admin.h"
#include "admin/failover_memory.h"

struct recovery_options {
    struct gate_in gate; // by, reason, restored and pods_ended
    // Receives the counts before anything is changed. False, or NULL: nothing is.
    bool (*confirm)(void *opaque, const struct json_value *plan);
    void (*waiting)(int64_t ms); // before the wait for lost claims
    void *opaque;
};
// Items: the lost runs and calls or, if there is nothing to recover, the list of losses.
// The reply's "state" is planned, recovered, not_opened (the note says why) or nothing_to_recover.
struct admin_reply admin_failover_recover(struct admin *a, const struct recovery_options *options);
// Accepts the configured cluster and topics. `not_mirrored`: they have no record that is stored.
struct admin_reply admin_failover_kafka(struct admin *a, bool not_mirrored);

// For a starting pod on this Kafka cluster. Closes the gate if the database has other topics.
// True: the installation's ID is added to `ret_installation`.
// False: the pod has to wait, and `why` is replaced with the reason.
MUST_CHECK bool topics_are_own(const struct config *cfg, const char *cluster,
                               struct text *ret_installation, struct text *why);

// ---- The steps, which use a->lane if it is open ----

struct lost_counts {
    int64_t finished_runs, open_runs, settled_calls, open_calls, forks;
    int64_t unrecorded; // those of all five that no earlier recovery has stored
};
// failover_status() in a->arena.
MUST_CHECK const struct json_value *recovery_status(struct admin *a, bool with_left);
// Reads Kafka from the time of the loss, or with `all` from the start.
MUST_CHECK bool recovery_read(struct admin *a, const struct json_value *status, bool all,
                              struct memory_of_kafka *ret);
// Counts what the database lacks, and passes it to a->on_item.
MUST_CHECK bool recovery_compare(struct admin *a, const struct memory_of_kafka *memory,
                                 struct lost_counts *ret);
// Stores and applies it, and lets pods read the lost records. The gate must be closed.
// claims_ended: no lost claim could be sent any more when `memory` was read.
MUST_CHECK bool recovery_apply(struct admin *a, const struct memory_of_kafka *memory,
                               bool claims_ended, struct lost_counts *ret);

#endif
