// holdfast tool check: what a tool's declaration lets the product promise, and whether it can be
// reached the way the product will reach it. Dry: nothing that is asked could have an effect.
#include "base/shell.h"
#include "cli/commands.h"
#include "cli/session.h"

#include <signal.h>
#include <string.h>

#include "base/child.h"
#include "base/clock.h"
#include "base/text.h"
#include "net/http_client.h"
#include "outbox/adapters/tool_check.h"

struct probe {
    const char *what;
    bool tried, good;
    struct text said;
};

static const char *promise(const struct config_tool *tool, bool lowered)
{
    enum config_capability capability = tool->capability;
    if (lowered)
        capability = tool->query ? CAPABILITY_QUERY : CAPABILITY_NONE;
    switch (capability) {
    case CAPABILITY_NONE:
        return "at most one execution per operation; an operator resolves an unknown outcome";
    case CAPABILITY_IDEMPOTENCY_KEY:
        return tool->query ? "one effect per operation: after a status query, the same key is repeated within "
                             "retention_ms"
                           : "one effect per operation: the same key is repeated within retention_ms; after "
                             "that, an operator resolves an unknown outcome";
    case CAPABILITY_DETERMINISTIC_ID:
        return "one resource per name: an existing one must match by tag, owner and specification";
    case CAPABILITY_SAFE_TO_REPEAT:
        return "a result or a failure without an operator: the call may run up to max_attempts times";
    case CAPABILITY_QUERY:
        return tool->absent_is_final_after_ms > 0
                   ? "one effect per operation: \"not found\" from a status query is final after "
                     "absent_is_final_after_ms"
                   : "status queries only: \"not found\" leaves the operation unknown, because "
                     "absent_is_final_after_ms is 0";
    }
    return "";
}

// ---- probes ----

static void on_answer(void *opaque, const struct http_answer *answer)
{
    struct probe *p = opaque;
    p->tried = true;
    p->good = answer->fault == HTTP_FAULT_NONE;
    if (p->good)
        text_addf(&p->said, "status %d", answer->status);
    else
        text_addf(&p->said, "%s: %s", http_fault_word(answer->fault), answer->detail);
}

// An operation that cannot exist: the remote must say so in the way that is declared.
static void probe_query(const struct config_tool *tool, struct probe *p)
{
    p->what = "status query for a nonexistent operation";
    p->tried = tool->query_url[0] != '\0';
    p->good = p->tried && tool_check_query(tool, &p->said);
}

// What the server says of the tool. Its hints may take a promise away; they never make one.
static bool probe_mcp(const struct config *cfg, const struct config_tool *tool, struct probe *p)
{
    struct tool_check check;
    (void)signal(SIGPIPE, SIG_IGN); // of a server's process that ended
    tool_check_mcp(cfg, tool, &check);
    p->what = "its MCP server (opens a session, lists tools)";
    p->tried = true;
    p->good = check.good && !check.lowered && !check.needs_task;
    if (!check.good)
        text_add_str(&p->said, check.why);
    else
        text_addf(&p->said, "revision %s; hints: readOnly %s, destructive %s, idempotent %s%s%s",
                  check.revision, check.read_only, check.destructive, check.idempotent,
                  check.lowered ? "; not idempotent, so no key is repeated" : "",
                  check.needs_task ? "; it runs as a task only: declare capability = query, or "
                                     "query = true"
                                   : "");
    return check.lowered;
}

static void probe_reach(const struct config_tool *tool, struct arena *arena, struct probe *p)
{
    if (tool->url[0] != '\0') {
        p->what = "its URL (OPTIONS request)";
        tool_check_http(tool, "OPTIONS", tool->url, on_answer, p);
        return;
    }
    if (tool->kind == TOOL_WORKER) {
        p->what = "its worker (starts, declares the tool)";
        p->tried = p->good = true;
        text_add_str(&p->said, tool->worker);
        return;
    }
    p->what = "its program";
    struct child child = CHILD_NONE;
    int status = -1;
    bool is_path = shell_command(tool->command, arena) != tool->command;
    size_t n = strcspn(tool->command, is_path ? "" : " ");
    const char *line = arena_printf(arena, "command -v -- \"$1\"");
    const char *const argv[] = {
        "/bin/sh", "-c", line, "check", arena_dup_text(arena, (struct span){tool->command, n}),
        NULL};
    p->tried = true;
    p->good =
        child_spawn(argv, &child) && child_reap(&child, 5 * CLOCK_SECOND, &status) && status == 0;
    child_end(&child, 0);
    text_addf(&p->said, "%.*s %s", (int)n, tool->command, p->good ? "found" : "not found");
}

