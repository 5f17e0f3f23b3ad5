// Retry rules common to all adapters: attempt limits, oversized responses, and holding a tool or
// key after a 401 or 429. They read the attempt's evidence, so an adapter needs no code for them.
#include "outbox/dispatch/dispatch_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/transit.h"
#include "config/tenants.h"
#include "schemas/messages/omitted.h"

enum { MAX_HOLD_MS = 300000 }; // tool_hold() accepts no more
enum { HOLDS_PER_CALL = 3 };

struct attempt {
    const struct json_value *evidence;
    struct span fault;
    int64_t status; // 0: none
};

// Including the current one.
static int32_t attempts_sent(const struct dispatch *d)
{
    return d->claim.attempt - d->claim.attempts_not_sent;
}

static bool is_repeatable(const struct dispatch *d)
{
    return span_eq_text(d->claim.capability, "safe_to_repeat");
}

static bool has_no_limit(const struct dispatch *d)
{
    return d->declared->max_attempts == 0;
}

static void give_up(struct dispatch *d, const char *error, int32_t attempts, int64_t status)
{
    struct json_builder *b = json_builder_new(d->arena);
    struct json_node *result = json_new_object(b);
    json_put_text(b, result, "error", span_of(error));
    json_put_integer(b, result, "attempts", attempts);
    if (status != 0)
        json_put_integer(b, result, "status", status);
    const struct json_value *evidence;
    struct json_error invalid;
    if (d->declared->kind == TOOL_WORKER && // the function's last exception
        json_parse(d->evidence, NULL, d->arena, &evidence, &invalid) &&
        json_get(evidence, "detail") != NULL)
        json_put_copy(b, result, "detail", json_get(evidence, "detail"));
    if (d->verdict == VERDICT_UNKNOWN) // failure_outcome() in SQL tells it from a refusal by this
        d->evidence = evidence_with(d->evidence, "gave_up", span_of(error), d->arena);
    d->verdict = VERDICT_FAILED_FINAL;
    d->result = json_build(b, result);
}

// A mistyped key_by would silently make all calls share one limit.
static void warn_of_missing_key(const struct dispatch *d)
{
    static const char field[] = "\"rate_key\"";
    struct span declared = d->claim.declaration.text;
    if (d->tool->config->key_by[0] == '\0' ||
        memmem(declared.p, declared.n, field, sizeof field - 1) != NULL || d->tool->key_warned)
        return;
    d->tool->key_warned = true;
    log_event(LOG_WARN, "dispatch.key_missing", LOG_SPAN("operation_id", d->claim.operation_id),
              LOG_TEXT("key_by", d->tool->config->key_by),
              LOG_TEXT("detail", "calls without a key share one limit; compare key_by with the "
                                 "request in holdfast op show"));
}

static bool is_undo(const struct dispatch *d)
{
    const struct json_value *declaration;
    struct json_error invalid;
    return d->claim.is_undo ||
           (json_parse(d->claim.declaration.text, NULL, d->arena, &declaration, &invalid) &&
            json_bool(json_get(declaration, "is_undo")));
}

// A call that may have been sent is resent all the same, because only that can settle it.
static bool tenant_may_call(const struct dispatch *d)
{
    return tenants_admit(d->tool->config->tenants, d->claim.tenant_id) || judge_is_repeated(d) ||
           is_undo(d);
}

bool policy_admit(struct dispatch *d)
{
    if (!tenant_may_call(d)) {
        dispatch_refuse(d, "tenant_not_allowed",
                        arena_printf(d->arena, "tenant \"%.*s\" is not in tool.%s.tenants",
                                     SPAN_ARG(d->claim.tenant_id), d->tool->config->name));
        return false;
    }
    if (!is_repeatable(d) || has_no_limit(d) || attempts_sent(d) <= d->declared->max_attempts)
        return true;
    d->evidence =
        evidence_of_fault("attempts_exhausted", "the last of max_attempts was lost", d->arena);
    give_up(d, "attempts_exhausted", attempts_sent(d) - 1, 0);
    CHECK(queue_force_push(d->outbox->to_settle, d));
    return false;
}

static void explain(struct dispatch *d, const struct attempt *a, const char *detail)
{
    struct json_builder *b = json_builder_new(d->arena);
    struct json_node *evidence = json_new_copy(b, a->evidence);
    json_set(b, evidence, SPAN_LIT("detail"), json_new_text(b, span_of(detail)));
    d->evidence = json_build(b, evidence);
}

