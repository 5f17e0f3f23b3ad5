/* The standard error of exec and MCP tools. */
#ifndef HOLDFAST_OUTBOX_ADAPTERS_TOOL_STDERR_INT_H
#define HOLDFAST_OUTBOX_ADAPTERS_TOOL_STDERR_INT_H

#include "base/supervisor.h"

/* As supervised_start(). The child gets the pod's standard error or, if program output is
 * encrypted, a shared pipe whose lines are logged as tool.stderr. Thread: any. */
MUST_CHECK bool tool_spawn(const char *const argv[], const char *const environment[],
                           struct supervised *process);

#endif
