// Read-only probes that spare an idle pod its empty claims. Thread: the connection's own.
#ifndef HOLDFAST_FENCE_CALLS_IDLE_H
#define HOLDFAST_FENCE_CALLS_IDLE_H

#include "fence/fence.h"

// True if the gate is open and a claim would find nothing. False on an error, so that the claim is
// made and reports it.
bool fence_runs_idle(struct fence *f, struct arena *arena);
bool fence_operations_idle(struct fence *f, struct arena *arena);
// Like fence_runs_idle(), and no follow-up is due either.
bool fence_pool_idle(struct fence *f, struct arena *arena);
// No pod is missing, and the sweep has no urgent work.
bool fence_sweep_idle(struct fence *f, struct arena *arena);

extern const struct db_call work_waiting;

#endif
