/* Tells the worker module and the database where a run has failed, and with which error. */
#include "pool/run/errors_int.h"

#include "base/clock.h"
#include "fence/calls/builds.h"
#include "schemas/messages/failure_group.h"

#define LATEST_MS (INT64_C(1) << 46)                          /* within the range of a timestamp */
enum { PROBED_FIRST_MS = 2000, PROBED_LONGEST_MS = 3600000 }; /* as in the SDKs */

static bool allows_probe(const struct session *s, const struct decision *d,
                         const struct json_value *entries, int64_t *ret_keep_ms)
{
    bool allowed = false;
    for (struct json_iter it = json_iter(entries); json_next(&it);) {
        int64_t until_ms = 0;
        if (!span_eq_text(json_text(json_get(it.value, "type")), "attempt") ||
            json_bool(json_get(it.value, "requested")))
            continue;
        if (json_bool(json_get(it.value, "probe")))
            allowed = true;
        else if (json_integer(json_get(it.value, "until"), &until_ms) && until_ms > *ret_keep_ms)
            *ret_keep_ms = until_ms < LATEST_MS ? until_ms : LATEST_MS;
    }
    if (d->retry_ms.is_null)
        return allowed;
    return !d->own_delay && s->config != NULL && s->config->retry_ms <= PROBED_FIRST_MS &&
           s->config->retry_max_ms == PROBED_LONGEST_MS;
}

/* A run that fails everywhere must not make each worker suspect in turn. */
static bool counts_against_worker(const struct session *s)
{
    return !s->had_error && !span_eq_text(s->woke_reason, "timeout") &&
           !span_eq_text(s->woke_reason, "retry");
}

/* Without a limit of attempts, a run that blocks its worker is parked; see note_silence(). */
static void note_silence(const struct session *s, const struct decision *d, struct json_builder *b,
                         struct json_node *notes, struct arena *arena)
{
    struct span silence = decision_failure_field(d->output.text, "silence", arena);
    if (d->by_pool && silence.n > 0 && s->max_attempts == CONFIG_NO_ATTEMPT_LIMIT)
        json_put_text(b, notes, "silence", silence);
}

void errors_note(struct session *s, const struct decision *d, const struct json_value *entries,
                 struct json_builder *b, struct json_node *notes, struct arena *arena)
{
    struct pool *p = s->pool;
    json_put_text(b, notes, "pod", span_of(p->cfg->pod.name));
    if (s->place.process != NULL)
        json_put_text(b, notes, "worker", span_of(s->place_name));
    if (s->place.process != NULL)
        placement_note_error(workers_placement(p->sdk_workers), s->place, counts_against_worker(s),
                             clock_mono_us());
    s->had_error = true;
    note_silence(s, d, b, notes, arena);
    p->errors_until_us = clock_deadline_us(PROBED_LONGEST_MS * CLOCK_MS);
    int64_t keep_ms = 0;
    const struct json_value *failure;
    struct json_error invalid;
    bool probes = allows_probe(s, d, entries, &keep_ms);
    if (json_parse(d->output.text, NULL, arena, &failure, &invalid)) {
        struct span cause = failure_group(s->handler, failure_summary_of(failure, arena), arena);
        json_put_text(b, notes, "cause", cause);
        if (probes && !span_eq_text(json_text(json_get(failure, "reason")),
                                    "process_ended")) /* a crash also interrupts other runs */
            json_put_text(b, notes, "group", cause);
    }
    if (keep_ms > 0)
        json_put_integer(b, notes, "keep_until", keep_ms);
}

void errors_note_success(const struct session *s)
{
    const struct pool *p = s->pool;
    if (s->place.process != NULL)
        placement_note_success(workers_placement(p->sdk_workers), s->place, clock_mono_us());
}

bool errors_are_recent(const struct pool *p)
{
    return clock_mono_us() < p->errors_until_us;
}

void errors_report(struct pool *p, struct arena *arena)
{
    if (!errors_are_recent(p) || !fence_is_connected(p->sweep_fence))
        return;
    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = json_new_object(b), *handlers = json_new_array(b);
    bool any = false, trial;
    for (const struct lease_group *g = capacity_groups(p->capacity); g != NULL; g = g->next)
        for (size_t i = 0; i < g->cfg->n_handlers; i++)
            if (workers_all_suspect(p->sdk_workers, g->build, &g->cfg->handlers[i], &trial) &&
                !capacity_has_healthy_build(p->capacity, g->cfg->handlers[i].name)) {
                json_push(b, handlers, json_new_text(b, span_of(g->cfg->handlers[i].name)));
                any = true;
            }
    if (!any && !p->reported_failing)
        return;
    p->reported_failing = any;
    json_put_text(b, report, "pod", span_of(p->cfg->pod.name));
    json_put_node(b, report, "handlers", handlers);
    const struct json_value *covered = NULL;
    enum outcome o = builds_report_failing(p->sweep_fence, json_build(b, report), arena, &covered);
    capacity_leave_to_others(p->capacity, o == OUTCOME_OK ? covered : NULL);
}
