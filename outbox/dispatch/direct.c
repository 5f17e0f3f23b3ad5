// Calls that the pool claims in the commit that registers them, and the capacity that they share
// with the claim thread.
#include "outbox/dispatch/claim_int.h"

#include "base/metric.h"
#include "schemas/messages/intent.h"

int64_t claim_reserve(struct outbox *outbox, struct tool *const *tools, size_t n, int64_t wanted)
{
    LOCK_SCOPE(&outbox->room_lock);
    int64_t granted = wanted < claim_room(outbox) ? wanted : claim_room(outbox);
    for (size_t i = 0; i < n; i++) {
        int64_t room = tool_room(tools[i]);
        granted = room < granted ? room : granted;
    }
    for (size_t i = 0; i < n; i++)
        atomic_fetch_add(&tools[i]->reserved, granted);
    atomic_fetch_add(&outbox->reserved, granted);
    return granted;
}

void claim_unreserve(struct outbox *outbox, struct tool *const *tools, size_t n, int64_t granted)
{
    LOCK_SCOPE(&outbox->room_lock);
    for (size_t i = 0; i < n; i++)
        atomic_fetch_sub(&tools[i]->reserved, granted);
    atomic_fetch_sub(&outbox->reserved, granted);
}

struct span outbox_dispatcher(const struct outbox *outbox)
{
    return outbox->session;
}

int64_t outbox_reserve_call(struct outbox *outbox, struct span tool_name)
{
    struct tool *tool = outbox->dispatching ? tools_find(outbox, tool_name) : NULL;
    // Calls that are waiting for capacity go first.
    if (tool == NULL || atomic_load(&outbox->stop_claiming) || tool->more[LEDGER_FIRST] ||
        tool->more[LEDGER_AGAIN] || atomic_load(&outbox->backlog) ||
        claim_reserve(outbox, &tool, 1, 1) == 0)
        return 0;
    return config_tool_claim_ms(outbox->config, tool->config);
}

void outbox_unreserve_call(struct outbox *outbox, struct span tool_name)
{
    struct tool *tool = tools_find(outbox, tool_name);
    claim_unreserve(outbox, &tool, 1, 1);
}

// The audit after a failover needs the record. The header keeps dispatchers from asking for it.
static void publish_intent(struct outbox *outbox, const struct ledger_claimed *claim)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct intent intent = {
        .kind = INTENT_REGISTERED,
        .operation_id = claim->operation_id,
        .run_id = claim->run_id,
        .tool_name = claim->tool_name,
        .request_digest = claim->request_digest,
    };
    const struct broker_header header = {SPAN_LIT(INTENT_CLAIMED_HEADER), SPAN_LIT("true")};
    char key[UUID_TEXT_SIZE];
    const struct broker_message message = {
        .topic = outbox->intents_topic,
        .partition = BROKER_BY_KEY,
        .key = span_of(uuid_format(claim->run_id, key)),
        .value = intent_encode(&intent, arena),
        .headers = &header,
        .header_count = 1,
    };
    enum broker_result result = broker_produce(outbox->producer, &message, NULL, NULL, NULL);
    metric_add(METRIC_HINTS, LABELS(outbox->intents_topic, broker_result_word(result)), 1);
}

void outbox_send_call(struct outbox *outbox, struct span owner, const struct ledger_claimed *claim,
                      int64_t asked_us)
{
    publish_intent(outbox, claim);
    claim_set_out(outbox, owner, claim, asked_us);
}
