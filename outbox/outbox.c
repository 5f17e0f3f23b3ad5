// outbox/outbox.c: puts the threads of dispatcher and relay together, and takes them apart in the
// right order.
#include "outbox/outbox_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/uuid.h"
#include "fence/calls/presence.h"
#include "outbox/adapters/adapter.h"
#include "outbox/adapters/exec_int.h"
#include "outbox/adapters/mcp/mcp_int.h"
#include "outbox/dispatch/dispatch_int.h"
#include "outbox/letter_int.h"
#include "outbox/reconcile/completion_int.h"
#include "outbox/reconcile/reconcile_int.h"
#include "outbox/reconcile/undo_int.h"

enum { STOP_FLUSH_MS = 2000 };

// ---- start ----

static void name_things(struct outbox *outbox)
{
    const char *prefix = outbox->config->topics.prefix;
    char token[UUID_TEXT_SIZE];
    (void)snprintf(outbox->session_text, sizeof outbox->session_text, "%.80s/%s",
                   outbox->config->pod.name, uuid_format(presence_token(), token));
    outbox->session = span_of(outbox->session_text);
    (void)snprintf(outbox->intents_topic, OUTBOX_TOPIC_SIZE, "%sintents", prefix);
    (void)snprintf(outbox->wakeups_topic, OUTBOX_TOPIC_SIZE, "%swakeups", prefix);
    (void)snprintf(outbox->dead_letters_topic, OUTBOX_TOPIC_SIZE, "%sdead-letters", prefix);
}

static bool has_kind(const struct config *config, enum config_tool_kind kind)
{
    for (size_t i = 0; i < config->n_tools; i++) {
        if (config->tools[i].kind == kind) {
            return true;
        }
    }
    return false;
}

// What an alert looks at rises from zero: a counter that appears with its first case has not
// increased.
static void begin_alarms(const struct config *config)
{
    for (size_t i = 0; i < config->n_tools; i++) {
        const char *tool = config->tools[i].name;
        metric_add(METRIC_TOOL_HOLDS, LABELS(tool, "unauthorized"), 0);
        metric_add(METRIC_KEY_CONFLICTS, LABELS(tool), 0);
        metric_add(METRIC_QUERIES, LABELS(tool, finding_word(FOUND_FOREIGN)), 0);
    }
    metric_add(METRIC_UNDO, LABELS("compensate", "refused"), 0);
    metric_add(METRIC_UNDO, LABELS("remote_cancel", "refused"), 0);
}

// The dispatch thread serves the acknowledgements of claims, because it sends those calls next.
static void wake_dispatcher(void *http)
{
    http_client_wake(http);
}

static bool start_dispatcher(struct outbox *outbox)
{
    const struct config_dispatch *config = &outbox->config->dispatch;
    size_t capacity = (size_t)config->max_in_flight;
    outbox->to_dispatch = queue_new(capacity);
    outbox->to_settle = queue_new(capacity);
    tools_open(outbox);
    if (http_client_open(capacity, &outbox->http) != OUTCOME_OK ||
        http_client_open(capacity, &outbox->query_http) != OUTCOME_OK) {
        return false;
    }
    if (has_kind(outbox->config, TOOL_EXEC)) {
        outbox->programs = programs_open();
    }
    outbox->mcp_answered = queue_new(capacity);
    outbox->settled_undos = queue_new(capacity);
    if (has_kind(outbox->config, TOOL_MCP) && (outbox->mcp = mcp_open(outbox)) == NULL) {
        return false;
    }
    begin_alarms(outbox->config);
    outbox->dispatching = true;
    worker_tools_open(outbox);
    broker_producer_watch(outbox->producer, wake_dispatcher, outbox->http);
    outbox_thread(&outbox->settle_thread, "settle", settle_thread, outbox);
    outbox_thread(&outbox->dispatch_thread, "dispatch", dispatch_thread, outbox);
    outbox_thread(&outbox->claim_thread, "claim", claim_thread, outbox);
    outbox_thread(&outbox->reconcile_thread, "reconcile", reconcile_thread, outbox);
    return true;
}

static void outbox_free(struct outbox *outbox)
{
    http_client_close(outbox->http);
    http_client_close(outbox->query_http);
    if (outbox->to_dispatch != NULL) {
        queue_free(outbox->to_dispatch);
        queue_free(outbox->to_settle);
    }
    if (outbox->mcp_answered != NULL) {
        queue_free(outbox->mcp_answered);
        for (void *id; (id = queue_pop(outbox->settled_undos, 0)) != NULL;) {
            free(id);
        }
        queue_free(outbox->settled_undos);
    }
    tools_close(outbox);
    broker_producer_close(outbox->producer);
    dead_sender_close(&outbox->letters);
    lock_destroy(&outbox->wake_lock);
    lock_destroy(&outbox->room_lock);
    lock_destroy(&outbox->acks_lock);
    calling_runs_destroy(&outbox->calling);
    free(outbox);
}

static enum outcome refuse(struct outbox *outbox, const char **ret_reason, const char *reason)
{
    if (ret_reason != NULL) {
        *ret_reason = reason;
    }
    outbox_stop(outbox, 0);
    return OUTCOME_INVALID;
}

