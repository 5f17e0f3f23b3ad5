/* The gauges that come from the database: the backlog as all pods see it. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/problems.h"
#include "console/console_int.h"
#include "fence/calls/admin.h"
#include "fence/calls/documents.h"
#include "fence/calls/mailbox.h"
#include "fence/fence.h"
#include "schemas/codec/json.h"

enum { CALL_TIMEOUT_MS = 2000, FRESH_US = 1000 * 1000, WAIT_US = 500 * 1000 };

struct answer {
    struct arena *arena;
    const struct stats_row *stats; /* NULL: not known */
    struct handler_row *handlers;
    size_t handler_count;
    struct problem_row *problems;
    size_t problem_count;
    struct mailbox_stats_row *mailboxes;
    size_t mailbox_count;
    const struct json_value *health; /* NULL: not known */
    struct fence_gate gate;
    bool gate_known;
    bool incomplete; /* a query failed */
};

struct backlog {
    struct fence *lane; /* of the thread, as `next` */
    struct answer next;
    pthread_t thread;
    bool runs;
    struct lock lock; /* of those below */
    struct condition changed;
    struct answer last;
    bool asked; /* until it is answered */
    bool ended;
    int64_t asked_us; /* monotonic; 0: never */
};

enum outcome console_check(struct fence *lane)
{
    const struct db_call *const calls[] = {&call_stats, &call_handlers, &call_problems,
                                           &call_mailbox_stats, &query_health};
    return fence_check(lane, calls, COUNT_OF(calls));
}

/* ---- asking: the thread ---- */

static const struct json_value *ask_health(struct fence *lane, struct arena *arena)
{
    const struct document_in in = {{SPAN_LIT("{}")}};
    struct document_row *row;
    size_t n;
    const struct json_value *health;
    struct json_error problem;
    if (fence_call(lane, &query_health, &in, NULL, arena, &row, &n) != OUTCOME_OK || n != 1 ||
        !json_parse(row->document.text, NULL, arena, &health, &problem))
        return NULL;
    return health;
}

static void ask(struct fence *lane, struct answer *ret)
{
    struct stats_row *row;
    size_t n;
    arena_reset(ret->arena);
    bool known =
        fence_call(lane, &call_stats, NULL, NULL, ret->arena, &row, &n) == OUTCOME_OK && n == 1;
    ret->stats = known ? row : NULL;
    ret->handler_count = ret->problem_count = ret->mailbox_count = 0;
    known &= fence_call(lane, &call_handlers, NULL, NULL, ret->arena, &ret->handlers,
                        &ret->handler_count) == OUTCOME_OK;
    known &= fence_call(lane, &call_problems, NULL, NULL, ret->arena, &ret->problems,
                        &ret->problem_count) == OUTCOME_OK;
    known &= fence_call(lane, &call_mailbox_stats, NULL, NULL, ret->arena, &ret->mailboxes,
                        &ret->mailbox_count) == OUTCOME_OK;
    ret->health = ask_health(lane, ret->arena);
    ret->gate_known = fence_gate_status(lane, ret->arena, &ret->gate) == OUTCOME_OK;
    ret->incomplete = !known || ret->health == NULL || !ret->gate_known;
}

static void *backlog_run(void *opaque)
{
    struct backlog *backlog = opaque;
    lock_take(&backlog->lock);
    while (!backlog->ended) {
        if (!backlog->asked) {
            (void)condition_wait_until(&backlog->changed, &backlog->lock, CLOCK_FOREVER);
            continue;
        }
        lock_drop(&backlog->lock);
        ask(backlog->lane, &backlog->next);
        lock_take(&backlog->lock);
        struct answer last = backlog->last;
        backlog->last = backlog->next;
        backlog->next = last;
        backlog->asked = false;
        condition_broadcast(&backlog->changed);
    }
    lock_drop(&backlog->lock);
    return NULL;
}

/* ---- telling ---- */

