/* Quoting for commands that are suggested to an operator. Thread: any. */
#ifndef HOLDFAST_BASE_SHELL_H
#define HOLDFAST_BASE_SHELL_H

#include "base/arena.h"

/* The text as one POSIX shell word, quoted only if necessary. The arena owns the result. */
const char *shell_word(struct span text, struct arena *arena);

#endif
