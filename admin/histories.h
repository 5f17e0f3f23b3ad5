// Reads the histories of open or failed runs, to replay them. Ownership and threads are as in
// admin.h.
#ifndef HOLDFAST_ADMIN_HISTORIES_H
#define HOLDFAST_ADMIN_HISTORIES_H

#include "admin/admin.h"

enum { HISTORY_BATCH = 100 };

// Receives 1 to HISTORY_BATCH decrypted step contexts, which live in `arena` until it returns.
// Returns false to stop.
typedef bool history_visitor(void *opaque, const struct json_value *const *contexts, size_t n,
                             struct arena *arena);

struct skipped_runs {
    int64_t others; // of other handlers
    int64_t pinned;
};

// Visits the open runs that the workers of a->cfg and, with `programs`, its plugins and exec
// programs must be able to continue, and adds the others to *skipped. Pinned runs are visited only
// with {"pinned": true} in `filter`. With {"failed": true} and optionally "ended_since", it visits
// the retries of failed runs instead, as contexts with "retry_of". False: the visitor stopped, or
// a->failure is set.
MUST_CHECK bool admin_histories(struct admin *a, const struct json_value *filter, bool programs,
                                history_visitor *visit, void *opaque, struct skipped_runs *skipped);
// The same for those of an array of run IDs that are open.
MUST_CHECK bool admin_histories_of(struct admin *a, const struct json_value *ids,
                                   history_visitor *visit, void *opaque);

// The context that a retry gets after it has diverged at each of `actions` in turn; see "unguard"
// in schemas/messages/journal.h. NULL if the last of them changes nothing, so that the run fails.
const struct json_value *history_unguarded(const struct json_value *context,
                                           const struct span *actions, size_t n,
                                           struct arena *arena);

// The context as JSON text with the masks applied. Results live in the arena.
struct span history_masked(const struct config *cfg, const struct json_value *context,
                           struct arena *arena);

#endif
