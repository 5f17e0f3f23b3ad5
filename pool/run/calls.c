#include "pool/run/calls_int.h"

#include "base/clock.h"
#include "base/stop_point.h"

bool calls_reserve(struct pool *p, struct commit_request *r)
{
    const struct decision *d = &r->decision;
    bool may_claim = p->told.reserve != NULL && p->cfg->pool.live_ms > 0 &&
                     span_is_null(d->finish) && !atomic_load(&p->stopping);
    r->dispatcher = p->told.dispatcher;
    r->asked_us = clock_mono_us();
    bool full = false;
    for (size_t i = 0; i < d->intent_n; i++) {
        int64_t claim_ms =
            may_claim ? p->told.reserve(p->told.opaque, r->build, d->intents[i].tool) : 0;
        full |= claim_ms < 0;
        d->intents[i].claim_ms = claim_ms < 0 ? 0 : claim_ms;
    }
    return full;
}

static struct span claim_owner(const struct commit_request *r)
{
    char id[UUID_TEXT_SIZE];
    return span_of(
        arena_printf(r->arena, "%.*s/%s", SPAN_ARG(r->dispatcher), uuid_format(r->commit_id, id)));
}

enum outcome calls_release_ungranted(struct fence *lane, const struct commit_request *r)
{
    struct span *ids = arena_array(r->arena, r->decision.intent_n + 1, sizeof(*ids));
    struct db_texts ungranted = {.v = ids};
    size_t next = 0;
    for (size_t i = 0; i < r->decision.intent_n; i++) {
        const struct fence_intent *intent = &r->decision.intents[i];
        if (next < r->claimed.n && span_eq(r->claimed.v[next], intent->operation_id))
            next++;
        else if (intent->claim_ms > 0)
            ids[ungranted.n++] = intent->operation_id;
    }
    return ledger_release_claims(lane, claim_owner(r), ungranted, r->arena);
}

static void send_call(struct pool *p, const struct session *s, const struct commit_request *r,
                      const struct fence_intent *intent)
{
    const struct ledger_claimed claim = {
        .outcome = OUTCOME_CLAIMED,
        .operation_id = intent->operation_id,
        .run_id = s->run_id,
        .tenant_id = s->tenant,
        .task_id = s->task,
        .step_id = intent->step,
        .effect_version = intent->version,
        .tool_name = intent->tool,
        .request_digest = intent->digest,
        .request_body = intent->body,
        .external_key = intent->operation_id,
        .capability = intent->capability,
        .declaration = intent->declaration,
        .revision = 1,
        .attempt = 1,
        .epoch = s->epoch,
        .dispatch_until = DB_TIME(r->claimed_at.us + intent->claim_ms * CLOCK_MS),
        .ttl_ms = intent->claim_ms,
        .traceparent = s->run_traceparent,
        .tracestate = s->tracestate,
        .timeline = r->timeline,
        .is_undo = !span_is_null(intent->compensates),
        .ends_run = config_is_call_handler(s->config),
    };
    p->told.send(p->told.opaque, r->build, claim_owner(r), &claim, r->asked_us);
}

void calls_send(struct pool *p, const struct session *s, const struct commit_request *r)
{
    if (r->claimed.n > 0)
        STOP_POINT("dispatch.after_claim");
    size_t next = 0; /* the claimed operations are in the order of the intents */
    for (size_t i = 0; i < r->decision.intent_n; i++) {
        struct fence_intent *intent = &r->decision.intents[i];
        if (intent->claim_ms == 0)
            continue;
        bool claimed = next < r->claimed.n && span_eq(r->claimed.v[next], intent->operation_id);
        if (claimed)
            send_call(p, s, r, intent);
        next += claimed;
        intent->sent = claimed;
        p->told.unreserve(p->told.opaque, r->build, intent->tool);
    }
}
