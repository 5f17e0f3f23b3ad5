/* Quoting for /bin/sh. Thread: any. */
#ifndef HOLDFAST_BASE_SHELL_H
#define HOLDFAST_BASE_SHELL_H

#include "base/arena.h"

/* The text as one POSIX shell word, quoted only if necessary. The arena owns the result. */
const char *shell_word(struct span text, struct arena *arena);
/* A configured command as a line for the shell: quoted if all of it is the path of a program on
 * this host, otherwise `command` itself. Lives as long as both arguments. */
const char *shell_command(const char *command, struct arena *arena);

#endif
