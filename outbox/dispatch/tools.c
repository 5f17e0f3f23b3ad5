// The tools of the configuration and of each connected build. The list only grows, at its head, so
// any thread may walk it.
#include <stdlib.h>

#include "base/memory.h"
#include "outbox/adapters/oauth_int.h"
#include "outbox/dispatch/dispatch_int.h"

void tools_add(struct outbox *outbox, const struct config *config, const struct worker_build *build)
{
    for (size_t i = config->n_tools; i-- > 0;) {
        const struct config_tool *section = &config->tools[i];
        if (config_tool_undeclared(section) ||
            tools_of_build(outbox, build, span_of(section->name)) != NULL)
            continue;
        struct tool *tool = memory_new(1, sizeof(*tool));
        tool->config = section;
        tool->oauth = outbox->oauth;
        tool->workers = outbox->workers;
        tool->build = build;
        struct tool *same = tools_find(outbox, span_of(section->name));
        tool->first = same != NULL ? same->first : tool;
        tool->next = outbox->tools;
        outbox->tools = tool;
    }
}

void tools_open(struct outbox *outbox)
{
    outbox->oauth = oauth_open(outbox->config->tools, outbox->config->n_tools);
    tools_add(outbox, outbox->config, NULL);
}

void tools_close(struct outbox *outbox)
{
    oauth_close(outbox->oauth);
    for (struct tool *tool; (tool = outbox->tools) != NULL; free(tool))
        outbox->tools = tool->next;
}

bool tool_is_served(const struct tool *tool)
{
    return tool->build == NULL || tool->build->available;
}

struct tool *tools_find(struct outbox *outbox, struct span name)
{
    struct tool *newest = NULL;
    for (struct tool *tool = outbox->tools; tool != NULL; tool = tool->next) {
        if (!span_eq_text(name, tool->config->name))
            continue;
        if (tool_is_served(tool))
            return tool;
        newest = newest != NULL ? newest : tool;
    }
    return newest;
}

struct tool *tools_of_build(struct outbox *outbox, const struct worker_build *build,
                            struct span name)
{
    for (struct tool *tool = outbox->tools; tool != NULL; tool = tool->next)
        if ((tool->build == build || tool->build == NULL) && span_eq_text(name, tool->config->name))
            return tool;
    return NULL;
}

struct tool **tools_served(const struct outbox *outbox, struct arena *arena, size_t *ret_n)
{
    struct tool *first = outbox->tools;
    size_t n = 1;
    for (const struct tool *tool = first; tool != NULL; tool = tool->next)
        n++;
    struct tool **served = (struct tool **)arena_array(arena, n, sizeof(struct tool *));
    *ret_n = 0;
    for (struct tool *tool = first; tool != NULL; tool = tool->next)
        if (tool_is_served(tool))
            served[(*ret_n)++] = tool;
    return served;
}

struct db_texts tools_names(struct outbox *outbox, struct arena *arena)
{
    size_t n, kept = 0;
    struct tool **served = tools_served(outbox, arena, &n);
    struct span *names = arena_array(arena, n + 1, sizeof(*names));
    for (size_t i = 0; i < n; i++) {
        names[kept] = span_of(served[i]->config->name);
        kept += served[i]->build == NULL || tools_find(outbox, names[kept]) == served[i];
    }
    return (struct db_texts){.v = names, .n = kept};
}
