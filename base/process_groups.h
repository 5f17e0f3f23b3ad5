/* Finds the process groups that a child's subprocesses have made, as timeout(1) does. A signal to
 * the child's own group misses them.
 *
 * Reads /proc, and finds nothing where that is hidden. `since_us` is a time on the monotonic clock:
 * processes that started earlier are left out. A zeroed set is empty. Thread: one at a time. */
#ifndef HOLDFAST_BASE_PROCESS_GROUPS_H
#define HOLDFAST_BASE_PROCESS_GROUPS_H

#include <stddef.h>

#include "base/child.h"

struct process_groups {
    struct process_group *items;
    size_t n;
};

/* Adds the other groups of a running child and its descendants. A daemon is no descendant, because
 * its parent has exited. */
void process_groups_add_descendants(struct process_groups *groups, const struct child *child,
                                    int64_t since_us);
/* Adds the groups of processes that have inherited `variable` ("NAME=value"), for a child that has
 * died. Daemons have their own session, and are left out. Reads the whole process table. */
void process_groups_add_orphans(struct process_groups *groups, const char *variable,
                                int64_t since_us);
/* Kills the processes of a running child that have lost their parent, such as the commands of a
 * shell that was killed, and their descendants. Spares daemons and background commands. Reads the
 * whole process table. */
void process_groups_kill_orphans(const struct child *child, const char *variable, int64_t since_us);
void process_groups_signal(const struct process_groups *groups, int signal_number);
void process_groups_free(struct process_groups *groups);

#endif
