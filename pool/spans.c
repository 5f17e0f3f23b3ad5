#include "pool/spans_int.h"

#include "net/trace/trace.h"

struct span submission_traceparent(const struct task_record *r)
{
    if (!trace_enabled())
        return r->message.traceparent;
    return trace_root(r->run_id, r->message.traceparent, arena_alloc(r->arena, TRACEPARENT_SIZE));
}

void trace_submission(const struct task_record *r, enum outcome outcome)
{
    if (!trace_enabled() || outcome != OUTCOME_CREATED)
        return;
    const struct message *m = &r->message;
    char traceparent[TRACEPARENT_SIZE];
    trace_record(&(struct trace_span){
        .operation = "submit",
        .target = m->handler,
        .kind = TRACE_CONSUMER,
        .run_id = r->run_id,
        .traceparent = trace_child(r->run_id, m->traceparent, traceparent),
        .tracestate = m->tracestate,
        .start_us = trace_time(r->polled_us),
        .attributes = {TRACE_TEXT("holdfast.tenant.id", m->tenant_id),
                       TRACE_TEXT("holdfast.task.id", m->task_id),
                       TRACE_TEXT("holdfast.handler", m->handler),
                       TRACE_TEXT("messaging.system", SPAN_LIT("kafka")),
                       TRACE_TEXT("messaging.destination.name", r->origin.topic)},
    });
}

static const char *step_error(const struct session *s, const struct commit_request *commit)
{
    if (commit == NULL)
        return session_stopped(s) == SESSION_LOST ? "lease_lost" : NULL;
    if (outcome_class(commit->outcome) != CLASS_DONE)
        return outcome_word(commit->outcome);
    if (span_eq_text(commit->decision.finish, "failed"))
        return "failed";
    return commit->decision.retry_ms.is_null ? NULL : "attempt_failed";
}

void trace_step(struct session *s, const struct commit_request *commit)
{
    if (!trace_enabled() || s->step_started_us == 0 || s->traced)
        return;
    s->traced = true;
    trace_record(&(struct trace_span){
        .operation = "step",
        .target = s->handler,
        .kind = TRACE_INTERNAL,
        .run_id = s->run_id,
        .traceparent = s->traceparent,
        .tracestate = s->tracestate,
        .start_us = trace_time(s->step_started_us),
        .error = step_error(s, commit),
        .attributes = {TRACE_TEXT("holdfast.tenant.id", s->tenant),
                       TRACE_TEXT("holdfast.task.id", s->task),
                       TRACE_TEXT("holdfast.handler", s->handler),
                       TRACE_INT("holdfast.epoch", s->epoch),
                       TRACE_TEXT("holdfast.woke_reason",
                                  s->takeover ? SPAN_LIT("takeover") : s->woke_reason),
                       TRACE_TEXT("holdfast.decision",
                                  span_of(commit != NULL ? commit->decision.word : "none"))},
    });
}
