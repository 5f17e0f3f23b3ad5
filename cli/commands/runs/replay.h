// The check of holdfast replay, for commands that act on its result. Thread: main. Errors are
// printed here.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_REPLAY_H
#define HOLDFAST_CLI_COMMANDS_RUNS_REPLAY_H

#include "cli/session.h"

struct replay;

// Loads the configuration into a->cfg, and starts the application at `path`, or with NULL the
// configured code. All of it ends with a->arena. NULL after an error.
struct replay *replay_open(const struct invocation *inv, struct admin *a, const char *path);

// The build ID of that code for a handler. NULL if it lacks the handler, or cannot replay its runs.
const char *replay_build_of(struct replay *r, const char *handler);

// Replays up to HISTORY_BATCH contexts. Sets each of `ret_problems` to NULL, or to why the code
// cannot continue that run, in `arena`. False after an error.
MUST_CHECK bool replay_check(struct replay *r, const struct json_value *const *contexts, size_t n,
                             const char **ret_problems, struct arena *arena);

#endif
