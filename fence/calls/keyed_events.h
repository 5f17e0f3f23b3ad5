/* Bindings of signal_or_start and of the functions in schemas/sql/functions/events. Results are in
 * the arena, one for each item and in their order. Thread: the one that owns the lane. */
#ifndef HOLDFAST_FENCE_CALLS_KEYED_EVENTS_H
#define HOLDFAST_FENCE_CALLS_KEYED_EVENTS_H

#include "fence/calls/documents.h"
#include "fence/fence.h"

/* The two parts describe the same record. At most one item per signal and per request key. */
struct fence_start_item {
    struct fence_signal_item signal;
    struct fence_submit_item start;
};
/* The outcome of an item is `created` if it started a run. */
MUST_CHECK enum outcome fence_signal_or_start(struct fence *f, const struct fence_start_item *items,
                                              size_t n, struct arena *arena,
                                              struct fence_signal_result **ret_results);

struct fence_stored_event {
    int32_t item;
    enum outcome outcome;
    struct span first_outcome;
    bool followups; /* the batch has queued deliveries */
};
/* The messages are of type MESSAGE_EVENT, at most one per request key. */
MUST_CHECK enum outcome fence_store_events(struct fence *f, const struct message *const *messages,
                                           size_t n, struct arena *arena,
                                           struct fence_stored_event **ret_results);

struct fence_expired_events {
    int32_t expired;
    struct db_texts unclaimed; /* the name of each */
};
MUST_CHECK enum outcome fence_expire_events(struct fence *f, int32_t limit, struct arena *arena,
                                            struct fence_expired_events *ret);

extern const struct db_call query_events; /* from struct document_in to struct document_row */

#endif