/* The first WITHOUT_LABELS have one series each, the others one a tool or handler. */
enum { WITHOUT_LABELS = 12 };
static const enum metric_id gauges[] = {
    METRIC_RUNS_DUE,
    METRIC_RUNS_HELD_ALL,
    METRIC_RUNS_PARKED,
    METRIC_RUNS_STRANDED,
    METRIC_OUTBOX_ROWS,
    METRIC_OUTBOX_OLDEST_AGE,
    METRIC_GATE_OPEN,
    METRIC_LOSSES_LISTED,
    METRIC_VACUUM_HORIZON,
    METRIC_VACUUM_HORIZON_SECONDS,
    METRIC_VACUUM_DEAD_ROWS,
    METRIC_PURGE_LAG,
    METRIC_MAILBOXES_STALLED,
    METRIC_SIGNALS_SET_ASIDE,
    METRIC_OPERATIONS_UNKNOWN,
    METRIC_OPERATIONS_RUNNING,
    METRIC_TOOL_OPERATION_UNKNOWN_OLDEST_AGE,
    METRIC_OPERATIONS_CONTRADICTED,
    METRIC_TOOL_OLDEST_QUEUED,
    METRIC_APPROVALS_PENDING,
    METRIC_APPROVAL_OLDEST,
    METRIC_BUDGET_USED,
    METRIC_BUDGET_WAITING,
    METRIC_HANDLER_READY,
    METRIC_HANDLER_OLDEST_WAIT,
    METRIC_HANDLER_KEY_BACKLOG,
    METRIC_KEYS_STOPPED,
    METRIC_SERVICE_WORK,
    METRIC_BUILD_OPEN_RUNS,
    METRIC_FAILING,
    METRIC_FAILING_OLDEST,
    METRIC_SCHEDULE_FAILING,
    METRIC_SCHEDULE_OVERDUE,
    METRIC_SCHEDULE_SKIPPED,
    METRIC_SCHEDULE_MISSED,
    METRIC_FOLLOWUPS_FAILING,
};

/* What is not known is left out: 0 would be a lie. */
static void forget_all(void)
{
    for (size_t i = 0; i < COUNT_OF(gauges); i++) {
        if (i < WITHOUT_LABELS)
            metric_set(gauges[i], NO_LABELS, 0); /* only a series that is there can be hidden */
        metric_forget(gauges[i]);
    }
}

static void set_tools(struct span tools, struct arena *arena)
{
    const struct json_value *list;
    struct json_error problem;
    if (!json_parse(tools, NULL, arena, &list, &problem))
        return;
    struct json_iter it = json_iter(list);
    while (json_next(&it)) {
        struct span name = json_text(json_get(it.value, "tool"));
        if (span_is_null(name))
            continue;
        struct metric_labels labels = LABELS(arena_dup_text(arena, name));
        metric_set(METRIC_OPERATIONS_UNKNOWN, labels, json_number(json_get(it.value, "unknown")));
        metric_set(METRIC_OPERATIONS_RUNNING, labels, json_number(json_get(it.value, "running")));
        metric_set(METRIC_TOOL_OPERATION_UNKNOWN_OLDEST_AGE, labels,
                   json_number(json_get(it.value, "unknown_oldest_seconds")));
        metric_set(METRIC_OPERATIONS_CONTRADICTED, labels,
                   json_number(json_get(it.value, "contradicted")));
        metric_set(METRIC_TOOL_OLDEST_QUEUED, labels,
                   json_number(json_get(it.value, "queued_oldest_seconds")));
        metric_set(METRIC_APPROVALS_PENDING, labels,
                   json_number(json_get(it.value, "approvals_pending")));
        metric_set(METRIC_APPROVAL_OLDEST, labels,
                   json_number(json_get(it.value, "approval_oldest_seconds")));
        const struct json_value *budget = json_get(it.value, "budget");
        if (!json_is(budget, JSON_OBJECT))
            continue;
        double limit = json_number(json_get(budget, "limit")); // an override may be 0
        metric_set(METRIC_BUDGET_USED, labels,
                   limit > 0 ? json_number(json_get(budget, "used")) / limit : 1);
        metric_set(METRIC_BUDGET_WAITING, labels, json_number(json_get(budget, "waiting")));
    }
}

