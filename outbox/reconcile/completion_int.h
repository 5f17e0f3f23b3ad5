// outbox/reconcile/completion_int.h: the ways in for what is said later. Private to outbox.
#ifndef HOLDFAST_OUTBOX_RECONCILE_COMPLETION_INT_H
#define HOLDFAST_OUTBOX_RECONCILE_COMPLETION_INT_H

#include "outbox/dispatch/dispatch_int.h"

void *completions_thread(void *outbox);

// callback.c: thread `callbacks`, behind outbox_complete. It speaks to producer and relay: close it
// before them. NULL is fine.
struct inbound;
struct inbound *inbound_open(struct outbox *outbox);
void inbound_close(struct inbound *inbound);

// What was said as a fact for the ledger, with the evidence masked. It borrows from *c and by,
// which must outlive it.
struct completion;
struct ledger_fact completion_fact(const struct config *cfg, const struct completion *c,
                                   struct span by, struct arena *arena);
void completion_count(const char *source, const char *outcome);

#endif
