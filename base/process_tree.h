/* Lists and measures a process and its descendants.
 *
 * Reads /proc, and finds nothing where that is hidden. A zeroed list is empty. Threads: any. */
#ifndef HOLDFAST_BASE_PROCESS_TREE_H
#define HOLDFAST_BASE_PROCESS_TREE_H

#include <stdint.h>
#include <sys/types.h>

struct pids {
    pid_t *items;
    size_t n;
};

void pids_add_children(struct pids *list, pid_t parent);
/* Adds `root`, and then its descendants. */
void pids_add_tree(struct pids *list, pid_t root);
void pids_free(struct pids *list);

/* Resident bytes that no file backs; 0 if the process is gone. */
int64_t process_bytes(pid_t pid);
/* The same with its descendants. A page that they share, after a fork or as shared memory, counts
 * once. Finding those takes about 10 ms for each GiB. */
int64_t process_tree_bytes(pid_t root);

#endif
