/* Kills the largest child process near the container's memory limit. */
#include "base/oom_guard.h"

#include <signal.h>
#include <stdatomic.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/cgroup.h"
#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/process_tree.h"

#define SHORTEST_US (5 * CLOCK_MS)
#define LONGEST_US (100 * CLOCK_MS)
#define RELEASE_US (2 * CLOCK_SECOND)
enum { GROWTH_BYTES_PER_US = 4000 }; /* the next round comes before this rate fills the rest */

static struct {
    pthread_t thread;
    atomic_bool running;
    int64_t percent;
    _Atomic pid_t killed;
} guard;

/* Returns 0 if this process is the largest. Killing a child would then blame its runs for memory
 * that they do not use, and again after each restart. */
static pid_t find_largest(int64_t *ret_bytes)
{
    struct pids children CLEANUP(pids_free) = {0};
    pids_add_children(&children, getpid());
    pid_t largest = 0;
    *ret_bytes = 0;
    for (size_t i = 0; i < children.n; i++) {
        int64_t bytes = process_tree_bytes(children.items[i]);
        if (bytes > *ret_bytes) {
            largest = children.items[i];
            *ret_bytes = bytes;
        }
    }
    return *ret_bytes > process_bytes(getpid()) ? largest : 0;
}

static void kill_tree(pid_t root)
{
    struct pids tree CLEANUP(pids_free) = {0};
    pids_add_tree(&tree, root);
    atomic_store(&guard.killed, root);
    for (size_t i = 0; i < tree.n; i++)
        kill(tree.items[i], SIGKILL);
    /* Until their memory is released, the next round would kill another child. */
    int64_t until_us = clock_deadline_us(RELEASE_US);
    for (size_t i = 0; i < tree.n; i++)
        while (kill(tree.items[i], 0) == 0 && clock_mono_us() < until_us)
            usleep(SHORTEST_US);
}

int64_t oom_guard_check(int64_t percent)
{
    struct cgroup_usage usage = cgroup_usage();
    if (usage.limit == 0)
        return LONGEST_US;
    int64_t left = usage.limit / 100 * percent - usage.used, bytes = 0;
    if (left > 0)
        return MIN(SHORTEST_US + left / GROWTH_BYTES_PER_US, LONGEST_US);
    pid_t largest = find_largest(&bytes);
    if (largest == 0)
        return LONGEST_US;
    kill_tree(largest);
    metric_add(METRIC_OOM_KILLS, NO_LABELS, 1);
    log_event(LOG_ERROR, "pod.out_of_memory", LOG_INT("pid", largest), LOG_INT("bytes", bytes),
              LOG_INT("used_bytes", usage.used), LOG_INT("limit_bytes", usage.limit),
              LOG_TEXT("detail", "out of memory: the pod has killed its largest child process"),
              LOG_TEXT("fix", "raise the memory limit, or give large tasks their own pods"));
    return SHORTEST_US;
}

static void *watch(void *unused)
{
    while (atomic_load(&guard.running))
        usleep((useconds_t)oom_guard_check(guard.percent));
    return unused;
}

bool oom_guard_start(int64_t percent)
{
    if (percent == 0 || !cgroup_kills_all())
        return false;
    guard.percent = percent;
    atomic_store(&guard.running, true);
    CHECK(thread_start(&guard.thread, "oom-guard", watch, NULL));
    return true;
}

void oom_guard_stop(void)
{
    if (atomic_exchange(&guard.running, false))
        thread_join(guard.thread);
}

bool oom_guard_killed(pid_t child)
{
    return child > 0 && atomic_load(&guard.killed) == child;
}
