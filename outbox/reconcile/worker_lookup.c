/* Status queries that the lookup function of an SDK tool answers. */
#include "base/clock.h"
#include "outbox/adapters/worker_reply_int.h"
#include "outbox/reconcile/reconcile_int.h"
#include "schemas/messages/omitted.h"
#include "worker/worker.h"

struct lookup {
    struct worker_call call; /* first, so that a call converts to its lookup */
    struct question *q;      /* its arena holds this struct */
    int64_t started_us;
    bool crashed; /* it was the only call of a worker that ended */
};

static void finish(struct lookup *l, const char *fault, const char *detail, struct span output)
{
    struct question *q = l->q;
    struct outbox *outbox = q->outbox;
    if (fault != NULL)
        q->evidence =
            evidence_of_output(&(struct evidence_output){.fault = fault,
                                                         .detail = detail,
                                                         .output = output,
                                                         .took_us = clock_mono_us() - l->started_us,
                                                         .exit_code = -1},
                               q->arena);
    if (l->crashed) /* for record_query() */
        q->evidence = evidence_with(q->evidence, "crashed", SPAN_LIT("yes"), q->arena);
    worker_finish(&l->call);
    CHECK(queue_force_push(outbox->mcp_answered, q));
    reconcile_wake(outbox);
}

static void on_begin(struct worker_call *call)
{
    const struct question *q = ((struct lookup *)call)->q;
    const struct ledger_question *row = &q->row;
    char run_id[UUID_TEXT_SIZE];
    struct json_builder *b = json_builder_new(q->arena);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "tool", row->tool_name);
    json_put_raw(b, o, "request", row->request_body.text);
    if (!span_is_null(q->undone))
        json_put_raw(b, o, "undone", q->undone);
    json_put_text(b, o, "operation_id",
                  q->declared->key_length > 0 ? row->external_key : row->operation_id);
    json_put_text(b, o, "key", row->external_key);
    json_put_text(b, o, "tenant_id", row->tenant_id);
    json_put_text(b, o, "task_id", row->task_id);
    json_put_text(b, o, "run_id", span_of(uuid_format(row->run_id, run_id)));
    json_put_text(b, o, "request_digest", row->request_digest);
    json_put_text(b, o, "remote_id", row->remote_id);
    json_put_text(b, o, "traceparent", row->traceparent);
    json_put_integer(b, o, "epoch", row->epoch);
    json_put_integer(b, o, "attempt", row->attempt);
    json_put_integer(b, o, "timeout_ms", q->declared->timeout_ms);
    worker_send(call, "lookup", json_build(b, o));
}

static void on_message(struct worker_call *call, struct span verb, struct span body)
{
    struct lookup *l = (struct lookup *)call;
    struct question *q = l->q;
    const struct json_value *value;
    struct json_error error;
    if (omitted_is_result(body) &&
        (q->declared->state[0] != '\0' || q->declared->capability == CAPABILITY_DETERMINISTIC_ID)) {
        finish(l, "too_large", "the outcome depends on a result that exceeds 16 MiB", SPAN_NULL);
        return;
    }
    struct arena *own = query_begin(q);
    if (!json_parse(worker_reply_storable(body, q->arena), NULL, q->arena, &value, &error)) {
        query_end(q, own);
        finish(l, "invalid_result", error.reason, SPAN_NULL);
        return;
    }
    q->evidence =
        evidence_of_output(&(struct evidence_output){.fault = "none",
                                                     .detail = "",
                                                     .output = body,
                                                     .took_us = clock_mono_us() - l->started_us,
                                                     .exit_code = -1},
                           q->arena);
    if (span_eq_text(verb, "found")) {
        query_judge_found(q, value);
    } else if (span_eq_text(verb, "absent")) {
        q->finding = FOUND_ABSENT;
    } else if (span_eq_text(verb, "rejected")) {
        q->finding = FOUND_FAILED;
        q->result = json_write(value, q->arena);
    } else if (span_eq_text(verb, "accepted")) {
        int64_t ms = worker_reply_delay_ms(value);
        q->finding = FOUND_PENDING;
        q->retry_ms = (struct db_int){.v = ms, .is_null = ms == 0};
    }
    query_end(q, own);
    finish(l, NULL, NULL, SPAN_NULL);
}

static void on_tick(struct worker_call *call, int64_t now_us)
{
    struct lookup *l = (struct lookup *)call;
    if (now_us >= l->q->until_us || now_us >= l->started_us + l->q->declared->timeout_ms * CLOCK_MS)
        finish(l, "timeout", "the lookup function did not return in time", SPAN_NULL);
}

static void on_lost(struct worker_call *call, const struct worker_loss *loss)
{
    struct lookup *l = (struct lookup *)call;
    l->crashed = loss->delivered && !loss->alive && loss->calls == 1;
    finish(l, "worker_lost", loss->detail, SPAN_NULL);
}

static const struct worker_call_ops ops = {on_begin, on_message, on_tick, on_lost};

static void submit(void *argument)
{
    struct lookup *l = argument;
    worker_submit(l->q->outbox->workers, &l->call);
}

void worker_lookup(struct question *q)
{
    struct lookup *l = arena_alloc(q->arena, sizeof(*l));
    *l = (struct lookup){
        .call = {.ops = &ops, .worker = q->tool->config->worker, .build = q->tool->build},
        .q = q,
        .started_us = clock_mono_us()};
    uuid_random_bytes(&l->call.affinity, sizeof(l->call.affinity));
    q->finding = FOUND_NOTHING;
    q->retry_ms = (struct db_int){.is_null = true};
    workers_post(q->outbox->workers, submit, l);
}

void worker_lookups_abandon(struct outbox *outbox)
{
    if (outbox->workers != NULL)
        workers_abort(outbox->workers, &ops);
}
