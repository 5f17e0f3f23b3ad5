// outbox/outbox_int.h: what the threads of the outbox share. Private to outbox.
#ifndef HOLDFAST_OUTBOX_OUTBOX_INT_H
#define HOLDFAST_OUTBOX_OUTBOX_INT_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/lock.h"
#include "base/queue.h"
#include "base/span.h"
#include "broker/broker.h"
#include "broker/dead_sender.h"
#include "config/config.h"
#include "net/http_client.h"
#include "outbox/dispatch/calling_runs_int.h"
#include "outbox/outbox.h"

struct claim_ack;
struct dispatch;
struct programs;
struct mcp;
struct oauth;
struct inbound;
struct reconciler;
struct relay;
struct tool;

enum { OUTBOX_TOPIC_SIZE = 250 };

// See claim_probe.c. Fields that are not atomic belong to the claim thread.
struct ack_probes {
    atomic_bool stalled; // no call that needs Kafka's acknowledgement is claimed
    _Atomic int32_t partition;
    _Atomic int64_t partition_until_us;
    int64_t next_us;
    char operation_id[201];
    struct ack_probe {
        struct outbox *outbox;
        atomic_bool sent;
    } each[32]; // by partition
};

struct outbox {
    const struct config *config;
    struct broker *broker;
    struct broker_producer *producer; // hints, claims of capability none, dead letters. Thread: any
    struct dead_sender letters;       // see letter.c
    _Atomic int64_t letters_us;       // not offered again before
    struct span session;              // of this pod's outbox: name and a random token
    char session_text[128];
    char intents_topic[OUTBOX_TOPIC_SIZE];
    char wakeups_topic[OUTBOX_TOPIC_SIZE];
    char dead_letters_topic[OUTBOX_TOPIC_SIZE];

    // Dispatcher. A claimed operation belongs to one thread at a time: claim → dispatch → settle.
    bool dispatching;
    _Atomic(struct tool *) tools; // see tools.c
    struct queue *to_dispatch;
    struct queue *to_settle;
    struct http_client *http;
    struct programs *programs;  // NULL: no tool of kind exec
    struct mcp *mcp;            // NULL: no tool of kind mcp
    struct queue *mcp_answered; // questions, on their way back to thread reconcile
    struct queue *settled_undos; // operation IDs, allocated; likewise
    int64_t failing_report_us;   // failing_tools.c
    bool reported_failing;
    struct workers *workers;    // borrowed; NULL without [worker.NAME]
    atomic_int worker_calls;    // not yet handed to settle
    struct http_client *query_http;
    struct oauth *oauth;           // NULL: no tool uses OAuth2
    struct reconciler *reconciler; // lives on its thread
    pthread_t claim_thread, dispatch_thread, settle_thread, reconcile_thread;
    atomic_int_fast64_t in_flight; // claimed and not recorded yet
    struct calling_runs calling;   // their runs
    struct lock room_lock;         // makes checking and reserving capacity one step
    atomic_int_fast64_t reserved;  // for claims that have been asked for
    atomic_bool backlog;           // the last look was cut off by its limit
    struct lock acks_lock;
    struct claim_ack *acks;        // claims that wait for Kafka's acknowledgement
    struct ack_probes probes;
    atomic_bool draining; // ends only the claim thread
    atomic_bool stop_claiming;
    atomic_bool stop_dispatching;
    _Atomic int64_t grace_until_us; // dispatch waits for answers until then
    atomic_bool look_for_intents;
    atomic_bool ledger_connected;
    atomic_bool can_record; // the settle thread is connected; nothing is claimed otherwise
    atomic_bool gate_closed;

    struct inbound *inbound; // for outbox_complete
    bool completing;         // thread completions runs
    pthread_t completions_thread;

    struct relay *relay;

    struct lock wake_lock;           // keeps the targets below alive during a wake-up
    struct broker_consumer *intents; // the claim thread waits in it; NULL while closed
    outbox_run_due *run_due;
    outbox_run_updated *run_updated;
    void *run_due_opaque;
};

// The threads' bodies; the argument is the outbox.
void *claim_thread(void *outbox);
void *dispatch_thread(void *outbox);
void *settle_thread(void *outbox);

// relay.c
MUST_CHECK enum outcome relay_start(struct outbox *outbox, struct relay **ret,
                                    const char **ret_reason);
void relay_notify(struct relay *relay);
void relay_notify_starts(struct relay *relay);
void relay_health(struct relay *relay, struct outbox_health *ret);
void relay_stop(struct relay *relay);

// Starts a thread; nothing works without it, so the process ends if the system has none to give.
void outbox_thread(pthread_t *ret_thread, const char *name, void *(*fn)(void *), void *argument);

// Whether the failover gate refused a claim or a read, or let one pass; logged when that changes.
void outbox_note_gate(struct outbox *outbox, bool closed);

// Passes the update of a held run to this pod's pool, unless that is stopping.
void outbox_send_update(struct outbox *outbox, const struct fence_update *update);

// "this run is due", to this pod's pool or else to Kafka: best effort, the sweep is behind it.
struct uuid;
struct arena;
void outbox_send_wakeup(struct outbox *outbox, struct uuid run_id, int64_t epoch,
                        struct arena *arena);

#endif
