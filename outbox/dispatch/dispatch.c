// outbox/dispatch/dispatch.c: life of one claimed operation between the three threads, and the
// tools' places.
#include "outbox/dispatch/dispatch_int.h"

#include <stdlib.h>

#include "base/cgroup.h"
#include "base/clock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/transit.h"
#include "base/uuid.h"
#include "outbox/spans_int.h"
#include "outbox/adapters/oauth_int.h"
#include "schemas/protect/tool_key.h"
#include "worker/worker.h"

// ---- tools ----

int64_t tool_room(const struct tool *tool)
{
    if (tool->config->kind == TOOL_WORKER &&
        (!tool_is_served(tool) || !workers_available(tool->workers, tool->config->worker))) {
        return 0;
    }
    if (atomic_load(&tool->request_bytes) >= cgroup_buffer_size(4 * (size_t)VALUE_MAX_BYTES)) {
        return 0;
    }
    // A claim counts as in flight before its reservation ends, so that is read first.
    int64_t room = tool->config->max_in_flight - (int64_t)atomic_load(&tool->first->reserved);
    room -= (int64_t)atomic_load(&tool->first->in_flight);
    bool trial;
    if (tool_is_left_to_others(tool, &trial)) {
        room = trial && room == tool->config->max_in_flight ? 1 : 0;
    }
    return room > 0 && !oauth_pending(tool->oauth, tool->config) ? room : 0;
}

// ---- one claim ----

const char *verdict_word(enum verdict verdict)
{
    static const char *const words[] = {
        [VERDICT_SUCCEEDED] = "succeeded",
        [VERDICT_FAILED_FINAL] = "failed_final",
        [VERDICT_NOT_SENT] = "not_sent",
        [VERDICT_UNKNOWN] = "unknown",
    };
    return words[verdict];
}

static struct dispatch *copy_of(struct outbox *outbox, struct tool *tool, struct span owner,
                                const struct ledger_claimed *row, int64_t claimed_us)
{
    struct arena *arena = arena_new();
    struct dispatch *d = arena_alloc(arena, sizeof *d);
    d->arena = arena;
    d->outbox = outbox;
    d->tool = tool;
    d->owner = arena_dup(arena, owner);
    d->claimed_us = claimed_us;
    d->claim = *row;
    struct ledger_claimed *c = &d->claim;
    struct span *const texts[] = {
        &c->operation_id, &c->tenant_id,      &c->task_id,           &c->step_id,
        &c->tool_name,    &c->request_digest, &c->external_key,      &c->capability,
        &c->traceparent,  &c->tracestate,     &c->request_body.text, &c->declaration.text,
        &c->sealed_why,
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        *texts[i] = arena_dup(arena, *texts[i]);
    }
    d->key_is_shared = !span_eq(c->external_key, c->operation_id);
    if (tool != NULL) {
        d->declared = tool_declared(tool->config, c->declaration.text, arena);
    }
    return d;
}

struct dispatch *dispatch_new(struct outbox *outbox, struct tool *tool, struct span owner,
                              const struct ledger_claimed *row, int64_t claimed_us)
{
    struct dispatch *d = copy_of(outbox, tool, owner, row, claimed_us);
    trace_call_begin(d);
    renewal_add(d);
    calling_runs_add(&outbox->calling, d->claim.run_id);
    atomic_fetch_add(&outbox->in_flight, 1);
    if (tool != NULL) {
        atomic_fetch_add(&tool->first->in_flight, 1);
        atomic_fetch_add(&tool->request_bytes, d->claim.request_body.text.n);
        metric_move(METRIC_REQUESTS_IN_FLIGHT, LABELS(tool->config->name), 1);
    }
    return d;
}

struct dispatch *dispatch_copy(const struct dispatch *d)
{
    struct ledger_claimed row = d->claim;
    row.request_body.text = SPAN_NULL;
    struct dispatch *copy = copy_of(d->outbox, d->tool, d->owner, &row, d->claimed_us);
    copy->is_copy = true;
    return copy;
}

void dispatch_free(struct dispatch *d)
{
    if (!d->is_copy && d->tool != NULL) {
        atomic_fetch_sub(&d->tool->first->in_flight, 1);
        atomic_fetch_sub(&d->tool->request_bytes, d->claim.request_body.text.n + d->undone.n);
        metric_move(METRIC_REQUESTS_IN_FLIGHT, LABELS(d->tool->config->name), -1);
    }
    if (!d->is_copy) {
        renewal_remove(d);
        calling_runs_remove(&d->outbox->calling, d->claim.run_id);
        atomic_fetch_sub(&d->outbox->in_flight, 1);
    }
    worker_acknowledge(&d->receipt);
    transit_set(&d->transit, 0);
    spool_free(&d->spool);
    arena_free(d->arena);
}

int64_t dispatch_until_us(const struct dispatch *d)
{
    return d->claimed_us + d->claim.ttl_ms * CLOCK_MS;
}

int64_t dispatch_send_before_us(const struct dispatch *d)
{
    int64_t ttl_us = d->claim.ttl_ms * CLOCK_MS;
    int64_t reserve_us = d->declared->timeout_ms * CLOCK_MS;
    if (reserve_us > ttl_us / 2) {
        reserve_us = ttl_us / 2;
    }
    int64_t extension_us = ttl_us - d->outbox->config->dispatch.claim_ttl_ms * CLOCK_MS;
    if (reserve_us < extension_us) { // the claim was extended for the response, not for sending
        reserve_us = extension_us;
    }
    return dispatch_until_us(d) - reserve_us;
}

void dispatch_not_sent(struct dispatch *d, const char *fault, const char *detail)
{
    d->verdict = VERDICT_NOT_SENT;
    d->evidence = evidence_of_fault(fault, detail, d->arena);
    d->retry_ms =
        dispatch_back_off_ms(&d->outbox->config->dispatch, d->claim.attempts_not_sent + 1);
    CHECK(queue_force_push(d->outbox->to_settle, d));
}

void dispatch_refuse(struct dispatch *d, const char *fault, const char *detail)
{
    d->verdict = VERDICT_FAILED_FINAL;
    d->evidence = evidence_of_fault(fault, detail, d->arena);
    d->result = evidence_with(SPAN_LIT("{}"), "refused", span_of(detail), d->arena);
    CHECK(queue_force_push(d->outbox->to_settle, d));
}

int64_t dispatch_back_off_ms(const struct config_dispatch *config, int32_t attempts)
{
    return clock_backoff_ms(attempts - 1, config->retry_ms, config->retry_max_ms);
}

void dispatch_enqueue(struct dispatch *d)
{
    struct outbox *outbox = d->outbox;
    CHECK(queue_force_push(outbox->to_dispatch, d));
    http_client_wake(outbox->http);
}
