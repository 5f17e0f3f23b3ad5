/* The fork and exec routine behind child.h and process.h. */
#ifndef HOLDFAST_BASE_CHILD_INT_H
#define HOLDFAST_BASE_CHILD_INT_H

#include <pwd.h>
#include <stdbool.h>
#include <sys/types.h>

/* A process that is to be started. */
struct start {
    const char *const *argv;
    const char *const *environment; /* NULL: ours */
    pid_t group;                    /* 0: leads one of its own */
    const int *standard;            /* what becomes its descriptors 0, 1, 2 */
    bool deaf;                      /* to the signals that ask it to end */
    const struct passwd *user;      /* NULL: the current user */
};

/* Returns the pid, or 0 with errno if fork or exec failed. Thread: any. */
pid_t start_process(const struct start *start);

#endif
