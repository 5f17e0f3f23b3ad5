#include "pool/report_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/name_index.h"
#include "base/outage.h"
#include "base/problems.h"
#include "fence/calls/documents.h"
#include "pool/builds_int.h"
#include "pool/expectations_int.h"
#include "pool/handlers/handler_int.h"
#include "pool/handlers/plugin_int.h"
#include "pool/ingest/peers_int.h"
#include "pool/run/errors_int.h"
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

static struct json_node *problems(struct json_builder *b, struct arena *arena)
{
    struct problem *all;
    size_t n = problems_list(clock_mono_us(), arena, &all);
    struct json_node *list = json_new_array(b);
    for (const struct problem *problem = all; problem < all + n; problem++) {
        struct json_node *item = json_new_object(b);
        json_put_text(b, item, "event", span_of(problem->event));
        json_put_text(b, item, "subject", span_of(problem->subject));
        json_put_text(b, item, "severity", span_of(problem->severity));
        json_put_text(b, item, "message", span_of(problem->message));
        json_put_text(b, item, "advice", span_of(problem->advice));
        json_put_text(b, item, "detail", span_of(problem->detail));
        json_put_integer(b, item, "age_ms", problem->age_ms);
        json_put_integer(b, item, "keep_ms", problem->keep_ms);
        json_push(b, list, item);
    }
    return list;
}

struct build_handler {
    const char *name;
    const struct config_handler *config;
};

// The handlers of all builds, those of the newest first.
struct all_handlers {
    const struct build_handler *v;
    struct name_index by_name;
};

static struct all_handlers all_handlers(struct pool *p, struct arena *arena)
{
    const struct lease_group *newest = capacity_groups(p->capacity);
    size_t n = 0;
    for (const struct lease_group *g = newest; g != NULL; g = g->next)
        n += g->cfg->n_handlers;
    struct build_handler *v = arena_array(arena, n + 1, sizeof(*v));
    n = 0;
    for (const struct lease_group *g = newest; g != NULL; g = g->next)
        for (size_t i = 0; i < g->cfg->n_handlers; i++)
            v[n++] = (struct build_handler){g->cfg->handlers[i].name, &g->cfg->handlers[i]};
    return (struct all_handlers){v, NAME_INDEX_OF(v, n, name, arena)};
}

/* One handler of each name, from the newest live build that has it. */
static struct config served_handlers(struct pool *p, struct all_handlers all, struct arena *arena)
{
    struct config served = *p->cfg;
    struct config_handler *handlers = arena_array(arena, all.by_name.n, sizeof(*handlers));
    bool *taken = arena_array(arena, all.by_name.n + 1, sizeof(*taken));
    served.handlers = handlers;
    served.n_handlers = 0;
    int64_t unused = 0;
    for (size_t i = 0; i < all.by_name.n; i++) {
        size_t first = name_index_find(all.by_name, all.v[i].name).entries[0].position;
        if (!taken[first] && capacity_count(p->capacity, all.v[i].config, &unused, &unused)) {
            taken[first] = true;
            handlers[served.n_handlers++] = *all.v[i].config;
        }
    }
    return served;
}

/* A handler that the pod no longer serves must not look as if it were down. */
static void forget_former_handlers(const struct config *served, struct report_timer *timer)
{
    struct text names CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < served->n_handlers; i++)
        text_addf(&names, "%s ", served->handlers[i].name);
    struct digest digest = digest_bytes(text_span(&names));
    if (strcmp(digest.text, timer->handlers.text) == 0)
        return;
    timer->handlers = digest;
    metric_forget(METRIC_HANDLER_SLOTS);
    metric_forget(METRIC_HANDLER_RUNNING);
}

static struct json_node *count_slots(struct pool *p, struct all_handlers all,
                                     const struct config *served, struct json_builder *b)
{
    struct json_node *by_name = json_new_object(b);
    for (size_t i = 0; i < served->n_handlers; i++) {
        const char *name = served->handlers[i].name;
        int64_t slots = 0, runs = 0;
        struct name_index builds = name_index_find(all.by_name, name);
        for (size_t k = 0; k < builds.n; k++)
            (void)capacity_count(p->capacity, all.v[builds.entries[k].position].config, &slots,
                                 &runs);
        json_put_integer(b, by_name, name, slots);
        metric_set(METRIC_HANDLER_SLOTS, LABELS(name), (double)slots);
        metric_set(METRIC_HANDLER_RUNNING, LABELS(name), (double)runs);
    }
    return by_name;
}

// Of several builds with one tool, the last counts, because jsonb keeps the last of equal keys.
static struct json_node *tool_slots(struct pool *p, struct json_builder *b)
{
    struct json_node *by_name = json_new_object(b);
    for (const struct lease_group *g = capacity_groups(p->capacity); g != NULL; g = g->next)
        for (size_t i = 0; i < g->cfg->n_tools; i++)
            if (g->build == NULL || g->build->state == BUILD_LIVE)
                json_put_integer(b, by_name, g->cfg->tools[i].name, g->cfg->tools[i].max_in_flight);
    return by_name;
}