static void set_problem(const struct problem_row *row, struct arena *arena)
{
    if (!span_eq_text(row->kind, "schedule")) {
        metric_set(METRIC_FOLLOWUPS_FAILING, LABELS(arena_dup_text(arena, row->kind)),
                   (double)row->count);
        return;
    }
    struct metric_labels labels =
        LABELS(arena_dup_text(arena, row->tenant_id), arena_dup_text(arena, row->name));
    if (!span_is_null(row->error))
        metric_set(METRIC_SCHEDULE_FAILING, labels, 1);
    if (row->count > 0)
        metric_set(METRIC_SCHEDULE_SKIPPED, labels, (double)row->count);
    if (row->missed > 0)
        metric_set(METRIC_SCHEDULE_MISSED, labels, (double)row->missed);
}

static void set_failing(const struct json_value *counts)
{
    for (struct json_iter it = json_iter(counts); json_next(&it);) {
        struct metric_labels labels =
            LABELS(json_text(json_get(it.value, "state")).p, json_text(json_get(it.value, "name")).p);
        metric_set(METRIC_FAILING, labels, json_number(json_get(it.value, "count")));
        metric_set(METRIC_FAILING_OLDEST, labels, json_number(json_get(it.value, "oldest_seconds")));
    }
}

/* A schedule that an error has paused has no due time, and a gauge of its own. */
static void set_overdue(const struct json_value *schedules)
{
    for (struct json_iter it = json_iter(schedules); json_next(&it);)
        if (json_is(json_get(it.value, "seconds"), JSON_NUMBER))
            metric_set(METRIC_SCHEDULE_OVERDUE,
                       LABELS(json_text(json_get(it.value, "tenant_id")).p,
                              json_text(json_get(it.value, "name")).p),
                       json_number(json_get(it.value, "seconds")));
}

