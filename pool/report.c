#include "pool/report_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/outage.h"
#include "fence/calls/documents.h"
#include "pool/builds_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/ingest/peers_int.h"
#include "pool/schedules_int.h"
#include "schemas/protect/seal_text.h"
#include "worker/worker.h"

enum { REPORT_MS = 4000, MISSED_REPORTS = 3 };

static struct json_node *outages(struct json_builder *b, struct arena *arena)
{
    struct json_node *failing = json_new_object(b);
    for (enum outage_kind kind = 0; kind < OUTAGE_KINDS; kind++) {
        const char *detail = outage_detail(kind, arena);
        if (detail != NULL)
            json_put_text(b, failing, outage_name(kind), span_of(detail));
    }
    return failing;
}

void report_pod(struct pool *p, struct report_timer *timer, struct arena *arena)
{
    int64_t now = clock_mono_us();
    bool stopping = atomic_load(&p->stopping);
    if ((!stopping && now < timer->next_us) || !fence_is_connected(p->sweep_fence))
        return;
    if (timer->started_us == 0)
        timer->started_us = now;
    timer->next_us = now + REPORT_MS * CLOCK_MS;
    builds_announce(p, p->sweep_fence);

    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = json_new_object(b), *slots = json_new_object(b);
    for (size_t i = 0; p->cfg->pool.enabled && !stopping && i < p->cfg->n_handlers; i++) {
        const struct config_handler *h = &p->cfg->handlers[i];
        size_t n = handler_kind_of(h)->slots(p, h);
        json_put_integer(b, slots, h->name, (int64_t)n);
        metric_set(METRIC_HANDLER_SLOTS, LABELS(h->name), (double)n);
    }
    json_put_node(b, report, "slots", slots);
    json_put_text(b, report, "pod", span_of(p->cfg->pod.name));
    json_put_text(b, report, "version", SPAN_LIT(HOLDFAST_VERSION));
    json_put_integer(b, report, "uptime_ms", (now - timer->started_us) / CLOCK_MS);
    int64_t ttl_ms = stopping ? 0 : MISSED_REPORTS * (REPORT_MS + p->cfg->sweep.interval_ms);
    json_put_integer(b, report, "ttl_ms", ttl_ms);
    json_put_node(b, report, "config", peers_describe(p->peers, b, arena));
    json_put_node(b, report, "outages", outages(b, arena));
    schedules_describe(p->cfg, fence_seal(p->sweep_fence), stopping, b, report, arena);
    struct text errors CLEANUP(text_free) = TEXT_EMPTY;
    if (p->sdk_workers != NULL && !stopping)
        workers_errors(p->sdk_workers, &errors);
    if (errors.n > 0)
        json_put_raw(b, report, "worker_errors",
                     seal_texts_in(fence_seal(p->sweep_fence), text_span(&errors), arena));
    const struct document_in in = {{json_build(b, report)}};
    struct document_row *rows;
    size_t n;
    enum outcome outcome = fence_call(p->sweep_fence, &record_pod, &in, NULL, arena, &rows, &n);
    if (outcome == OUTCOME_OK && n == 1 &&
        peers_update(p->peers, rows->document.text, now + ttl_ms * CLOCK_MS))
        timer->next_us = now;
    if (outcome == OUTCOME_OK && n == 1)
        schedules_log_errors(rows->document.text, &timer->schedule_errors, arena);
    if (outcome != OUTCOME_OK && fence_is_connected(p->sweep_fence))
        log_event(LOG_WARN, "pod.report_failed", LOG_OUTCOME(outcome),
                  LOG_TEXT("detail", fence_error(p->sweep_fence)));
}
