// A service with a ledger of its own: it counts what it executed, whatever the caller believes.
//
// /key executes once per Idempotency-Key and repeats its answer; every other path executes on each
// request.
// Threads: the counts may be asked from any.
#ifndef HOLDFAST_DRILL_REMOTE_H
#define HOLDFAST_DRILL_REMOTE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/check.h"

struct remote;
MUST_CHECK bool remote_open(struct remote **ret);
void remote_close(struct remote *r); // NULL is fine
uint16_t remote_port(const struct remote *r);
// Executions under that key (of a path without /key: with that header).
int64_t remote_executed(struct remote *r, const char *key);
int64_t remote_requests(struct remote *r);
// The highest epoch that a request with this key named; -1 for none.
int64_t remote_epoch(struct remote *r, const char *key);

#endif
