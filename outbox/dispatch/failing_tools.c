// Leaves a tool to other pods while it fails on every worker of this one.
#include "base/clock.h"
#include "fence/calls/builds.h"
#include "outbox/dispatch/dispatch_int.h"
#include "worker/placement.h"

static bool fails_everywhere(const struct tool *tool, bool *ret_trial)
{
    return tool->config->kind == TOOL_WORKER &&
           workers_tool_suspect(tool->workers, tool->build, tool->config, ret_trial);
}

bool tool_is_left_to_others(const struct tool *tool, bool *ret_trial)
{
    return atomic_load(&tool->has_other_pod) && fails_everywhere(tool, ret_trial);
}

void failing_tools_report(struct outbox *outbox, struct fence *lane, struct arena *arena)
{
    if (clock_mono_us() < outbox->failing_report_us)
        return;
    outbox->failing_report_us = clock_deadline_us(CLOCK_SECOND / 2);
    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = json_new_object(b), *names = json_new_array(b);
    bool any = false, trial;
    for (const struct tool *tool = outbox->tools; tool != NULL; tool = tool->next)
        if (fails_everywhere(tool, &trial)) {
            json_push(b, names, json_new_text(b, span_of(tool->config->name)));
            any = true;
        }
    if (!any && !outbox->reported_failing)
        return;
    outbox->reported_failing = any;
    json_put_text(b, report, "pod", span_of(outbox->config->pod.name));
    json_put_node(b, report, "tools", names);
    const struct json_value *covered = NULL;
    if (builds_report_failing(lane, json_build(b, report), arena, &covered) != OUTCOME_OK)
        covered = NULL;
    for (struct tool *tool = outbox->tools; tool != NULL; tool = tool->next)
        atomic_store(&tool->has_other_pod, json_bool(json_get(covered, tool->config->name)));
}