// ---- the answer ----

static void print_probe(const struct probe *p)
{
    if (p->what != NULL)
        printf("  %-46s %s%s%s\n", p->what,
               !p->tried ? "not tried: its URL comes with a call's response"
               : p->good ? "ok: "
                         : "NOT AS DECLARED: ",
               p->tried && p->said.n > 0 ? p->said.p : "", "");
}

static void probe_json(struct json_builder *b, struct json_node *list, const struct probe *p)
{
    if (p->what == NULL)
        return;
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "what", span_of(p->what));
    json_put_bool(b, o, "tried", p->tried);
    json_put_bool(b, o, "good", p->good);
    json_put_text(b, o, "said", span_of(p->said.n > 0 ? p->said.p : ""));
    json_push(b, list, o);
}

int command_tool_check(struct invocation *inv)
{
    struct config *cfg CLEANUP(config_drop) = session_config(inv, 0);
    const char *name = invocation_argument(inv, 0);
    if (cfg == NULL)
        return EXIT_CANNOT_RUN;
    const struct config_tool *tool = config_tool(cfg, name);
    struct admin a CLEANUP(admin_close) = {.cfg = cfg, .arena = arena_new()};
    if (tool == NULL || tool->kind == TOOL_WORKER) {
        if (!session_add_workers(&a))
            return EXIT_CANNOT_RUN;
        tool = config_tool(a.cfg, name);
    }
    if (tool != NULL && config_tool_undeclared(tool)) {
        say_error("test it with the SDK's test runner",
                  "tool \"%s\" is a function of a worker that connects", name);
        return EXIT_CANNOT_RUN;
    }
    if (tool == NULL) {
        say_error("declare it: a section [tool.NAME]", "there is no tool \"%s\"", name);
        return EXIT_CANNOT_RUN;
    }
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct probe reach = {.said = TEXT_EMPTY}, query = {.said = TEXT_EMPTY};
    bool lowered = false;
    if (tool->kind == TOOL_MCP)
        lowered = probe_mcp(cfg, tool, &reach);
    else
        probe_reach(tool, arena, &reach);
    if (tool->query_url[0] != '\0' || tool->poll_header[0] != '\0')
        probe_query(tool, &query);
    bool good = reach.good && (query.what == NULL || !query.tried || query.good);
    struct text declared CLEANUP(text_free) = TEXT_EMPTY;
    config_tool_declare(tool, &declared);
    if (invocation_flag(inv, "json")) {
        struct json_builder *b = json_builder_new(arena);
        struct json_node *o = json_new_object(b);
        json_put_text(b, o, "tool", span_of(name));
        json_put_bool(b, o, "good", good);
        json_put_text(b, o, "promise", span_of(promise(tool, lowered)));
        json_put_raw(b, o, "declaration", text_span(&declared));
        struct json_node *list = json_new_array(b);
        probe_json(b, list, &reach);
        probe_json(b, list, &query);
        json_put_node(b, o, "probes", list);
        session_print_json(b, o);
    } else {
        printf("%s promises: %s\n", name, promise(tool, lowered));
        if (tool->escalate_after_ms > 0)
            printf("  an unknown outcome is escalated after %lld ms\n",
                   (long long)tool->escalate_after_ms);
        if (tool->max_in_flight_total > 0 || tool->rate_per_s > 0)
            printf("  over all pods: %lld in flight, %lld/s (0: no limit)\n",
                   (long long)tool->max_in_flight_total, (long long)tool->rate_per_s);
        print_probe(&reach);
        print_probe(&query);
        printf("  stored with each operation: %s\n", declared.p);
    }
    text_free(&reach.said);
    text_free(&query.said);
    return good ? EXIT_HOLDS : EXIT_HOLDS_NOT;
}
