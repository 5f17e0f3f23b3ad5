// outbox/adapters/tool_check.c: the client of MCP servers, for one look at one of them.
#include "outbox/adapters/tool_check.h"

#include <stdio.h>

#include "base/clock.h"
#include "outbox/adapters/mcp/mcp_int.h"

enum { CHILD_GRACE_MS = 2000 };

struct look {
    struct mcp_job job;
    struct tool_check *ret;
    bool over;
};

static const char *hint_word(enum mcp_hint hint)
{
    switch (hint) {
    case MCP_HINT_ABSENT:
        return "absent";
    case MCP_HINT_FALSE:
        return "false";
    case MCP_HINT_TRUE:
        return "true";
    }
    return "absent";
}

static void on_ready(struct mcp_job *job, struct mcp_server *server)
{
    struct look *look = job->opaque;
    const struct mcp_facts *facts = &server->facts;
    bool asks = job->tool->query || job->tool->capability == CAPABILITY_QUERY;
    *look->ret = (struct tool_check){
        .good = true,
        .revision = mcp_revision_word(server->revision),
        .lowered = mcp_facts_lower(facts, job->tool),
        .needs_task = facts->needs_task && !asks,
        .read_only = hint_word(facts->read_only),
        .destructive = hint_word(facts->destructive),
        .idempotent = hint_word(facts->idempotent),
    };
    look->over = true;
}

static void on_refused(struct mcp_job *job, const char *fault, const char *why, const char *said)
{
    struct look *look = job->opaque;
    (void)fault;
    (void)snprintf(look->ret->why, sizeof look->ret->why, said[0] == '\0' ? "%s" : "%s: \"%s\"",
                   why, said);
    look->over = true;
}

void tool_check_mcp(const struct config *config, const struct config_tool *tool,
                    struct tool_check *ret)
{
    struct mcp_engine engine;
    *ret = (struct tool_check){
        .revision = "", .read_only = "absent", .destructive = "absent", .idempotent = "absent"};
    struct look look = {.ret = ret};
    look.job = (struct mcp_job){.tool = tool,
                                .until_us = CLOCK_FOREVER,
                                .ready = on_ready,
                                .refused = on_refused,
                                .opaque = &look};
    if (!mcp_engine_open(config, 2, &engine)) {
        (void)snprintf(ret->why, sizeof ret->why, "too few descriptors");
        return;
    }
    mcp_server_take(mcp_engine_server(&engine, tool), &look.job);
    while (!look.over) { // opening has a time-out
        mcp_engine_turn(&engine, CLOCK_SECOND);
    }
    mcp_engine_close(&engine, CHILD_GRACE_MS * CLOCK_MS);
}
