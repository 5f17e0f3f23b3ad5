// holdfast status --handler and --tool. Threads: main.
#ifndef HOLDFAST_CLI_COMMANDS_INSTALLATION_FIGURES_H
#define HOLDFAST_CLI_COMMANDS_INSTALLATION_FIGURES_H

#include "cli/command.h"

// Whether the invocation has one of the options of status_figures().
bool status_wants_figures(const struct invocation *inv);
// Returns the exit code.
int status_figures(struct invocation *inv);

#endif
