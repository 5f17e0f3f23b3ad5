/* Tools of kind worker: functions of an SDK application. Once the process may have read a call,
 * only its own report makes the outcome anything other than unknown. */
#include <stdlib.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/transit.h"
#include "outbox/adapters/adapter.h"
#include "outbox/adapters/worker_reply_int.h"
#include "outbox/adapters/worker_ticket_int.h"
#include "schemas/messages/omitted.h"
#include "schemas/protect/mask.h"
#include "worker/placement.h"
#include "worker/suspects.h"
#include "worker/worker.h"

#define LATE_RESULT_US (630 * CLOCK_SECOND) /* after report_lingering() has named overdue calls */
#define CATCH_UP_US (3 * CLOCK_SECOND)
enum { DRAIN_POLL_US = 10000 };

struct invocation {
    struct worker_call call; /* first, so that a call converts to its invocation */
    struct dispatch *d;      /* after the timeout, a copy that waits for a late result */
    struct lingering *lingering;
    int64_t started_us, deadline_us;
    int64_t remaining_ms; /* for which it may execute after finish() */
    bool offered;         /* the worker has been sent its ticket, and must confirm that first */
    bool begun;
    char worker[WORKER_BUILD_SIZE]; /* the process that was given the function */
    struct place place;             /* likewise */
    bool blameless;                 /* its failure says nothing about that process */
};

static struct suspects suspects;

/* The run's ID, mixed with the operation's. */
static struct uuid suspect_id(const struct dispatch *d)
{
    struct uuid id = d->claim.run_id;
    uint64_t hash = 0;
    for (size_t i = 0; i < d->claim.operation_id.n; i++)
        hash = (hash ^ (unsigned char)d->claim.operation_id.p[i]) * 0x100000001B3;
    memcpy(id.b, &hash, sizeof hash);
    return id;
}

static void add_evidence(struct invocation *in, struct evidence_output seen)
{
    seen.took_us = clock_mono_us() - in->started_us;
    seen.exit_code = -1;
    in->d->evidence = evidence_of_output(&seen, in->d->arena);
}

/* Names the worker of an attempt without an answer, and lets later calls avoid it. A refusal is
 * an answer, and a requested delay or another build's call says nothing about the worker. */
static void note_place(const struct invocation *in)
{
    struct dispatch *d = in->d;
    bool answered = d->verdict == VERDICT_SUCCEEDED || d->verdict == VERDICT_FAILED_FINAL ||
                    d->taken || d->oversized;
    if (in->place.process == NULL || d->is_copy)
        return;
    struct placement *placement = workers_placement(d->outbox->workers);
    if (answered) {
        placement_note_success(placement, in->place, clock_mono_us());
        return;
    }
    const char *place =
        arena_printf(d->arena, "worker %s of pod %s", in->worker, d->outbox->config->pod.name);
    d->evidence = evidence_with(d->evidence, "failed_on", span_of(place), d->arena);
    if (in->place.handler != NULL && !in->blameless)
        placement_note_error(placement, in->place, d->claim.attempt == 1, clock_mono_us());
}

/* Hands in->d to the settle thread. */
static void settle(const struct invocation *in)
{
    struct dispatch *d = in->d;
    note_place(in);
    if (!d->is_copy) {
        atomic_fetch_sub(&d->outbox->worker_calls, 1);
        if (d->verdict != VERDICT_NOT_SENT) {
            metric_add(METRIC_OPERATIONS_SENT, LABELS(d->tool->config->name), 1);
            metric_observe(METRIC_TOOL_SECONDS, LABELS(d->tool->config->name),
                           (double)(clock_mono_us() - in->started_us) / (double)CLOCK_SECOND);
        }
    }
    if (!d->is_copy || d->verdict == VERDICT_SUCCEEDED || d->verdict == VERDICT_FAILED_FINAL ||
        d->oversized)
        CHECK(queue_force_push(d->outbox->to_settle, d));
    else
        dispatch_free(d);
}