static void hold_tool(struct dispatch *d, struct fence *lane, bool unauthorized)
{
    struct tool *tool = d->tool;
    int64_t now = clock_mono_us();
    int64_t ms = d->retry_after_ms < MAX_HOLD_MS ? d->retry_after_ms : MAX_HOLD_MS;
    // Calls that were already in flight extend the hold only if they ask for clearly more.
    if (d->claimed_us < tool->held_us &&
        (ms == 0 || now + ms * CLOCK_MS < tool->held_until_us + CLOCK_SECOND))
        return;
    if (ms == 0)
        ms = dispatch_back_off_ms(&d->outbox->config->dispatch, ++tool->holds);
    const struct ledger_hold hold = {
        .tool = span_of(tool->config->name),
        .hold_ms = ms < MAX_HOLD_MS ? ms : MAX_HOLD_MS,
        .reason = span_of(unauthorized ? "unauthorized" : "rate_limited"),
    };
    // Best effort: if it fails, the next call is rejected too and tries again.
    enum outcome outcome = ledger_hold_tool(lane, &hold, d->arena);
    tool->held_us = clock_mono_us();
    tool->held_until_us = tool->held_us + hold.hold_ms * CLOCK_MS;
    metric_add(METRIC_TOOL_HOLDS, LABELS(hold.tool.p, hold.reason.p), 1);
    log_event(unauthorized ? LOG_ERROR : LOG_WARN, "dispatch.tool_held",
              LOG_SPAN("tool", hold.tool), LOG_SPAN("reason", hold.reason),
              LOG_INT("hold_ms", hold.hold_ms), LOG_OUTCOME(outcome));
}

static bool has_keys(const struct dispatch *d)
{
    return d->tool->config->key_by[0] != '\0' || d->tool->config->key_rate_limit > 0;
}

static void hold_key(struct dispatch *d, struct fence *lane)
{
    int64_t ms = d->retry_after_ms > 0 ? d->retry_after_ms : d->retry_ms;
    ms = ms < MAX_HOLD_MS ? ms : MAX_HOLD_MS;
    enum outcome outcome = ledger_hold_key(lane, d->claim.operation_id, ms, d->arena);
    log_event(LOG_INFO, "dispatch.key_held", LOG_SPAN("operation_id", d->claim.operation_id),
              LOG_INT("hold_ms", ms), LOG_OUTCOME(outcome));
}

// Some services answer 429 to a request that they will never accept, such as an oversized one.
// Such a call soon backs off alone; under a real limit, newer calls keep holding the tool.
static void after_rate_limit(struct dispatch *d, const struct attempt *a, struct fence *lane)
{
    int32_t rejected = d->claim.attempts_not_sent + 1;
    int64_t limit = d->declared->rate_limit_attempts;
    int64_t timeout_ms = d->declared->rate_limit_timeout_ms;
    if (rejected <= HOLDS_PER_CALL && has_keys(d))
        hold_key(d, lane);
    else if (rejected <= HOLDS_PER_CALL)
        hold_tool(d, lane, false);
    else
        explain(d, a,
                arena_printf(d->arena,
                             "status %lld, and %d attempts were not executed; if the service never "
                             "accepts this call, set final_errors or rate_limit_attempts",
                             (long long)a->status, rejected));
    // If an earlier attempt may have acted, the outcome is unknown and not a failure.
    if (!is_repeatable(d) && judge_is_repeated(d))
        return;
    if ((limit > 0 && rejected >= limit) ||
        (timeout_ms > 0 && rejected > HOLDS_PER_CALL &&
         ledger_rate_limited_since(lane, d->claim.operation_id, timeout_ms, d->arena)))
        give_up(d, "rate_limited", d->claim.attempt, a->status);
}

static void after_not_sent(struct dispatch *d, const struct attempt *a, struct fence *lane)
{
    if (a->status == 401)
        explain(d, a, "status 401: calls to this tool wait until its credential is accepted");
    if (a->status == 401 || span_eq_text(a->fault, "unauthorized"))
        hold_tool(d, lane, true);
    else if (a->status == 429 || (a->status == 403 && d->retry_after_ms > 0))
        after_rate_limit(d, a, lane);
    else if (d->retry_after_ms > 0 && has_keys(d) && d->claim.attempts_not_sent < HOLDS_PER_CALL)
        hold_key(d, lane); // a function reports a 429 in this way
}

static void omit_result(struct dispatch *d)
{
    d->verdict = VERDICT_SUCCEEDED;
    d->result = SPAN_LIT(OMITTED_RESULT);
    d->evidence = evidence_with(d->evidence, "result_omitted", SPAN_LIT("too_large"), d->arena);
}

// A status query may return less. The same key returns the response again once the limit is raised.
static bool may_fetch_result(const struct config_tool *tool)
{
    return tool->kind != TOOL_WORKER &&
           (span_of(tool->query_url).n > 0 || (tool->capability == CAPABILITY_IDEMPOTENCY_KEY &&
                                               tool->max_response_bytes < VALUE_MAX_BYTES));
}