static void set_gauges(const struct answer *answer)
{
    const struct stats_row *row = answer->stats;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    forget_all();
    if (row != NULL) {
        metric_set(METRIC_RUNS_DUE, NO_LABELS, (double)row->ready);
        metric_set(METRIC_RUNS_HELD_ALL, NO_LABELS, (double)row->held);
        metric_set(METRIC_RUNS_PARKED, NO_LABELS, (double)row->parked);
        metric_set(METRIC_RUNS_STRANDED, NO_LABELS, (double)row->stranded);
        metric_set(METRIC_OUTBOX_ROWS, NO_LABELS, (double)row->outbox);
        metric_set(METRIC_OUTBOX_OLDEST_AGE, NO_LABELS, row->outbox_oldest_seconds);
        set_tools(row->tools.text, arena);
    }
    for (size_t i = 0; i < answer->handler_count; i++) {
        const struct handler_row *h = &answer->handlers[i];
        struct metric_labels labels = LABELS(arena_dup_text(arena, h->handler));
        metric_set(METRIC_HANDLER_READY, labels, (double)h->ready);
        const struct json_value *keys =
            json_get_span(json_get(answer->health, "key_backlog"), h->handler);
        double key_wait = json_number(json_get(keys, "oldest_seconds"));
        metric_set(METRIC_HANDLER_OLDEST_WAIT, labels,
                   key_wait > h->oldest_seconds ? key_wait : h->oldest_seconds);
        if (answer->health == NULL)
            continue;
        metric_set(METRIC_HANDLER_KEY_BACKLOG, labels, json_number(json_get(keys, "waiting")));
        metric_set(METRIC_KEYS_STOPPED, labels, json_number(json_get(keys, "stopped_keys")));
    }
    for (struct json_iter it = json_iter(json_get(answer->health, "service_work")); json_next(&it);)
        metric_set(METRIC_SERVICE_WORK, LABELS(arena_dup_text(arena, it.key)), json_number(it.value));
    for (struct json_iter it = json_iter(json_get(answer->health, "build_runs")); json_next(&it);)
        metric_set(METRIC_BUILD_OPEN_RUNS,
                   LABELS(json_text(json_get(it.value, "service")).p,
                          json_text(json_get(it.value, "build")).p),
                   json_number(json_get(it.value, "runs")));
    set_failing(json_get(answer->health, "failing"));
    set_overdue(json_get(answer->health, "overdue_schedules"));
    for (size_t i = 0; i < answer->problem_count; i++)
        set_problem(&answer->problems[i], arena);
    for (size_t i = 0; i < answer->mailbox_count; i++) {
        const struct mailbox_stats_row *m = &answer->mailboxes[i];
        if (span_is_null(m->reason))
            metric_set(METRIC_MAILBOXES_STALLED, NO_LABELS, (double)m->count);
        else
            metric_set(METRIC_SIGNALS_SET_ASIDE, LABELS(arena_dup_text(arena, m->reason)),
                       (double)m->count);
    }
    if (answer->health != NULL) {
        const struct json_value *v = json_get(answer->health, "vacuum");
        metric_set(METRIC_VACUUM_HORIZON, NO_LABELS, json_number(json_get(v, "transactions")));
        metric_set(METRIC_VACUUM_HORIZON_SECONDS, NO_LABELS, json_number(json_get(v, "seconds")));
        metric_set(METRIC_VACUUM_DEAD_ROWS, NO_LABELS, json_number(json_get(v, "dead_rows")));
    }
    if (answer->health != NULL)
        metric_set(METRIC_LOSSES_LISTED, NO_LABELS,
                   json_bool(json_get(answer->health, "has_losses")));
    if (answer->health != NULL)
        metric_set(METRIC_PURGE_LAG, NO_LABELS,
                   json_number(json_get(answer->health, "purge_lag_seconds")));
    metric_set(METRIC_GAUGES_MISSING, NO_LABELS, answer->incomplete);
    if (answer->incomplete)
        problem_note("metrics.incomplete");
    else
        problem_end("metrics.incomplete", "");
    if (answer->gate_known)
        metric_set(METRIC_GATE_OPEN, NO_LABELS, answer->gate.open ? 1 : 0);
}

void backlog_refresh(struct backlog *backlog)
{
    int64_t now = clock_mono_us();
    LOCK_SCOPE(&backlog->lock);
    if (!backlog->asked && (backlog->asked_us == 0 || now - backlog->asked_us >= FRESH_US)) {
        backlog->asked = backlog->runs;
        backlog->asked_us = now;
        condition_broadcast(&backlog->changed);
    }
    while (backlog->asked &&
           condition_wait_until(&backlog->changed, &backlog->lock, now + WAIT_US)) {
    }
    set_gauges(&backlog->last);
}

/* ---- life ---- */

struct backlog *backlog_new(const struct config *cfg)
{
    struct backlog *backlog = memory_new(1, sizeof *backlog);
    backlog->last.arena = arena_new();
    backlog->next.arena = arena_new();
    lock_init(&backlog->lock);
    condition_init(&backlog->changed);
    backlog->runs = fence_open(cfg, "console", CALL_TIMEOUT_MS, &backlog->lane) == OUTCOME_OK &&
                    thread_start(&backlog->thread, "backlog", backlog_run, backlog);
    return backlog;
}

void backlog_free(struct backlog *backlog)
{
    if (backlog == NULL)
        return;
    lock_take(&backlog->lock);
    backlog->ended = true;
    condition_broadcast(&backlog->changed);
    lock_drop(&backlog->lock);
    if (backlog->runs) {
        fence_interrupt(backlog->lane);
        thread_join(backlog->thread);
    }
    fence_close(backlog->lane);
    arena_free(backlog->last.arena);
    arena_free(backlog->next.arena);
    condition_destroy(&backlog->changed);
    lock_destroy(&backlog->lock);
    free(backlog);
}