static void finish(struct invocation *in)
{
    worker_finish(&in->call);
    lingering_end(in->lingering, in->remaining_ms);
    settle(in);
    free(in);
}

static void judge_fault(struct invocation *in, const char *fault, const char *detail, bool sent)
{
    add_evidence(
        in, (struct evidence_output){.fault = fault, .detail = detail, .may_have_been_sent = sent});
    if (sent)
        judge_unknown(in->d, 0);
    else
        judge_not_sent(in->d, 0);
}

/* The ledger resends by the capability under which the call was planned, but it is the function
 * that passes on the key. A build that declares less may not do so. */
static bool lacks_capability(const struct dispatch *d)
{
    enum config_capability own = d->tool->config->capability;
    return (own == CAPABILITY_NONE || own == CAPABILITY_QUERY) &&
           !span_eq_text(d->claim.capability, "none") &&
           !span_eq(d->claim.capability, config_capability_word(own));
}

/* Returns why another build must take the call, or NULL. */
static const char *unfit(const struct invocation *in)
{
    struct dispatch *d = in->d;
    if (lacks_capability(d))
        return arena_printf(
            d->arena,
            "the call was planned with capability %.*s, which this build does not declare",
            SPAN_ARG(d->claim.capability));
    if (d->declared->absent_is_final_after_ms > 0 && !worker_can_be_killed(&in->call))
        return "the call was planned with absent_is_final_after_ms, which needs a worker that the "
               "pod can kill";
    return NULL;
}

static void refuse_capability(struct invocation *in, const char *detail)
{
    struct dispatch *d = in->d;
    struct json_builder *b = json_builder_new(d->arena);
    struct json_node *failure = json_new_object(b);
    json_put_text(b, failure, "reason", SPAN_LIT("rejected"));
    json_put_text(b, failure, "detail", span_of(detail));
    judge_fault(in, "capability", detail, false);
    d->incompatible = json_build(b, failure);
    finish(in);
}

static void expire(struct invocation *in)
{
    judge_fault(in, "deadline", "the claim expired before the call could start", false);
    finish(in);
}

/* If the request were lost with the connection, nobody would know that the function was never
 * entered. A worker that already has the ticket reports that. Calls that can be resent do without
 * this round trip. */
static bool offer(struct invocation *in)
{
    struct dispatch *d = in->d;
    if (in->offered || !worker_is_connected(&in->call) ||
        (!span_eq_text(d->claim.capability, "none") && !span_eq_text(d->claim.capability, "query")))
        return false;
    struct json_builder *b = json_builder_new(d->arena);
    struct json_node *o = json_new_object(b);
    json_put_node(b, o, "ticket", ticket_write(d, b));
    worker_send(&in->call, "offer", json_build(b, o));
    in->offered = true;
    return true;
}

