/* Lets one of several pods make a periodic poll of PostgreSQL.
 *
 * Before a poll that only a timer asked for, a pod sets a Redis key with SET NX PX. Pods that find
 * the key skip that poll. A pod that finds more work than it can take, or gets no answer, deletes
 * the key. Only pods with the same roles, handlers, tools, keys and builds share keys.
 *
 * Every poll goes ahead without Redis or while it fails, and none is put off for more than
 * POLL_SKIP_MAX_US, whatever Redis says. A caller waits at most for one redis.timeout_ms per
 * outage, because a thread of its own makes the connection.
 *
 * Threads: start and stop from the main thread, while no other calls are made. The rest from any
 * thread; each struct poll belongs to one. */
#ifndef HOLDFAST_FENCE_POLL_FILTER_H
#define HOLDFAST_FENCE_POLL_FILTER_H

#include "base/clock.h"
#include "base/span.h"
#include "config/config.h"

#define POLL_SKIP_MAX_US (5 * CLOCK_SECOND)

/* Starts zeroed. */
struct poll {
    int64_t skipped_since_us;
    char key[96]; /* that the last admission set; empty: none */
};

/* Does nothing if redis.url is empty. cfg is only read during the call. */
void poll_filter_start(const struct config *cfg);
void poll_filter_stop(void);

/* Any text that differs between pods whose SDK workers run different builds. */
void poll_filter_set_builds(struct span builds);

/* True: ask PostgreSQL. `name` has at most 48 bytes. The key lives for half of interval_us, so a
 * pod never meets its own. */
bool poll_admit(struct poll *poll, const char *name, int64_t interval_us);

/* Lets the other pods make the poll that was just admitted. */
void poll_release(struct poll *poll);

#endif
