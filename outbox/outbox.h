// outbox/outbox.h: carries intents out and results back, and publishes what happened.
//
// Two halves, each switched by configuration. The dispatcher (dispatch.enabled) claims operations
// from the ledger, calls the declared tools and records what came of it: one claim sends at most
// once, before its own deadline, under the operation's own identity; what is not known is recorded
// as `unknown` with its evidence. The relay (relay.enabled) publishes event rows, in order, and
// deletes them: exactly once for a read_committed consumer (relay.mode).
//
// It computes no workflow state and holds no authority: intents read from Kafka are hints, the
// ledger decides; every write is one database call that can refuse.
//
// Threads of its own: claim, dispatch, settle, reconcile, and relay.lanes relay threads; each with
// a database connection of its own except dispatch, which has none; and programs and mcp, where a
// tool is a program or at an MCP server. PostgreSQL, Kafka or a tool being down is
// not an error of these functions: the threads wait, say so in the log, and go on by themselves.
#ifndef HOLDFAST_OUTBOX_OUTBOX_H
#define HOLDFAST_OUTBOX_OUTBOX_H

#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"
#include "base/outcome.h"
#include "base/span.h"
#include "base/text.h"
#include "base/uuid.h"
#include "fence/calls/ledger.h"

struct config;
struct broker;
struct outbox;
struct fence;
struct workers;
struct worker_build;

// What the pod tells about this half of it.
struct outbox_health {
    bool dispatch_enabled;
    bool relay_enabled;
    bool ledger_connected;     // the claim lane reached a primary lately
    bool relay_connected;      // every relay lane reached a primary lately
    bool gate_closed;          // a claim or a read was refused by the gate
    bool letters_wait;         // Kafka does not take a dead letter, and its partition waits for it
    int64_t in_flight;         // requests claimed and not recorded yet
    int64_t shards_held;       // shards that this pod publishes now
    int64_t shards_recovering; // of these: still looking for what was published before
};

// Compares the functions of the ledger and the relay with the database, over a lane that is
// connected. OUTCOME_OK, or why not: fence_error() has the words.
MUST_CHECK enum outcome outbox_check(struct fence *lane);

// Starts the threads. `embedded_broker`: the broker is librdkafka's mock cluster, on which
// exactly_once is refused. OUTCOME_OK, or OUTCOME_INVALID with a sentence in ret_reason (static or
// owned by the configuration): the configuration cannot be honoured. Configuration and broker must
// outlive the outbox, as must `workers` (may be NULL).
MUST_CHECK enum outcome outbox_start(const struct config *config, struct broker *broker,
                                     bool embedded_broker, struct workers *workers,
                                     struct outbox **ret, const char **ret_reason);

// Something was committed in this process that wants to be published, or that may be claimed: look
// at once instead of at the next poll. Only saves latency. Thread: any.
void outbox_notify_events(struct outbox *outbox);
void outbox_notify_intents(struct outbox *outbox);
// Runs have started. Their events are read with the next announced event, or after 100 ms.
// Thread: any.
void outbox_notify_starts(struct outbox *outbox);

// For calls that are claimed in the commit that registers them. These do not block, and may be used
// by any thread until outbox_stop() is called.

// The prefix of such a claim's owner.
struct span outbox_dispatcher(const struct outbox *outbox);
// Reserves capacity for one call. Returns the duration of its claim in milliseconds, -1 if the
// tool has no free slot, or 0 if this pod does not send its calls now.
int64_t outbox_reserve_call(struct outbox *outbox, const struct worker_build *build,
    struct span tool_name);
// Ends a reservation, after outbox_send_call() if the call was claimed.
void outbox_unreserve_call(struct outbox *outbox, const struct worker_build *build,
    struct span tool_name);
// Copies the claim and sends the call. `asked_us` is a monotonic time before the claim was made.
void outbox_send_call(struct outbox *outbox, const struct worker_build *build,
    struct span owner, const struct ledger_claimed *claim,
                      int64_t asked_us);

// Whether this pod has a call of the run that it has claimed and not yet recorded.
bool outbox_is_calling(struct outbox *outbox, struct uuid run_id);

// Receives the updates of runs that this process holds. Borrows `update`. NULL ends a batch of
// results, whose tool slots are now free.
typedef void outbox_run_updated(void *opaque, const struct fence_update *update);

// Reports runs that a tool's result made ready to `run_due` instead of Kafka; NULL switches back.
// The callback runs on outbox threads and must not block. The previous one is not running when this
// returns. `epoch` is that of the run's next lease. Thread: any.
typedef void outbox_run_due(void *opaque, struct uuid run_id, int64_t epoch);
void outbox_on_run_due(struct outbox *outbox, outbox_run_due *run_due,
                       outbox_run_updated *run_updated, void *opaque);

// A remote's later word about an operation (schemas/messages/completion.h), as it came by HTTP.
// Answers what the ledger made of it (settled, evidence_only, contradiction, digest_mismatch,
// missing), invalid, or why it could not be asked (class RETRY or UNKNOWN: saying it again is
// harmless). Waits a second at most (db_unknown: it may still be carried out), and not at all
// behind another that is late (busy). *ret_said gets a sentence. `by` is kept with the evidence.
// Thread: any; one at a time is carried out.
MUST_CHECK enum outcome outbox_complete(struct outbox *outbox, struct span body, struct span by,
                                        struct text *ret_said);

// Thread: any.
void outbox_health(struct outbox *outbox, struct outbox_health *ret);

// Leaves the calls in the ledger to other pods. One claimed late in the grace period would be cut off
// with an unknown outcome. Does not block. Thread: any.
void outbox_drain(struct outbox *outbox, int64_t until_us);
// Whether a call is in flight, and that monotonic time has not come.
bool outbox_awaits_calls(const struct outbox *outbox);

// Sends calls to a connected build once that is admitted. Returns why its tools cannot be used, or
// NULL. Thread: main.
const char *outbox_add_build(struct outbox *outbox, const struct worker_build *build);

// Stops claiming; waits up to grace_ms for what is in flight; what was not sent is recorded as not
// sent, what may have been sent as unknown; the relay finishes its batch and gives its shards back.
// Frees the outbox. NULL is fine.
void outbox_stop(struct outbox *outbox, int64_t grace_ms);

#endif
