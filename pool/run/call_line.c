/* Commits that wait for a slot of their tool; see call_line_int.h. */
#include "pool/run/call_line_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "pool/run/calls_int.h"
#include "schemas/messages/intent.h"

#define MAX_WAIT_MS 1000

struct session_list {
    struct session *first, *last; /* linked by `queued` */
};

struct call_line {
    struct call_line *next;
    const struct worker_build *build;
    struct text tool;
    struct session_list waiting;
    struct text tenant; /* with `priority`: of the tool's latest call */
    int32_t priority;
    bool mixed; /* others have called since the tool last had a free slot */
};

struct call_lines {
    struct pool *pool;
    call_line_exit *leave;
    struct lock lock;
    struct call_line *first;
};

struct call_lines *call_lines_new(struct pool *p, call_line_exit *leave)
{
    struct call_lines *lines = memory_new(1, sizeof(*lines));
    lines->pool = p;
    lines->leave = leave;
    lock_init(&lines->lock);
    return lines;
}

void call_lines_free(struct call_lines *lines)
{
    for (struct call_line *line = lines->first, *next; line != NULL; line = next) {
        next = line->next;
        text_free(&line->tool);
        text_free(&line->tenant);
        free(line);
    }
    lock_destroy(&lines->lock);
    free(lines);
}

static void append(struct session_list *list, struct session *s)
{
    s->queued = NULL;
    *(list->first != NULL ? &list->last->queued : &list->first) = s;
    list->last = s;
}

static struct session *take_first(struct session_list *list)
{
    struct session *s = list->first;
    list->first = s->queued;
    s->queued = NULL;
    return s;
}

// The tool of the decision's only call, or a null span. Registering an undo sends nothing.
static struct span only_tool(const struct decision *d)
{
    struct span tool = SPAN_NULL;
    for (size_t i = 0; i < d->intent_n; i++) {
        if (span_eq_text(d->intents[i].tool, INTENT_UNDO_TOOL))
            continue;
        if (!span_is_null(tool))
            return SPAN_NULL;
        tool = d->intents[i].tool;
    }
    return tool;
}

/* NULL unless the run will wait live for nothing but the one call that this decision makes. */
static struct call_line *line_of(struct call_lines *lines, const struct session *s)
{
    const struct decision *d = &s->commit.decision;
    struct span tool = only_tool(d);
    if (!d->stay || span_is_null(tool) || d->wait_n != 1 || d->event_n > 0 ||
        !span_is_null(d->wait_signal) || !d->wait_ms.is_null || !d->wait_until.is_null)
        return NULL;
    bool own = s->build != NULL && config_tool(&s->build->cfg, tool.p) != NULL;
    if (!own && config_tool(lines->pool->cfg, tool.p) == NULL)
        return NULL;
    const struct worker_build *build = own ? s->build : NULL;
    LOCK_SCOPE(&lines->lock);
    for (struct call_line *line = lines->first; line != NULL; line = line->next)
        if (line->build == build && span_eq(tool, text_span(&line->tool)))
            return line;
    struct call_line *line = memory_new(1, sizeof(*line));
    *line = (struct call_line){.next = lines->first, .build = build};
    text_add_span(&line->tool, tool);
    lines->first = line;
    return line;
}

static bool belongs(const struct call_line *line, const struct session *s)
{
    return s->priority == line->priority && span_eq(s->tenant, text_span(&line->tenant));
}

/* Needs the lock. */
static void advance(struct pool *p, struct call_line *line, struct session_list *leaving)
{
    int64_t wait_ms = p->cfg->pool.live_ms < MAX_WAIT_MS ? p->cfg->pool.live_ms : MAX_WAIT_MS;
    while (line->waiting.first != NULL) {
        struct session *s = line->waiting.first;
        bool full = calls_reserve(p, &s->commit);
        if (full && !line->mixed && clock_mono_us() - s->live.since_us < wait_ms * CLOCK_MS)
            return;
        capacity_set_lacks_slot(p->capacity, s, full);
        append(leaving, take_first(&line->waiting));
        line->mixed &= full || line->waiting.first != NULL;
    }
}

static void let_go(struct call_lines *lines, struct session_list *leaving)
{
    while (leaving->first != NULL)
        lines->leave(lines->pool, take_first(leaving));
}

void call_lines_enter(struct call_lines *lines, struct session *s)
{
    struct call_line *line = line_of(lines, s);
    s->live.since_us = clock_mono_us();
    if (line == NULL) {
        capacity_set_lacks_slot(lines->pool->capacity, s,
                                calls_reserve(lines->pool, &s->commit) && s->commit.decision.stay);
        lines->leave(lines->pool, s);
        return;
    }
    struct session_list leaving = {0};
    lock_take(&lines->lock);
    if (!belongs(line, s)) {
        line->mixed = line->tenant.n > 0;
        line->priority = s->priority;
        text_reset(&line->tenant);
        text_add_span(&line->tenant, s->tenant);
    }
    append(&line->waiting, s);
    advance(lines->pool, line, &leaving);
    if (line->waiting.first != NULL)
        capacity_set_lacks_slot(lines->pool->capacity, s, true);
    lock_drop(&lines->lock);
    let_go(lines, &leaving);
}

void call_lines_serve(struct call_lines *lines)
{
    struct session_list leaving = {0};
    lock_take(&lines->lock);
    for (struct call_line *line = lines->first; line != NULL; line = line->next)
        advance(lines->pool, line, &leaving);
    lock_drop(&lines->lock);
    let_go(lines, &leaving);
}
