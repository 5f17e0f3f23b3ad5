// The state, replies and stream of an SDK run (docs/guides/streams.md), decrypted and masked.
// Ownership, threads and errors are as in admin.h. A null tenant is the default one.
#ifndef HOLDFAST_ADMIN_LIVE_H
#define HOLDFAST_ADMIN_LIVE_H

#include "admin/admin.h"

// {"run_id", "status", "state"} of `run`, or if that is null, of the task's latest run.
struct admin_reply admin_state(struct admin *a, struct span tenant, struct span task,
                               struct span run);

// ---- Replies ----

// Returns the reply of admin_control() to a signal, or for a duplicate, the original's refusal.
struct admin_reply admin_signal_result(struct admin *a, struct admin_reply sent);

// Set the three spans, which are borrowed, and zero the rest.
struct admin_reply_search {
    struct span tenant, task, signal_id;
    struct uuid run; // with `revision`, the last journal row that was searched
    int64_t revision;
};
// Searches what has been committed since the last call. OUTCOME_OK: {"outcome", "signal_id",
// "run_id", "reply"}. OUTCOME_WAITING: there is no reply yet. OUTCOME_TERMINAL: none will come.
struct admin_reply admin_find_reply(struct admin *a, struct admin_reply_search *search);

// ---- Streams ----

// A follower reads Redis by itself. For the database it borrows a struct admin, only during
// admin_follow_open() and admin_follow_poll(), so that many followers can share a few connections.
struct admin_follower;

struct admin_follow_options {
    struct span tenant, task, run; // as for admin_state()
    struct span after;             // the position of an earlier event, or null
    bool logs;
    // `data` is one line of JSON. The arguments are valid during the call.
    void (*on_event)(void *opaque, const char *position, const char *type, struct span data);
    void *opaque;
};

// `cfg` must outlive the follower. May already report the state. NULL: a->failure is set, with
// OUTCOME_MISSING if there is no such run yet.
MUST_CHECK struct admin_follower *admin_follow_open(struct admin *a, const struct config *cfg,
                                                    const struct admin_follow_options *options);
void admin_follow_close(struct admin_follower *f); // NULL is accepted

// Call these in turn until the follower has ended. Reading blocks for up to a second.
void admin_follow_read(struct admin_follower *f);
bool admin_follow_needs_poll(const struct admin_follower *f);
// False: the run is gone or unreadable, and a->failure says why. An outage only delays the events.
MUST_CHECK bool admin_follow_poll(struct admin_follower *f, struct admin *a);
// Whether the `end` event has been reported, or was the one to continue after.
bool admin_follow_has_ended(const struct admin_follower *f);

#endif
