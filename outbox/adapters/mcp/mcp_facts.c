// outbox/adapters/mcp/mcp_facts.c: what a server says of a tool, out of tools/list. Nobody's word
// but its own: it may take a promise away, never make one.
#include <string.h>

#include "outbox/adapters/mcp/mcp_message_int.h"

const char *mcp_tool_name(const struct config_tool *tool)
{
    return tool->mcp_tool[0] != '\0' ? tool->mcp_tool : tool->name;
}

static enum mcp_hint hint(const struct json_value *annotations, const char *name)
{
    const struct json_value *v = json_get(annotations, name);
    return !json_is(v, JSON_BOOL) ? MCP_HINT_ABSENT : json_bool(v) ? MCP_HINT_TRUE : MCP_HINT_FALSE;
}

static bool is_token(struct span s)
{
    static const char token[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~";
    for (size_t i = 0; i < s.n; i++) {
        if (s.p[i] == '\0' || strchr(token, s.p[i]) == NULL) {
            return false;
        }
    }
    return s.n > 0 && s.n <= 64;
}

// Only properties of properties: nothing is looked up by $ref, least of all over the network.
static void read_mirrored(const struct json_value *schema, struct span pointer, int depth,
                          struct arena *arena, struct mcp_facts *facts)
{
    const struct json_value *properties = json_get(schema, "properties");
    if (depth == 0 || !json_is(properties, JSON_OBJECT)) {
        return;
    }
    for (struct json_iter it = json_iter(properties); json_next(&it);) {
        struct span at = json_pointer_append(pointer, it.key, arena);
        struct span header = json_text(json_get(it.value, "x-mcp-header"));
        if (!span_is_null(header) && is_token(header) && facts->mirrored_n < MCP_MIRRORED_MAX) {
            facts->mirrored[facts->mirrored_n].header =
                arena_printf(arena, "Mcp-Param-%.*s", SPAN_ARG(header));
            facts->mirrored[facts->mirrored_n].pointer = arena_dup_text(arena, at);
            facts->mirrored_n++;
        }
        read_mirrored(it.value, at, depth - 1, arena, facts);
    }
}

// A schema that forbids nothing takes every argument.
static bool takes(const struct json_value *schema, const char *argument)
{
    const struct json_value *properties = json_get(schema, "properties");
    const struct json_value *others = json_get(schema, "additionalProperties");
    return argument[0] == '\0' || json_get(properties, argument) != NULL ||
           json_is(others, JSON_OBJECT) || (json_is(others, JSON_BOOL) && json_bool(others));
}

static void read_tool(const struct json_value *described, const struct config_tool *tool,
                      struct arena *arena, struct mcp_facts *ret)
{
    const struct json_value *schema = json_get(described, "inputSchema");
    const struct json_value *annotations = json_get(described, "annotations");
    struct span tasks =
        json_text(json_pointer(described, SPAN_LIT("/execution/taskSupport"), NULL));
    *ret = (struct mcp_facts){
        .found = true,
        .takes_argument = takes(schema, tool->operation_argument),
        .may_make_tasks = span_eq_text(tasks, "optional") || span_eq_text(tasks, "required"),
        .needs_task = span_eq_text(tasks, "required"),
        .read_only = hint(annotations, "readOnlyHint"),
        .destructive = hint(annotations, "destructiveHint"),
        .idempotent = hint(annotations, "idempotentHint"),
    };
    read_mirrored(schema, SPAN_LIT(""), MCP_MIRRORED_DEPTH, arena, ret);
}

bool mcp_facts_read(const struct json_value *result, const struct config_tool *tool,
                    struct arena *arena, struct mcp_facts *ret, struct span *ret_cursor)
{
    const struct json_value *tools = json_get(result, "tools");
    if (!json_is(tools, JSON_ARRAY)) {
        return false;
    }
    *ret_cursor = json_text(json_get(result, "nextCursor"));
    for (struct json_iter it = json_iter(tools); json_next(&it);) {
        if (span_eq_text(json_text(json_get(it.value, "name")), mcp_tool_name(tool))) {
            read_tool(it.value, tool, arena, ret);
            return true;
        }
    }
    return true;
}

bool mcp_facts_lower(const struct mcp_facts *facts, const struct config_tool *tool)
{
    return tool->capability == CAPABILITY_IDEMPOTENCY_KEY && facts->idempotent == MCP_HINT_FALSE &&
           facts->read_only != MCP_HINT_TRUE;
}
