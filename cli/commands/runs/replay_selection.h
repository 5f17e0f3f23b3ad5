// The part of a shared configuration that holdfast replay checks: --handler and --service.
#ifndef HOLDFAST_CLI_COMMANDS_RUNS_REPLAY_SELECTION_H
#define HOLDFAST_CLI_COMMANDS_RUNS_REPLAY_SELECTION_H

#include "config/config.h"
#include "worker/worker.h"

struct replay_selection {
    const char *handler, *service; // NULL: any
    const char *app;               // the worker that APP stands for, or NULL
};

// Marks the workers that the selection does not need as skipped. Returns how many remain.
size_t selection_skip_workers(const struct replay_selection *s, struct config *cfg,
                              struct arena *arena);

// Returns why the selection names nothing in the started configuration, or NULL. `workers` may be
// NULL.
const char *selection_problem(const struct replay_selection *s, const struct config *cfg,
                              struct workers *workers, struct arena *arena);

// Whether the runs of this handler are to be checked.
bool selection_includes(const struct replay_selection *s, const struct config *cfg,
                        const char *handler);

#endif
