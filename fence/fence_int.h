/* Private to fence: the descriptor rows of all verbs (calls/), checked against the live database
 * at connect. */
#ifndef HOLDFAST_FENCE_FENCE_INT_H
#define HOLDFAST_FENCE_FENCE_INT_H

#include "fence/calls/failover.h"
#include "fence/fence.h"

/* Scalars of the calls, named as the SQL parameters are. */
struct fence_session_in {
    struct span owner;
    struct uuid token;
    int64_t ttl_ms;
    int32_t limit;
    struct db_texts handlers;
    struct db_ints slots, prefetch;
    struct db_int32 suspects;
    struct db_uuids run_ids, except;
    bool defer;
    bool careful;
};
struct fence_renew_in {
    int64_t ttl_ms;
    bool until_stopped;
};
struct fence_release_in {
    bool graceful;
};
struct fence_service_in {
    struct span name, owner;
    int64_t epoch, ttl_ms;
};
struct fence_sweep_in {
    struct span owner;
    int64_t epoch;
    int32_t limit;
    bool careful;
};
struct fence_register_in {
    struct span pod;
};
struct fence_registered {
    int32_t item;
    enum outcome outcome;
};
struct fence_acknowledged {
    int32_t acknowledged;
};
struct fence_known_in {
    struct span kind;
};

/* Groups of commit, in this order. */
enum {
    COMMIT_ITEMS,
    COMMIT_INTENTS,
    COMMIT_WAITS,
    COMMIT_EVENTS,
    COMMIT_DETACHED,
    COMMIT_CONSUMED,
    COMMIT_GROUPS
};

extern const struct db_call call_move_lease;
extern const struct db_call call_submit, call_cancel, call_signal, call_retry, call_acquire,
    call_claim, call_renew, call_release, call_commit, call_service_acquire, call_service_renew,
    call_service_release, call_sweep, call_letters_sent, call_register, call_known;

/* p_task_wait_ms for a statement with n records. */
int64_t fence_task_wait_ms(const struct fence *f, size_t n);

/* sealed.c: copies with sealed values, and answers with opened ones. Arena. */
struct fence_submit_item *sealed_submit(const struct seal *seal,
                                        const struct fence_submit_item *items, size_t n,
                                        struct arena *arena);
const struct fence_cancel_item *sealed_cancel(const struct seal *seal,
                                              const struct fence_cancel_item *items, size_t n,
                                              struct arena *arena);
struct fence_signal_item *sealed_signal(const struct seal *seal,
                                        const struct fence_signal_item *items, size_t n,
                                        struct arena *arena);
struct fence_commit_batch
sealed_commit(const struct seal *seal, const struct fence_commit_batch *batch, struct arena *arena);
void sealed_open_acquired(const struct seal *seal, struct fence_acquired *rows, size_t n,
                          struct arena *arena);
void sealed_open_history(const struct seal *seal, struct fence_acquired *row, struct arena *arena);
void sealed_open_update(const struct seal *seal, struct fence_acquired *row, struct arena *arena);
void sealed_open_committed(const struct seal *seal, const struct fence_commit_batch *batch,
                           struct fence_commit_result *rows, struct arena *arena);
void sealed_open_missing(const struct seal *seal, struct fence_sweep *row, struct arena *arena);

/* calls/legacy_digests.c: gives replays the digest under which release 0.1.0 stored them. The
 * records are `stride` bytes apart and change in place; the batch gets a copy of its intents. */
extern const struct db_call call_legacy_digests;
MUST_CHECK enum outcome legacy_match_records(struct fence *f, struct fence_record *first,
                                             size_t stride, size_t count, struct arena *arena);
MUST_CHECK enum outcome legacy_match_intents(struct fence *f, struct fence_commit_batch *batch,
                                             struct arena *arena);

/* All of them. */
extern const struct db_call *const fence_calls[];
extern const size_t fence_call_n;

#endif
