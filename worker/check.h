/* Asks workers whether they can replay recorded runs. */
#ifndef HOLDFAST_WORKER_CHECK_H
#define HOLDFAST_WORKER_CHECK_H

#include "base/arena.h"
#include "worker/worker.h"

struct worker_check {
    const char *worker;  /* NAME of [worker.NAME] */
    struct span request; /* {"context":...} */
    struct span reply;   /* set: the body of `checked`, or null */
    const char *problem; /* set: why there is no reply, or NULL */
};

/* Blocks until every check has a reply or a problem, which live in `arena`. A worker has 60 s for
 * each reply. Thread: any, but not a callback. */
void workers_check(struct workers *all, struct worker_check *checks, size_t n, struct arena *arena);

#endif
