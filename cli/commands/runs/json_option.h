// Options whose value is JSON, or "-" for JSON on standard input.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_JSON_OPTION_H
#define HOLDFAST_CLI_COMMANDS_RUNS_JSON_OPTION_H

#include "cli/session.h"

// *ret is in the arena, or NULL if the option is absent. False: the error has been printed.
MUST_CHECK bool json_option(const struct invocation *inv, const char *name, struct arena *arena,
                            const struct json_value **ret);

#endif
