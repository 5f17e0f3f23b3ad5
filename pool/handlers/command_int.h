/* Turns the standard output of an ordinary program into the output of a run.
 * Thread: the one that owns the command_output. */
#ifndef HOLDFAST_POOL_HANDLERS_COMMAND_INT_H
#define HOLDFAST_POOL_HANDLERS_COMMAND_INT_H

#include "base/text.h"
#include "pool/pool_int.h"

struct command_output {
    struct text text; /* everything up to the limit, after that only the end; the owner frees it */
    size_t total;     /* bytes added */
    bool keep;        /* large_output = keep */
};

void command_output_add(struct command_output *output, struct span bytes);
/* Sets the session's decision to succeed with that output. */
void command_set_success(struct session *s, const struct command_output *output);

#endif
