// Tells the sender of a submission that it created no run. Everything goes to standard error.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_SUBMIT_NOTES_H
#define HOLDFAST_CLI_COMMANDS_RUNS_SUBMIT_NOTES_H

#include "admin/admin.h"

// `request` is the stored outcome of a submission.
void note_if_duplicate(const struct json_value *request);
// Whether to wait for outcomes: in the folder of `holdfast up`, or at a terminal. Other scripts
// must not become slower, or depend on PostgreSQL.
bool notes_are_wanted(const struct config *cfg);
// Waits a few seconds for the outcomes of an ended submission. Prints nothing for a new run.
// False: a submission was rejected.
MUST_CHECK bool note_outcomes(struct admin *a, const struct submission *s);

#endif
