/* The memory limit of this process's control group, such as a container's or a systemd unit's.
 *
 * Sizes are in bytes. Where the kernel's files cannot be read, there is no limit. Threads: any,
 * after cgroup_init(). */
#ifndef HOLDFAST_BASE_CGROUP_H
#define HOLDFAST_BASE_CGROUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Finds the smallest limit of the group and its ancestors. Call it before any thread starts. A test
 * build reads /proc/self/cgroup and /sys/fs/cgroup under HOLDFAST_TEST_ROOT. */
void cgroup_init(void);

/* The limit at the time of cgroup_init(), or 0. */
int64_t cgroup_memory_limit(void);

/* The size of a buffer that has `full` bytes without a limit. Below a limit of 4 GiB it shrinks in
 * proportion, down to a sixteenth. Its user must still admit one item of any size. */
size_t cgroup_buffer_size(size_t full);

/* Whether the kernel kills every process of the group at the limit, and not only the largest. */
bool cgroup_kills_all(void);

struct cgroup_usage {
    int64_t used;  /* without the caches that the kernel can reclaim */
    int64_t limit; /* with the swap space that the group can still use; 0: none */
};

/* Reads the current values, because a running container can be resized. Needs cgroup v2. */
struct cgroup_usage cgroup_usage(void);

#endif
