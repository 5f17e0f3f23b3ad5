// The runs that have a call in flight on this pod. Threads: any; nothing blocks for long.
#ifndef HOLDFAST_OUTBOX_DISPATCH_CALLING_RUNS_INT_H
#define HOLDFAST_OUTBOX_DISPATCH_CALLING_RUNS_INT_H

#include "base/lock.h"
#include "base/uuid.h"

struct calling_runs {
    struct lock lock;
    void *counts; // a tsearch() tree
};

void calling_runs_init(struct calling_runs *runs);
void calling_runs_destroy(struct calling_runs *runs);

// A run is counted once for each call, so each add needs one remove.
void calling_runs_add(struct calling_runs *runs, struct uuid run_id);
void calling_runs_remove(struct calling_runs *runs, struct uuid run_id);
bool calling_runs_has(struct calling_runs *runs, struct uuid run_id);

#endif
