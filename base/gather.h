/* Larger batches under load. A statement costs far more than an item, so while PostgreSQL is busy
 * executing this pod's writes, intake gathers records briefly and they pass the later threads
 * together. Otherwise nothing waits. Time spent on the network or waiting for a commit is no load:
 * batches would save no CPU time there. The state is per process. Threads: any. */
#ifndef HOLDFAST_BASE_GATHER_H
#define HOLDFAST_BASE_GATHER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/queue.h"

/* Counts a write of the submit, commit or settle thread by the microseconds for which the server
 * executed it. now_us is monotonic. */
void gather_note_write(int64_t execution_us, int64_t now_us);
bool gather_is_on(int64_t now_us);
/* Whether records that intake has gathered are passing the later threads. */
bool gather_has_followers(void);

/* Both add to the n items that the caller has just taken from `queue`, up to `max` in all, and
 * return the new count. They wait for nothing if n is 0 or already a large batch. */

/* For intake: while gathering is on, waits until 30 ms after its previous batch. */
size_t gather_records(struct queue *queue, void **items, size_t n, size_t max);
/* For a later thread: while intake gathers records, waits a few milliseconds for the rest of them.
 */
size_t gather_followers(struct queue *queue, void **items, size_t n, size_t max);

#endif
