/* exec: handlers that are long-lived child processes in any language. One thread serves all
 * children of a pod; a step is started with a context and answers later, no worker waits for it.
 *
 * One JSON text a line. To the child: {"context":{…}}; then an answer to each of its lines:
 * {"revision":n},
 * {"conflict":{"revision":n,"checkpoint":…}} or {"stop":"lease_lost|cancelled|deadline"}, the last
 * also unasked. From the child: any number of {"progress":…} and {"save":{checkpoint}}, then one
 * {"decision":…}. Its exit fails the attempt. Anything else on standard output and standard
 * error goes to the log, a line an event. After a stop the child ends the step by any decision,
 * which is offered once, or by exiting; else it is killed. */
#ifndef HOLDFAST_POOL_HANDLERS_EXEC_INT_H
#define HOLDFAST_POOL_HANDLERS_EXEC_INT_H

#include "pool/pool_int.h"

enum { CHECKPOINT_MAX_BYTES = 2 << 20 }; /* every step rewrites it */

/* The commit lane has answered a session's intermediate checkpoint. Thread: commit. */
void exec_saved(struct exec *e, struct session *s);

/* {"context":{…}} and a newline (context.c). */
void context_write(const struct session *s, struct text *t);
/* The context alone, in the arena. */
struct span context_text(const struct session *s, struct arena *arena);

/* A child's {"decision":…} as the pool's (answer.c). False: *ret_why says what is wrong with it.
 * Thread: worker. */
MUST_CHECK bool answer_read(const struct pool *p, struct session *s, struct arena *arena,
                            struct decision *ret, struct span *ret_why);

#endif
