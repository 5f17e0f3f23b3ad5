/* Holds a live run's commit until its tool has a free slot, so that the commit can claim the call.
 *
 * A call that is queued in the ledger needs a third transaction. But only that queue orders tenants
 * and priorities and is seen by other pods, so a commit waits for at most a second, and not at
 * all once several tenants or priorities compete. All functions are thread-safe and do not block.
 */
#ifndef HOLDFAST_POOL_RUN_CALL_LINE_INT_H
#define HOLDFAST_POOL_RUN_CALL_LINE_INT_H

#include "pool/run/session_int.h"

struct pool;
struct call_lines;

/* Takes ownership of a session whose commit has left its line, with or without a reservation. */
typedef void call_line_exit(struct pool *p, struct session *s);

/* Borrows the pool. */
MUST_CHECK struct call_lines *call_lines_new(struct pool *p, call_line_exit *leave);
void call_lines_free(struct call_lines *lines);

/* Takes ownership of a session whose `commit` is filled in. Most commits leave at once. */
void call_lines_enter(struct call_lines *lines, struct session *s);
/* Lets go of the commits that get a slot or may wait no longer; of all, once the pool is stopping.
 * Call it when slots were freed, and regularly while the pod holds runs. */
void call_lines_serve(struct call_lines *lines);

#endif