static void on_begin(struct worker_call *call)
{
    struct invocation *in = (struct invocation *)call;
    struct dispatch *d = in->d;
    const struct ledger_claimed *c = &d->claim;
    int64_t wall_us = clock_wall_us(); /* first: a pause must not extend the time to start */
    in->deadline_us =
        clock_deadline_us(d->declared->timeout_ms * CLOCK_MS); /* it may have queued */
    int64_t before_us = dispatch_send_before_us(d);
    int64_t left_us = (before_us < in->deadline_us ? before_us : in->deadline_us) - clock_mono_us();
    if (left_us <= 0) {
        expire(in);
        return;
    }
    const char *problem = unfit(in);
    if (problem != NULL) {
        refuse_capability(in, problem);
        return;
    }
    if (offer(in))
        return;
    char run_id[UUID_TEXT_SIZE];
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(scratch);
    struct json_node *o = json_new_object(b);
    json_put_text(b, o, "tool", c->tool_name);
    json_put_raw(b, o, "request", d->body);
    if (!span_is_null(d->undone))
        json_put_raw(b, o, "undone", d->undone);
    json_put_text(b, o, "operation_id", d->shown_id);
    json_put_text(b, o, "key", c->external_key);
    json_put_text(b, o, "tenant_id", c->tenant_id);
    json_put_text(b, o, "task_id", c->task_id);
    json_put_text(b, o, "run_id", span_of(uuid_format(c->run_id, run_id)));
    json_put_text(b, o, "request_digest", c->request_digest);
    json_put_integer(b, o, "epoch", c->epoch);
    json_put_integer(b, o, "attempt", c->attempt);
    json_put_text(b, o, "traceparent", c->traceparent);
    json_put_integer(b, o, "timeout_ms", d->declared->timeout_ms);
    json_put_integer(b, o, "retention_ms", d->declared->retention_ms);
    json_put_integer(b, o, "max_response_bytes", d->declared->max_response_bytes);
    json_put_integer(b, o, "max_attempts",
                     d->declared->max_attempts > 0 ? d->declared->max_attempts
                                                   : CONFIG_NO_ATTEMPT_LIMIT);
    json_put_bool(b, o, "can_defer", true);
    json_put_integer(b, o, "start_before_ms", worker_clock_ms(call, wall_us + left_us));
    if (worker_is_connected(call))
        json_put_node(b, o, "ticket", ticket_write(d, b));
    in->begun = true;
    in->place = worker_place(call, in->worker);
    call->due_us = in->deadline_us;
    worker_send(call, "invoke", json_build(b, o));
}

static void judge_report(struct invocation *in, struct span verb, struct span body,
                         const struct json_value *value)
{
    struct dispatch *d = in->d;
    bool incompatible = span_eq_text(verb, "incompatible");
    bool not_sent = incompatible || span_eq_text(verb, "not_sent");
    bool replayed = span_eq_text(verb, "rejected_again");
    in->blameless = incompatible || worker_reply_delay_ms(value) > 0;
    add_evidence(
        in, (struct evidence_output){
                .fault = "none", .detail = "", .may_have_been_sent = !not_sent, .output = body});
    if (span_eq_text(verb, "succeeded")) {
        d->verdict = VERDICT_SUCCEEDED;
        d->result = json_write(value, d->arena);
        d->result_is_body = true;
        d->remote_id = judge_remote_id(value, d->claim.declaration.text, &d->evidence, d->arena);
    } else if (replayed || span_eq_text(verb, "rejected")) {
        d->verdict = VERDICT_FAILED_FINAL;
        d->result = json_write(value, d->arena);
        d->for_key = replayed && d->declared->replays_errors;
    } else if (incompatible) {
        judge_not_sent(d, 0);
        d->incompatible = json_write(value, d->arena);
    } else if (not_sent) {
        judge_not_sent(d, worker_reply_delay_ms(value));
    } else if (span_eq_text(verb, "accepted")) {
        struct span id = json_text(json_get(value, "remote_id"));
        d->remote_id = arena_dup(d->arena, judge_bounded_id(id, &d->evidence, d->arena));
        judge_accepted(d, worker_reply_delay_ms(value));
    } else {
        struct span exception = json_text(json_get(value, "detail"));
        if (!mask_is_on(d->outbox->config, d->tool->config)) /* free text cannot be masked */
            d->evidence = evidence_with(d->evidence, "detail", exception, d->arena);
        judge_unknown(d, 0);
    }
}

static void on_message(struct worker_call *call, struct span verb, struct span body)
{
    struct invocation *in = (struct invocation *)call;
    const struct json_value *value;
    struct json_error error;
    if (!in->begun) { /* "ready" */
        on_begin(call);
        return;
    }
    suspects_clear(&suspects, suspect_id(in->d));
    in->d->receipt = worker_take_receipt(call);
    transit_set(&in->d->transit, body.n);
    struct arena *tree = arena_new(); /* several times the result's size, so it is freed first */
    if (body.n > (size_t)in->d->declared->max_response_bytes ||
        span_eq_text(body, OMITTED_RESULT)) {
        in->d->oversized = span_eq_text(verb, "succeeded");
        judge_fault(in, "too_large", "the result exceeds the tool's max_response_bytes", true);
    } else if (!json_parse(worker_reply_storable(body, in->d->arena), NULL, tree, &value, &error)) {
        judge_fault(in, "invalid_result", error.reason, true);
    } else {
        judge_report(in, verb, body, value);
    }
    arena_free(tree);
    finish(in);
}

