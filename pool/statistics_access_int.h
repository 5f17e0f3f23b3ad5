/* Reports the statistics that PostgreSQL refuses to show. Thread: sweep. */
#ifndef HOLDFAST_POOL_STATISTICS_ACCESS_INT_H
#define HOLDFAST_POOL_STATISTICS_ACCESS_INT_H

#include "base/arena.h"
#include "fence/fence.h"

/* Starts as all zeros. */
struct statistics_access {
    int64_t next_us; /* on the monotonic clock */
    bool reported;
};

/* Asks the database at most once a minute, and logs the first refusal. Errors are ignored. */
void statistics_access_check(struct statistics_access *access, struct fence *fence,
                             struct arena *arena);

#endif
