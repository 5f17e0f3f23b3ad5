// Words for the state and the age of a run. Thread: any.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_RUN_STATE_H
#define HOLDFAST_CLI_COMMANDS_RUNS_RUN_STATE_H

#include "schemas/codec/json.h"

// The same word as runState() of console/web/components.js. It is static, or borrowed from `run`.
const char *run_state(const struct json_value *run);
// The time between two RFC 3339 times, such as "4 min", or "?" if one is invalid. In the arena.
const char *age_text(struct span since, struct span now, struct arena *arena);

#endif