/* Returns whether to keep waiting for a function that an undo depends on. */
static bool await_overdue(struct invocation *in)
{
    struct worker_call *call = &in->call;
    if (worker_is_connected(call) && worker_abandons(call))
        return false;
    if (call->stuck != STUCK_REPLACE) {
        log_event(
            LOG_WARN, "tool.stuck", LOG_SPAN("operation_id", in->d->claim.operation_id),
            LOG_SPAN("task_id", in->d->claim.task_id),
            LOG_TEXT("detail", "undos wait for its function, so the worker process must end"));
        call->stuck = STUCK_REPLACE;
        call->stuck_task = in->d->claim.task_id;
    }
    return true;
}

static void linger(struct invocation *in)
{
    if (in->lingering == NULL)
        in->lingering = lingering_add(in->d, worker_is_connected(&in->call));
}

/* Whether the claim could expire before the connected process has resumed it, if the pod died now.
 */
static bool may_outlive_claim(const struct dispatch *d, int64_t now_us)
{
    const struct config *cfg = d->outbox->config;
    return dispatch_until_us(d) - now_us < (cfg->lease.ttl_ms - cfg->lease.heartbeat_ms) * CLOCK_MS;
}

/* Records nothing. The worker brings the call to some pod, or else its claim expires. */
static void let_go(struct invocation *in)
{
    linger(in);
    int64_t lease_ms = in->d->outbox->config->lease.ttl_ms;
    lingering_end(in->lingering, lease_ms > LINGERING_TTL_MS ? lease_ms : LINGERING_TTL_MS);
    worker_finish(&in->call);
    struct outbox *outbox = in->d->outbox;
    int counted = in->d->is_copy ? 0 : 1;
    dispatch_free(in->d);
    atomic_fetch_sub(&outbox->worker_calls, counted);
    free(in);
}

static void on_tick(struct worker_call *call, int64_t now_us)
{
    struct invocation *in = (struct invocation *)call;
    if (worker_detached(call) && in->begun) {
        /* If it is sent here again, the worker did not bring it back. */
        (void)!suspects_note_crash(&suspects, suspect_id(in->d), worker_count_suspects(call));
        let_go(in);
        return;
    }
    if (worker_detached(call)) {
        judge_fault(in, "worker_lost", "the worker disconnected before the call was sent", false);
        finish(in);
        return;
    }
    if (!in->begun) {
        if (now_us >= dispatch_send_before_us(in->d))
            expire(in);
        return;
    }
    if (worker_is_connected(call) && may_outlive_claim(in->d, now_us))
        linger(in);
    /* The ledger will trust "not found" and send the call again, so this attempt must be over. */
    bool must_end = in->d->declared->absent_is_final_after_ms > 0;
    if (!must_end && lingering_overdue(in->lingering) && await_overdue(in))
        return;
    /* A silent process may not have read the call. Its not_sent counts after the claim has expired,
     * but not after a recorded timeout. */
    if (!must_end && worker_silent(call) && in->deadline_us < now_us + CATCH_UP_US)
        in->deadline_us = now_us + CATCH_UP_US;
    if (now_us < in->deadline_us)
        return;
    if (must_end && in->d->is_copy) {
        worker_kill(call, "was killed, because a tool function with absent_is_final_after_ms ran "
                          "far past its timeout");
        return;
    }
    judge_fault(in, "timeout", "the function did not return within the tool's timeout", true);
    if (in->d->is_copy) {
        in->remaining_ms = LINGERING_TTL_MS;
        finish(in);
        return;
    }
    in->deadline_us = must_end ? dispatch_until_us(in->d) + in->d->declared->timeout_ms * CLOCK_MS
                               : now_us + LATE_RESULT_US;
    linger(in);
    struct dispatch *copy = dispatch_copy(in->d);
    settle(in);
    in->d = copy;
    call->stuck_task = copy->claim.task_id;
}

