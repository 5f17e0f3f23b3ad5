#include "outbox/spans_int.h"

#include "net/trace/trace.h"

void trace_call_begin(struct dispatch *d)
{
    if (trace_enabled())
        d->claim.traceparent = trace_child(d->claim.run_id, d->claim.traceparent,
                                           arena_alloc(d->arena, TRACEPARENT_SIZE));
}

void trace_call_end(const struct dispatch *d, enum outcome recorded)
{
    if (!trace_enabled() || d->is_copy)
        return;
    const struct ledger_claimed *c = &d->claim;
    const char *error = d->verdict == VERDICT_SUCCEEDED ? NULL : verdict_word(d->verdict);
    trace_record(&(struct trace_span){
        .operation = "call",
        .target = c->tool_name,
        .kind = TRACE_CLIENT,
        .run_id = c->run_id,
        .traceparent = c->traceparent,
        .tracestate = c->tracestate,
        .start_us = trace_time(d->claimed_us),
        .error = recorded == OUTCOME_RECORDED ? error : outcome_word(recorded),
        .attributes = {TRACE_TEXT("holdfast.tenant.id", c->tenant_id),
                       TRACE_TEXT("holdfast.task.id", c->task_id),
                       TRACE_TEXT("holdfast.tool", c->tool_name),
                       TRACE_TEXT("holdfast.operation.id", c->operation_id),
                       TRACE_INT("holdfast.attempt", c->attempt)},
    });
}

static void trace_result(const struct ledger_event *event, const char *topic)
{
    const struct trace_span run = {
        .operation = "run",
        .kind = TRACE_CONSUMER,
        .run_id = event->run_id.v,
        .traceparent = event->traceparent,
        .tracestate = event->tracestate,
        .error = span_eq_text(event->type, "run.failed") ? "failed" : NULL,
        .attributes = {TRACE_TEXT("holdfast.tenant.id", event->tenant_id),
                       TRACE_TEXT("holdfast.task.id", event->task_id),
                       TRACE_TEXT("holdfast.result", event->type)},
    };
    char traceparent[TRACEPARENT_SIZE];
    trace_record(&(struct trace_span){
        .operation = "publish",
        .target = event->type,
        .kind = TRACE_PRODUCER,
        .run_id = run.run_id,
        .traceparent = trace_child(run.run_id, event->traceparent, traceparent),
        .tracestate = event->tracestate,
        .start_us = event->at.us,
        .attributes = {TRACE_TEXT("holdfast.tenant.id", event->tenant_id),
                       TRACE_TEXT("holdfast.task.id", event->task_id),
                       TRACE_TEXT("messaging.system", SPAN_LIT("kafka")),
                       TRACE_TEXT("messaging.destination.name", span_of(topic))},
    });
    trace_record_run(&run);
}

void trace_results(const struct ledger_event *events, size_t n, const char *topic)
{
    for (size_t i = 0; i < n && trace_enabled(); i++) {
        struct span type = events[i].type;
        if (span_eq_text(type, "run.succeeded") || span_eq_text(type, "run.failed") ||
            span_eq_text(type, "run.cancelled"))
            trace_result(&events[i], topic);
    }
}