enum outcome outbox_start(const struct config *config, struct broker *broker, bool embedded_broker,
                          struct workers *workers, struct outbox **ret, const char **ret_reason)
{
    static _Thread_local struct broker_error error;
    struct outbox *outbox = memory_new(1, sizeof *outbox);
    outbox->config = config;
    outbox->broker = broker;
    outbox->workers = workers;
    lock_init(&outbox->wake_lock);
    lock_init(&outbox->room_lock);
    lock_init(&outbox->acks_lock);
    calling_runs_init(&outbox->calling);
    name_things(outbox);
    if (embedded_broker && config->relay.enabled && config->relay.mode == RELAY_EXACTLY_ONCE) {
        return refuse(outbox, ret_reason,
                      "relay.mode = exactly_once needs a real Kafka: the embedded broker accepts "
                      "transactions but does not isolate them. Use relay.mode = at_least_once");
    }
    const char *untold = NULL;
    if (!undo_can_be_told(config, &untold)) {
        return refuse(outbox, ret_reason, untold);
    }
    if (broker_producer_open(broker, &outbox->producer, &error) != BROKER_OK) {
        return refuse(outbox, ret_reason, error.text);
    }
    letters_open(outbox);
    if (config->relay.enabled && relay_start(outbox, &outbox->relay, ret_reason) != OUTCOME_OK) {
        outbox_stop(outbox, 0);
        return OUTCOME_INVALID;
    }
    // Without a tool there is nothing that this pod could send.
    if (config->dispatch.enabled && (config->n_tools > 0 || config_listens(config)) &&
        !start_dispatcher(outbox)) {
        return refuse(outbox, ret_reason,
                      "the HTTP client could not be started: too few descriptors");
    }
    outbox->inbound = inbound_open(outbox);
    if (config->dispatch.completions) {
        outbox->completing = true;
        outbox_thread(&outbox->completions_thread, "completions", completions_thread, outbox);
    }
    *ret = outbox;
    return OUTCOME_OK;
}

// ---- while it runs ----

const char *outbox_add_build(struct outbox *outbox, const struct worker_build *build)
{
    const char *reason = NULL;
    if (!undo_can_be_told(&build->cfg, &reason)) {
        return reason;
    }
    if (outbox->dispatching) {
        begin_alarms(&build->cfg);
        tools_add(outbox, &build->cfg, build);
    }
    return NULL;
}

void outbox_notify_starts(struct outbox *outbox)
{
    relay_notify_starts(outbox->relay);
}

void outbox_notify_events(struct outbox *outbox)
{
    relay_notify(outbox->relay);
}

void outbox_health(struct outbox *outbox, struct outbox_health *ret)
{
    *ret = (struct outbox_health){
        .dispatch_enabled = outbox->dispatching,
        .relay_enabled = outbox->relay != NULL,
        .ledger_connected =
            atomic_load(&outbox->ledger_connected) && atomic_load(&outbox->can_record),
        .gate_closed = atomic_load(&outbox->gate_closed),
        .letters_wait = broker_partitions_waiting(outbox->broker) > 0,
        .in_flight = (int64_t)atomic_load(&outbox->in_flight),
    };
    relay_health(outbox->relay, ret);
}

// ---- stop: claim first, so that nothing new comes; then dispatch; settle when it has written the
// last answer ----

static void stop_dispatcher(struct outbox *outbox, int64_t grace_ms)
{
    atomic_store(&outbox->grace_until_us, clock_deadline_us(grace_ms * CLOCK_MS));
    atomic_store(&outbox->stop_claiming, true);
    reconcile_wake(outbox);
    thread_join(outbox->claim_thread);
    thread_join(outbox->reconcile_thread);
    (void)!broker_flush(outbox->producer, STOP_FLUSH_MS);
    atomic_store(&outbox->stop_dispatching, true);
    http_client_wake(outbox->http);
    thread_join(outbox->dispatch_thread);
    thread_join(outbox->settle_thread);
    broker_producer_watch(outbox->producer, NULL, NULL);
}

void outbox_drain(struct outbox *outbox, int64_t until_us)
{
    atomic_store(&outbox->grace_until_us, until_us);
    atomic_store(&outbox->draining, true);
}

bool outbox_awaits_calls(const struct outbox *outbox)
{
    return atomic_load(&outbox->in_flight) > 0 &&
           clock_mono_us() < atomic_load(&outbox->grace_until_us);
}

void outbox_stop(struct outbox *outbox, int64_t grace_ms)
{
    if (outbox == NULL) {
        return;
    }
    atomic_store(&outbox->stop_claiming, true);
    if (outbox->dispatching) {
        stop_dispatcher(outbox, grace_ms);
    }
    if (outbox->completing) {
        thread_join(outbox->completions_thread);
    }
    inbound_close(outbox->inbound);
    relay_stop(outbox->relay);
    outbox_free(outbox);
}

enum outcome outbox_check(struct fence *lane)
{
    enum outcome outcome = fence_check(lane, ledger_calls, ledger_call_n);
    if (outcome == OUTCOME_OK) {
        outcome = fence_check(lane, ledger_fact_calls, ledger_fact_call_n);
    }
    return outcome == OUTCOME_OK ? fence_check(lane, ledger_undo_calls, ledger_undo_call_n)
                                 : outcome;
}