static void on_lost(struct worker_call *call, const struct worker_loss *loss)
{
    struct invocation *in = (struct invocation *)call;
    bool alone = loss->delivered && !loss->stopping && loss->calls > 0 &&
                 suspects_note_crash(&suspects, suspect_id(in->d), loss->calls);
    in->blameless = true; /* the process is gone */
    judge_fault(in, "worker_lost", loss->detail, loss->delivered && in->begun);
    if (alone) /* for note_call_ending() */
        in->d->evidence = evidence_with(in->d->evidence, "crashed", SPAN_LIT("yes"), in->d->arena);
    if (loss->delivered && in->begun && loss->alive) {
        in->remaining_ms = LINGERING_TTL_MS;
        /* A connected process outlives its pod, so its function goes on for a while. */
        int64_t left_ms = (in->deadline_us - clock_mono_us()) / CLOCK_MS;
        int64_t least_ms = worker_abandons(call) ? 0 : in->d->outbox->config->lease.ttl_ms;
        if (worker_is_connected(call) && atomic_load(&in->d->outbox->draining))
            in->remaining_ms += left_ms > least_ms ? left_ms : least_ms;
        linger(in);
    }
    finish(in);
}

static const struct worker_call_ops ops = {on_begin, on_message, on_tick, on_lost};

static void submit(void *argument)
{
    struct invocation *in = argument;
    in->started_us = clock_mono_us();
    in->call.isolation = suspects_group_size(&suspects, suspect_id(in->d));
    worker_submit(in->d->outbox->workers, &in->call);
}

static void send_call(struct dispatch *d)
{
    if (!adapter_make_body(d, d->declared))
        return;
    struct invocation *in = memory_new(1, sizeof(*in));
    in->call = (struct worker_call){.ops = &ops,
                                    .worker = d->tool->config->worker,
                                    .build = d->tool->build,
                                    .handler = d->tool->config->name};
    in->call.run_id = suspect_id(d);
    in->d = d;
    uuid_random_bytes(&in->call.affinity, sizeof(in->call.affinity));
    atomic_fetch_add(&d->outbox->worker_calls, 1);
    workers_post(d->outbox->workers, submit, in);
}

static bool resume(void *outbox, const struct worker_resumption *r)
{
    int64_t left_us;
    struct dispatch *d = ticket_read(outbox, r, &left_us);
    if (d == NULL)
        return false;
    struct invocation *in = memory_new(1, sizeof(*in));
    in->call.ops = &ops;
    in->d = d;
    in->begun = true;
    in->started_us = clock_mono_us() + left_us - d->declared->timeout_ms * CLOCK_MS;
    in->deadline_us =
        clock_deadline_us(left_us + CATCH_UP_US); /* its reply may be about to arrive */
    atomic_fetch_add(&d->outbox->worker_calls, 1);
    worker_attach(&in->call, r->receipt);
    in->place = worker_place(&in->call, in->worker);
    linger(in); /* so that its end also ends the previous pod's report */
    return true;
}

void worker_tools_open(struct outbox *outbox)
{
    if (outbox->workers != NULL)
        workers_on_resume(outbox->workers, RESUME_CALL, resume, outbox);
}

void worker_tools_drain(struct outbox *outbox, int64_t until_us)
{
    if (outbox->workers == NULL)
        return;
    workers_on_resume(outbox->workers, RESUME_CALL, NULL, NULL);
    while (atomic_load(&outbox->worker_calls) > 0 && clock_mono_us() < until_us)
        usleep(DRAIN_POLL_US);
    workers_abort(outbox->workers, &ops);
}

const struct adapter worker_adapter = {.kind = "worker", .send = send_call};
