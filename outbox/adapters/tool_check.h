// outbox/adapters/tool_check.h: asks the MCP server of a tool what the product would ask it before
// the first call, and nothing else: nothing that is asked has an effect.
#ifndef HOLDFAST_OUTBOX_ADAPTERS_TOOL_CHECK_H
#define HOLDFAST_OUTBOX_ADAPTERS_TOOL_CHECK_H

#include <stdbool.h>

#include "config/config.h"
#include "net/http_client.h"

struct tool_check {
    bool good;            // opened; the tool and the declared argument are there
    char why[300];        // not good
    const char *revision; // of the protocol, "" if it was not opened
    bool lowered;         // the server's hints take the declared capability away
    bool needs_task;      // the tool runs as a task only, and the declaration does not ask for them
    const char *read_only; // hints: "true", "false" or "absent"
    const char *destructive;
    const char *idempotent;
};

// Opens a session, or a child process, and ends it; takes at most about the tool's timeout_ms, or
// as long as a child may take to start. Thread: any.
void tool_check_mcp(const struct config *config, const struct config_tool *tool,
                    struct tool_check *ret);

// Sends one request without a body, with the tool's credential, headers and route. Calls `done`
// once before it returns. Thread: any.
void tool_check_http(const struct config_tool *tool, const char *method, const char *url,
                     http_done_fn *done, void *opaque);

// Sends the status query for an operation that cannot exist, and judges the response as a pod would.
// Returns whether that judgement is safe, and appends it to ret_said. Thread: any.
bool tool_check_query(const struct config_tool *tool, struct text *ret_said);

#endif
