// The findings at the top of holdfast status.
#ifndef HOLDFAST_CLI_COMMANDS_INSTALLATION_FINDINGS_TEXT_H
#define HOLDFAST_CLI_COMMANDS_INSTALLATION_FINDINGS_TEXT_H

#include "schemas/codec/json.h"

// Prints to standard output. `now` is the RFC 3339 time of the status.
void print_findings(const struct json_value *findings, const char *now);

#endif
