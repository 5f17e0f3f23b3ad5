// Prints the errors of runs and calls.
#ifndef HOLDFAST_CLI_FAILURES_H
#define HOLDFAST_CLI_FAILURES_H

#include <stdio.h>

#include "schemas/codec/json.h"

// Prints {"reason", "step", "message"} without a line break.
void print_run_error(FILE *out, const struct json_value *error);

// An on_item of admin_wait(), which prints each group once. `opaque` is a struct text, in which it
// keeps the groups that it has printed.
void print_new_errors(void *opaque, const struct json_value *failing, struct span note);

#endif
