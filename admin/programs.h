/* Finds the program that a configured shell command starts. Thread: any. */
#ifndef HOLDFAST_ADMIN_PROGRAMS_H
#define HOLDFAST_ADMIN_PROGRAMS_H

#include "base/arena.h"

/* The program's name, in the arena, if it is certainly missing or not executable. NULL if it
 * exists, or if only the shell could tell. Runs nothing. */
const char *program_missing(const char *command, struct arena *arena);

#endif
