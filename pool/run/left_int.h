/* Runs that this pod met and lacks something for, a key or a tool's declaration: left to others for
 * a minute. Thread: any. */
#ifndef HOLDFAST_POOL_RUN_LEFT_INT_H
#define HOLDFAST_POOL_RUN_LEFT_INT_H

#include <stdbool.h>
#include <stddef.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/span.h"
#include "base/uuid.h"

enum { LEFT_MAX = 1000 }; /* the oldest are forgotten for more */

struct left_runs;
MUST_CHECK struct left_runs *left_new(void);
void left_free(struct left_runs *left); /* NULL is fine */

/* Left for so long, at most LEFT_US. why: names what is missing. True: the first one for that
 * within a minute, which is worth a line in the log. */
#define LEFT_US (60 * CLOCK_SECOND)
bool left_add(struct left_runs *left, struct uuid run_id, int64_t for_us, struct span why);
bool left_has(struct left_runs *left, struct uuid run_id);
/* All of them; `ret` has room for LEFT_MAX. */
size_t left_list(struct left_runs *left, struct uuid *ret);

#endif
