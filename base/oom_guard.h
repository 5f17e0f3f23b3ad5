/* Kills this process's largest child, with its descendants, before the kernel kills the whole
 * container. It polls, so memory that grows fast enough still gets there first.
 *
 * Threads: main, unless a function says otherwise. */
#ifndef HOLDFAST_BASE_OOM_GUARD_H
#define HOLDFAST_BASE_OOM_GUARD_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Starts a thread that acts at `percent` of the memory limit. Returns false, and starts none, if
 * `percent` is 0 or the kernel would kill only one process itself. */
bool oom_guard_start(int64_t percent);
void oom_guard_stop(void);

/* One round of that thread. Returns the microseconds until the next. */
int64_t oom_guard_check(int64_t percent);

/* Whether this child is the latest that was killed. Ask before reaping it. Thread: any. */
bool oom_guard_killed(pid_t child);

#endif
