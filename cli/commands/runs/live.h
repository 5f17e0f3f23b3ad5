#ifndef HOLDFAST_CLI_COMMANDS_LIVE_H
#define HOLDFAST_CLI_COMMANDS_LIVE_H

#include "cli/session.h"

// For holdfast signal --reply. `sent` is the result of the signal. Returns the exit code.
int print_reply_to(const struct invocation *inv, struct admin *a, struct admin_reply sent,
                   const char *signal_id);

#endif