static void after_oversized(struct dispatch *d, const struct attempt *a)
{
    const struct config_tool *tool = d->declared;
    explain(d, a,
            arena_printf(d->arena, "the response exceeds the tool's max_response_bytes (%lld)",
                         (long long)tool->max_response_bytes));
    // One long line from a stdio server ends all its calls, so this one may not be the cause.
    if (!d->oversized && tool->kind == TOOL_MCP && tool->url[0] == '\0' && attempts_sent(d) < 3)
        return;
    // A status query may get a smaller response, so it has its turn before the long wait.
    if (is_repeatable(d))
        give_up(d, "response_too_large", attempts_sent(d), a->status);
    else if (d->oversized && !may_fetch_result(tool))
        omit_result(d);
    else if (tool->capability == CAPABILITY_IDEMPOTENCY_KEY &&
             (!tool->query || judge_is_repeated(d)))
        d->retry_ms = OVERSIZED_AGAIN_MS;
}

static void after_unknown(struct dispatch *d, const struct attempt *a)
{
    const char *advice =
        span_eq_text(d->claim.capability, "none")
            ? "; if repeating the call is harmless, set capability = safe_to_repeat"
            : "";
    if (d->oversized || (span_eq_text(a->fault, "too_large") && a->status < 300))
        after_oversized(d, a);
    else if (span_eq_text(a->fault, "timeout"))
        explain(d, a,
                arena_printf(d->arena, "no complete response within timeout_ms (%lld)%s",
                             (long long)d->declared->timeout_ms, advice));
    else if (json_get(a->evidence, "detail") == NULL && json_get(a->evidence, "reading") == NULL) {
        int64_t code = 0;
        if (a->status >= 300)
            explain(d, a,
                    arena_printf(d->arena, "status %lld is not in final_statuses%s",
                                 (long long)a->status, advice));
        else if (json_integer(json_get(a->evidence, "exit"), &code))
            explain(d, a,
                    arena_printf(d->arena, "exit code %lld is not in final_exits%s",
                                 (long long)code, advice));
    }
    if (d->verdict == VERDICT_UNKNOWN && is_repeatable(d) && !has_no_limit(d) &&
        attempts_sent(d) >= d->declared->max_attempts)
        give_up(d, "attempts_exhausted", attempts_sent(d), a->status);
}

// False if holdfast itself kept the attempt from ending well, or if the tool has answered.
static bool is_tool_error(const struct dispatch *d, const struct attempt *a)
{
    static const char ours[] =
        "cancelled, claim_not_acknowledged, deadline, digest_mismatch, key_secret, "
        "sealed, stopped, too_large";
    return (d->verdict == VERDICT_UNKNOWN ||
            (d->verdict == VERDICT_NOT_SENT && !span_eq_text(a->fault, "worker_lost"))) &&
           !d->taken && span_is_null(d->incompatible) && !judge_is_listed(ours, a->fault);
}

// Marks the evidence for note_open_attempts(). A call with an attempt limit is meant to fail soon,
// for example so that a fallback starts, and a hold would prevent that.
static void after_tool_error(struct dispatch *d)
{
    if (config_tool_counts_attempts(d->declared) && !has_no_limit(d))
        return;
    if (d->tool->config->hold_on_failure)
        d->evidence = evidence_with(d->evidence, "holds_tool", SPAN_LIT("yes"), d->arena);
    if (d->retry_after_ms > 0)
        return;
    d->evidence = evidence_with(d->evidence, "backs_off", SPAN_LIT("yes"), d->arena);
    if (!has_no_limit(d))
        return;
    int64_t ms = clock_backoff_ms(d->claim.attempt - 1, d->outbox->config->dispatch.retry_ms,
                                  CONFIG_LONGEST_BACKOFF_MS);
    d->retry_ms = ms > d->retry_ms ? ms : d->retry_ms;
}

void policy_apply(struct dispatch *d, struct fence *lane)
{
    if (d->tool == NULL)
        return;
    warn_of_missing_key(d);
    if (!span_is_null(d->incompatible))
        give_back_call(d, lane);
    if (d->verdict == VERDICT_SUCCEEDED || d->verdict == VERDICT_FAILED_FINAL || d->taken)
        d->tool->holds = 0;
    struct attempt a = {0};
    struct json_error error;
    if ((d->verdict != VERDICT_NOT_SENT && d->verdict != VERDICT_UNKNOWN) ||
        !json_parse(d->evidence, NULL, d->arena, &a.evidence, &error))
        return;
    a.fault = json_text(json_get(a.evidence, "fault"));
    if (!json_integer(json_get(a.evidence, "status"), &a.status))
        a.status = 0;
    if (d->verdict == VERDICT_NOT_SENT)
        after_not_sent(d, &a, lane);
    else
        after_unknown(d, &a);
    if (is_tool_error(d, &a))
        after_tool_error(d);
}
