#include "pool/run/left_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"

struct left_run {
    struct uuid run_id;
    uint64_t why; /* a hash */
    int64_t until_us;
    int64_t kept_us; /* until then its reason is not named again */
};

struct left_runs {
    struct lock lock;
    struct left_run v[LEFT_MAX]; /* in the order in which they were met */
    size_t n;
};

struct left_runs *left_new(void)
{
    struct left_runs *left = memory_new(1, sizeof *left);
    lock_init(&left->lock);
    return left;
}

void left_free(struct left_runs *left)
{
    if (left == NULL)
        return;
    lock_destroy(&left->lock);
    free(left);
}

/* Needs: lock. */
static void forget(struct left_runs *left, size_t n)
{
    left->n -= n;
    memmove(left->v, left->v + n, left->n * sizeof(*left->v));
}

/* Needs: lock. */
static void forget_old(struct left_runs *left, int64_t now)
{
    size_t old = 0;
    while (old < left->n && left->v[old].kept_us <= now)
        old++;
    if (old > 0)
        forget(left, old);
    metric_set(METRIC_RUNS_LEFT, NO_LABELS, (double)left->n);
}

/* FNV-1a. */
static uint64_t hash_of(struct span text)
{
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < text.n; i++)
        hash = (hash ^ (unsigned char)text.p[i]) * UINT64_C(0x100000001b3);
    return hash;
}

bool left_add(struct left_runs *left, struct uuid run_id, int64_t for_us, struct span why)
{
    int64_t now = clock_mono_us();
    struct left_run run = {run_id, hash_of(why), now + for_us, now + LEFT_US};
    struct left_run *known = NULL;
    bool first = true;
    problem_note("run.left", LOG_UUID("run_id", run_id), LOG_SPAN("detail", why));
    LOCK_SCOPE(&left->lock);
    forget_old(left, now);
    for (size_t i = 0; i < left->n; i++) {
        first = first && left->v[i].why != run.why;
        if (uuid_eq(left->v[i].run_id, run_id))
            known = &left->v[i];
    }
    if (known != NULL) {
        known->until_us = run.until_us;
        known->why = run.why;
        return first;
    }
    if (left->n == LEFT_MAX)
        forget(left, 1);
    left->v[left->n++] = run;
    metric_set(METRIC_RUNS_LEFT, NO_LABELS, (double)left->n);
    return first;
}

bool left_has(struct left_runs *left, struct uuid run_id)
{
    int64_t now = clock_mono_us();
    LOCK_SCOPE(&left->lock);
    for (size_t i = 0; i < left->n; i++)
        if (uuid_eq(left->v[i].run_id, run_id))
            return left->v[i].until_us > now;
    return false;
}

size_t left_list(struct left_runs *left, struct uuid *ret)
{
    int64_t now = clock_mono_us();
    size_t n = 0;
    LOCK_SCOPE(&left->lock);
    forget_old(left, now);
    for (size_t i = 0; i < left->n; i++)
        if (left->v[i].until_us > now)
            ret[n++] = left->v[i].run_id;
    return n;
}
