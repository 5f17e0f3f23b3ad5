// The options that holdfast retry and bulk retry share. Thread: the command's.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_RETRY_OPTIONS_H
#define HOLDFAST_CLI_COMMANDS_RUNS_RETRY_OPTIONS_H

#include "cli/command.h"
#include "schemas/codec/json.h"

// Adds the options that were given to the request.
void put_retry_options(const struct invocation *inv, struct json_builder *b,
                       struct json_node *request);

#endif
