/* The ticket with which any pod can record the reply to a call (worker/resume.h). */
#ifndef HOLDFAST_OUTBOX_ADAPTERS_WORKER_TICKET_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_WORKER_TICKET_INT_H

#include "outbox/dispatch/dispatch_int.h"

/* The call's timeout begins now. Thread: the one that owns `d`. */
struct json_node *ticket_write(const struct dispatch *d, struct json_builder *b);

/* Returns a dispatch without a request, which cannot be sent, or NULL for an invalid ticket.
 * `ret_left_us` is the rest of its timeout. The calling thread owns the dispatch. */
struct dispatch *ticket_read(struct outbox *outbox, const struct worker_resumption *r,
                             int64_t *ret_left_us);

#endif
