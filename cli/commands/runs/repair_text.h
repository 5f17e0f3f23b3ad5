// Steps, rollbacks and retry previews as text for a terminal. Threads: any.
#ifndef HOLDFAST_CLI_COMMANDS_REPAIR_TEXT_H
#define HOLDFAST_CLI_COMMANDS_REPAIR_TEXT_H

#include "admin/admin.h"
#include "base/text.h"

// The first two append lines to `t`. Pass the result through print_safely().

// One line for each attempt. Without `whole`, long values are shortened.
void steps_text(const struct json_value *steps, bool whole, struct arena *arena, struct text *t);
// The steps and the rollback of a run in holdfast show.
void repairs_text(const struct json_value *run, struct arena *arena, struct text *t);

// For session_finish(): these print to standard output.
void print_rollback(const struct admin_reply *r);
void print_rollback_preview(const struct admin_reply *r);
void print_retry_preview(const struct admin_reply *r);
// One line for each of the "undos" of a cancellation or its preview.
void print_undos(const struct json_value *cancellation, const char *verb);

#endif
