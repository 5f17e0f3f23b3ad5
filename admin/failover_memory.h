// What Kafka remembers of runs and operations, for the audit of a failover.
//
// Ownership: the caller's, freed with memory_of_kafka_free; spans live as long. Threads: one.
#ifndef HOLDFAST_ADMIN_FAILOVER_MEMORY_H
#define HOLDFAST_ADMIN_FAILOVER_MEMORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "base/uuid.h"
#include "broker/broker.h"
#include "config/config.h"

struct remembered {
    struct span key; // of a run its id as text, else the operation_id
    bool is_run;
    struct uuid run_id;
    struct span tenant_id, task_id; // of a run
    int64_t timeline;               // of the latest history that speaks of it
    int64_t epoch, revision;
    struct span status;       // how it ended or was settled; null: it was not
    struct span tool, digest; // operations; null: nobody said
    int32_t attempt;          // operations: the highest that a claim is known of; 0: none

    // For a recovery, from the records since memory_of_kafka.lost_ms, whatever their timeline.
    bool recent;                   // there is one
    struct span ending;            // a run's first final status or "continued"; a call's last
    struct span result, remote_id; // with `ending`; result is JSON
    struct span facts, handler;    // runs: the headers of the ending; facts is JSON
    bool from_parent;              // runs: only an event of the parent has the ending
    bool rolled_back;              // runs: a rollback has ended since
    struct span key_options;       // operations: JSON from their first claim
    int64_t corrected;             // operations: the revision of the last correction, or 0
    int32_t attempts;              // operations: as their events and intents report
    int64_t at_ms;                 // Unix time of a run's ending, or of an operation's first record
};

// A recent submission that was refused because its task was active.
struct refusal {
    struct span tenant_id, task_id, source;
    struct span joined; // the run that it has joined instead, or null
    const struct refusal *next;
};

struct admin;
struct memory_of_kafka {
    struct arena *arena;
    struct remembered **slots;
    size_t n_slots, n; // after reading, the slots are dense and sorted by key
    size_t events, claims;
    int64_t lost_ms;
    const struct refusal *refusals;
    struct admin *admin;
    bool has_all_claims; // set by recovery_read()
};

void memory_of_kafka_free(struct memory_of_kafka *memory);
// Reads the results and intents topics from Unix time since_ms (0: all). False: ret_error says why.
// lost_ms: the time from which writes may have been lost.
MUST_CHECK bool memory_of_kafka_read(struct memory_of_kafka *memory, struct admin *admin,
                                     int64_t since_ms, int64_t lost_ms,
                                     struct broker_error *ret_error);
// Calls admin->on_progress if that is due.
void recovery_progress(struct admin *admin, const char *phase, size_t done, size_t total);

#endif
