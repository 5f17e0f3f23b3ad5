/* Child processes with a pipe to their standard input and one from their standard output. The child
 * gets its own process group, default signals and no other open file of ours.
 *
 * Thread: one at a time per child; spawn from any. A child that was spawned must be reaped; what is
 * left of its group is killed then. It is killed when the thread that spawned it ends
 * (PR_SET_PDEATHSIG speaks of threads): spawn from a thread that lives as long as its children. The
 * group has a guard, a shell that waits for the end of this process and then kills the group, so
 * that a killed pod leaves nothing behind of what a command line has started, unless it left the
 * group. */
#ifndef HOLDFAST_BASE_CHILD_H
#define HOLDFAST_BASE_CHILD_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/check.h"

struct child {
    pid_t pid;   /* 0: none */
    pid_t guard; /* its number is the group's */
    int life;    /* of ours; closed, the guard acts */
    int in;      /* we write here, non-blocking; -1 closed */
    int out;     /* we read here, non-blocking; -1 closed */
};

#define CHILD_NONE ((struct child){0, 0, -1, -1, -1})

/* argv ends with NULL; argv[0] is looked up in PATH. False with errno when it could not be started,
 * also when exec itself failed in the child (ENOENT, EACCES). */
MUST_CHECK bool child_spawn(const char *const argv[], struct child *ret);
/* The same with an environment of its own ("NAME=value", ends with NULL; NULL: ours), and with that
 * file as its standard error. */
MUST_CHECK bool child_spawn_with(const char *const argv[], const char *const environment[], int err,
                                 struct child *ret);

void child_close_in(struct child *c); /* the child reads end of file */
/* The whole group; nothing when there is none. */
void child_kill(struct child *c, int signal_number);

/* A descriptor that can be read once the child has ended, whoever else still has its pipes; the
 * caller closes it. -1: this system has none. */
MUST_CHECK int child_open_end(const struct child *c);

/* Has it ended? Waits at most that long (0: just looks). True: c is empty again, pipes closed, and
 * *ret_status is what waitpid said. */
MUST_CHECK bool child_reap(struct child *c, int64_t timeout_us, int *ret_status);

/* SIGTERM, wait for grace, SIGKILL, reap. Always ends with an empty c: a child that sleeps where no
 * signal reaches it is left after 5 s. */
void child_end(struct child *c, int64_t grace_us);
/* Kills it and waits for nothing; c is empty. */
void child_leave(struct child *c);

#endif
