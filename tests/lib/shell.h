#ifndef HOLDFAST_TESTS_LIB_SHELL_H
#define HOLDFAST_TESTS_LIB_SHELL_H

#include <stddef.h>

#include "base/child.h"

/* Starts `command` with /bin/sh -c. */
static inline bool child_spawn_shell(const char *command, struct child *ret)
{
    const char *const argv[] = {"/bin/sh", "-c", command, NULL};
    return child_spawn(argv, ret);
}

#endif
