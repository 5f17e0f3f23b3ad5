// Waiting for a result, shared by `wait` and `submit --wait`.
#ifndef HOLDFAST_CLI_COMMANDS_WAIT_H
#define HOLDFAST_CLI_COMMANDS_WAIT_H

#include "cli/session.h"

// Submits the record, prints the result of its run, and returns the exit code.
int submit_and_wait(const struct invocation *inv, struct admin *a, struct span record);

#endif