/* SDK workers have a report of their own; see builds.c. */
static void add_handler_builds(const struct pool *p, struct json_builder *b,
                               struct json_node *report, struct arena *arena)
{
    struct json_node *builds = NULL;
    for (size_t i = 0; i < p->cfg->n_handlers; i++) {
        const struct config_handler *h = &p->cfg->handlers[i];
        const char *build = builds_of_program(p, h, arena);
        if (*build == '\0')
            continue;
        builds = builds != NULL ? builds : json_new_object(b);
        json_put_text(b, builds, h->name, span_of(build));
    }
    if (builds != NULL)
        json_put_node(b, report, "handler_builds", builds);
}

/* See note_availability(). */
static void add_outage_times(const struct config *cfg, struct json_builder *b,
                             struct json_node *report)
{
    bool waits = false;
    for (const struct config_worker *w = cfg->workers; w < cfg->workers + cfg->n_workers; w++)
        waits |= w->listen[0] != '\0' && w->on_stuck != ON_STUCK_ABANDON;
    int64_t late_ms = (REPORT_MS + cfg->sweep.interval_ms) * 3 / 2, half_ms = cfg->lease.ttl_ms / 2;
    json_put_integer(b, report, "outage_ms", half_ms > late_ms ? half_ms : late_ms);
    json_put_integer(b, report, "worker_wait_ms", waits ? cfg->lease.ttl_ms : 0);
}

static void log_undeclared(const struct json_value *sentences, struct report_timer *timer,
                           struct arena *arena)
{
    struct digest digest = digest_bytes(json_write(sentences, arena));
    if (strcmp(digest.text, timer->undeclared.text) == 0)
        return;
    timer->undeclared = digest;
    for (struct json_iter it = json_iter(sentences); json_next(&it);)
        log_event(LOG_WARN, "config.undeclared", LOG_SPAN("detail", json_text(it.value)));
}

static void read_worker_news(struct pool *p, struct span document, struct report_timer *timer,
                             struct arena *arena)
{
    const struct json_value *reply = NULL;
    struct json_error error;
    if (!json_parse(document, NULL, arena, &reply, &error))
        return;
    if (json_bool(json_get(reply, "gate_closed")))
        workers_note_outage(p->sdk_workers);
    if (json_bool(json_get(reply, "has_workers")))
        workers_note_elsewhere(p->sdk_workers);
    if (json_get(reply, "undeclared") != NULL && !workers_awaited(p->sdk_workers))
        log_undeclared(json_get(reply, "undeclared"), timer, arena);
}

void report_pod(struct pool *p, struct report_timer *timer, struct arena *arena)
{
    int64_t now = clock_mono_us();
    bool stopping = atomic_load(&p->stopping);
    errors_report(p, arena);
    if (plugins_find_overdue(p))
        timer->next_us = now;
    if (atomic_exchange(&p->report_soon, false))
        timer->next_us = now;
    if ((!stopping && now < timer->next_us) || !fence_is_connected(p->sweep_fence))
        return;
    if (timer->started_us == 0)
        timer->started_us = now;
    timer->next_us = now + REPORT_MS * CLOCK_MS;
    (void)builds_announce(p, p->sweep_fence);
    if (!stopping)
        (void)!directory_refresh(p->directory, p->sweep_fence);

    struct json_builder *b = json_builder_new(arena);
    struct json_node *report = json_new_object(b);
    const struct all_handlers all = all_handlers(p, arena);
    const struct config served = served_handlers(p, all, arena);
    forget_former_handlers(&served, timer);
    json_put_node(b, report, "slots",
                  p->cfg->pool.enabled && !stopping ? count_slots(p, all, &served, b)
                                                    : json_new_object(b));
    if (p->cfg->pool.enabled && !stopping)
        add_handler_builds(p, b, report, arena);
    if (p->cfg->dispatch.enabled)
        json_put_node(b, report, "tool_slots", tool_slots(p, b));
    plugins_report_overdue(p, b, report);
    if (p->sdk_workers != NULL)
        json_put_node(b, report, "workers",
                      workers_describe(p->sdk_workers, fence_seal(p->sweep_fence), b));
    if (config_listens(p->cfg)) {
        add_outage_times(p->cfg, b, report);
        json_put_node(b, report, "expects", expectations_describe(p, b));
    }
    json_put_text(b, report, "pod", span_of(p->cfg->pod.name));
    json_put_text(b, report, "version", SPAN_LIT(HOLDFAST_VERSION));
    json_put_integer(b, report, "uptime_ms", (now - timer->started_us) / CLOCK_MS);
    int64_t ttl_ms = stopping ? 0 : MISSED_REPORTS * (REPORT_MS + p->cfg->sweep.interval_ms);
    json_put_integer(b, report, "ttl_ms", ttl_ms);
    json_put_node(b, report, "config", peers_describe(p->peers, b, arena));
    json_put_node(b, report, "outages", outages(b, arena));
    if (broker_has_denied_consumer(p->broker) || broker_has_denied_topic(p->broker))
        problem_note("kafka.read_denied");
    json_put_node(b, report, "problems", problems(b, arena));
    schedules_describe(&served, fence_seal(p->sweep_fence), stopping, b, report, arena);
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
    if (outcome == OUTCOME_OK && n == 1 && config_listens(p->cfg))
        read_worker_news(p, rows->document.text, timer, arena);
    if (outcome != OUTCOME_OK && fence_is_connected(p->sweep_fence))
        log_event(LOG_WARN, "pod.report_failed", LOG_OUTCOME(outcome),
                  LOG_TEXT("detail", fence_error(p->sweep_fence)));
}
