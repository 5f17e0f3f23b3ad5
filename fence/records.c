/* records: decoded records as items of the verbs; the same for a pod and for a command. */
#include "fence/fence.h"

struct fence_record fence_record_of(const struct message *m)
{
    return (struct fence_record){
        .tenant = m->tenant_id,
        .task = m->task_id,
        .key = m->request_key,
        .own_key = m->own_key,
        .digest = m->digest,
        .legacy_digest = m->legacy_digest,
        .source = m->source,
        .by = m->by,
    };
}

static struct uuid_opt run_of(const struct message *m)
{
    return m->has_run ? UUID_OPT(m->run_id) : UUID_OPT_NULL;
}

struct fence_cancel_item fence_cancel_item_of(const struct message *m)
{
    return (struct fence_cancel_item){
        .of = fence_record_of(m),
        .run_id = run_of(m),
        .reason = m->reason,
        .record = {m->record},
        .keep_ms = m->keep_ms,
    };
}

struct fence_retry_item fence_retry_item_of(const struct message *m, struct uuid new_run_id)
{
    return (struct fence_retry_item){
        .of = fence_record_of(m),
        .run_id = run_of(m),
        .new_run_id = new_run_id,
        .fresh = m->fresh,
        .resume = m->resume,
        .reuse_signals = {m->reuse_signals},
        .leave_signals = {m->leave_signals},
        .kept = {SPAN_LIT("{}")},
        .allow_superseded = m->allow_superseded,
        .allow_after_hook = m->allow_after_hook,
        .allow_succeeded = m->allow_succeeded,
        .followed_by = {.is_null = true},
        .allow_unsettled = m->allow_unsettled,
        .reason = m->reason,
        .traceparent = m->traceparent,
        .tracestate = m->tracestate,
    };
}

struct fence_signal_item fence_signal_item_of(const struct message *m)
{
    return (struct fence_signal_item){
        .of = fence_record_of(m),
        .run_id = run_of(m),
        .signal_id = m->signal_id,
        .name = m->name,
        .payload = {m->payload},
        .signal_record = {m->kafka_record},
        .record = {m->record},
        .keep_ms = m->keep_ms,
    };
}
