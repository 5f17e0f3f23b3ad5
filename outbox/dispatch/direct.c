// Calls that the pool claims in the commit that registers them, and the capacity that they share
// with the claim thread.
#include "outbox/dispatch/claim_int.h"

int64_t claim_reserve(struct outbox *outbox, struct tool *const *tools, size_t n, int64_t wanted)
{
    LOCK_SCOPE(&outbox->room_lock);
    int64_t granted = wanted < claim_room(outbox) ? wanted : claim_room(outbox);
    for (size_t i = 0; i < n; i++) {
        int64_t room = claim_ack_blocks(outbox, tools[i]) ? 0 : tool_room(tools[i]);
        granted = room < granted ? room : granted;
    }
    for (size_t i = 0; i < n; i++)
        atomic_fetch_add(&tools[i]->first->reserved, granted);
    atomic_fetch_add(&outbox->reserved, granted);
    return granted;
}

void claim_unreserve(struct outbox *outbox, struct tool *const *tools, size_t n, int64_t granted)
{
    LOCK_SCOPE(&outbox->room_lock);
    for (size_t i = 0; i < n; i++)
        atomic_fetch_sub(&tools[i]->first->reserved, granted);
    atomic_fetch_sub(&outbox->reserved, granted);
}

struct span outbox_dispatcher(const struct outbox *outbox)
{
    return outbox->session;
}

int64_t outbox_reserve_call(struct outbox *outbox, const struct worker_build *build,
                            struct span tool_name)
{
    struct tool *tool = outbox->dispatching ? tools_of_build(outbox, build, tool_name) : NULL;
    bool trial;
    if (tool == NULL || !tool_is_served(tool) || atomic_load(&outbox->stop_claiming) ||
        claim_ack_blocks(outbox, tool) || (tool_is_left_to_others(tool, &trial) && !trial))
        return 0;
    // Calls that are waiting for capacity go first.
    if (tool->more[LEDGER_FIRST] || tool->more[LEDGER_AGAIN] || atomic_load(&outbox->backlog) ||
        claim_reserve(outbox, &tool, 1, 1) == 0)
        return -1;
    return config_tool_claim_ms(outbox->config, tool->config);
}

void outbox_unreserve_call(struct outbox *outbox, const struct worker_build *build,
                           struct span tool_name)
{
    struct tool *tool = tools_of_build(outbox, build, tool_name);
    claim_unreserve(outbox, &tool, 1, 1);
}

void outbox_send_call(struct outbox *outbox, const struct worker_build *build, struct span owner,
                      const struct ledger_claimed *claim, int64_t asked_us)
{
    claim_set_out(outbox, NULL, build, owner, claim, asked_us, true);
}

bool outbox_is_calling(struct outbox *outbox, struct uuid run_id)
{
    return calling_runs_has(&outbox->calling, run_id);
}
