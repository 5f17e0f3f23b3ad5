// The tool calls and children of a run, as holdfast show prints them.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_CALL_TEXT_H
#define HOLDFAST_CLI_COMMANDS_RUNS_CALL_TEXT_H

#include "base/text.h"
#include "schemas/codec/json.h"

// Appends the operations of a run of admin_describe() to `t`.
void calls_text(const struct json_value *run, struct arena *arena, struct text *t);
// The call's undo_status in words. The result is static, or borrowed from `call`.
const char *undo_status_text(const struct json_value *call);

#endif
