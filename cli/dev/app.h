/* The application of `holdfast up APP`. Threads: main. Errors are printed. */
#ifndef HOLDFAST_CLI_DEV_APP_H
#define HOLDFAST_CLI_DEV_APP_H

#include "config/config.h"

/* The worker command for a source file, or NULL. Both results live in the arena. */
const char *app_command(const char *file, struct arena *arena);
/* The names of our environment variables, except holdfast's own and those that hold keys. */
const char *app_environment(const struct config *cfg, struct arena *arena);
/* Changes when a source file in or below the folder of `file` is edited, added or removed. */
uint64_t app_fingerprint(const char *file);
/* Prints the application's output and errors from a pod's log, and advances the byte offset. */
void app_print_log(const char *log, long *offset);

#endif
