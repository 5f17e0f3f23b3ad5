/* Commits that wait for a slot of their tool; see call_line_int.h. */
#include "pool/run/call_line_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"
#include "pool/run/calls_int.h"

/* Each result keeps the line open a little longer, so it takes 200 results a second. */
#define RESULT_US (5 * CLOCK_MS)
#define MAX_LEAD_US (500 * CLOCK_MS)
#define MAX_WAIT_US (3 * CLOCK_SECOND)

struct session_list {
    struct session *first, *last; /* linked by `queued` */
};

struct call_line {
    struct session_list waiting;
    struct text tenant; /* with `priority`: of the tool's latest call */
    int32_t priority;
    int64_t open_until_us;
};

struct call_lines {
    struct pool *pool;
    call_line_exit *leave;
    struct lock lock;
    struct call_line of_tool[]; /* parallel to the configured tools */
};

struct call_lines *call_lines_new(struct pool *p, call_line_exit *leave)
{
    struct call_lines *lines =
        memory_new(1, sizeof(*lines) + p->cfg->n_tools * sizeof(lines->of_tool[0]));
    lines->pool = p;
    lines->leave = leave;
    lock_init(&lines->lock);
    return lines;
}

void call_lines_free(struct call_lines *lines)
{
    for (size_t i = 0; i < lines->pool->cfg->n_tools; i++)
        text_free(&lines->of_tool[i].tenant);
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

/* NULL unless the run will wait live for nothing but the one call that this decision makes. */
static struct call_line *line_of(struct call_lines *lines, const struct decision *d)
{
    const struct config *cfg = lines->pool->cfg;
    if (!d->stay || d->intent_n != 1 || d->wait_n != 1 || d->event_n > 0 ||
        !span_is_null(d->wait_signal) || !d->wait_ms.is_null || !d->wait_until.is_null)
        return NULL;
    for (size_t i = 0; i < cfg->n_tools; i++)
        if (span_eq_text(d->intents[0].tool, cfg->tools[i].name))
            return &lines->of_tool[i];
    return NULL;
}

static bool belongs(const struct call_line *line, const struct session *s)
{
    return s->priority == line->priority && span_eq(s->tenant, text_span(&line->tenant));
}

/* Needs the lock. */
static void advance(struct pool *p, struct call_line *line, struct session_list *leaving)
{
    while (line->waiting.first != NULL) {
        struct session *s = line->waiting.first;
        calls_reserve(p, &s->commit);
        int64_t now_us = clock_mono_us();
        if (s->commit.decision.intents[0].claim_ms == 0 && now_us < line->open_until_us &&
            now_us - s->live.joined_us < MAX_WAIT_US && !atomic_load(&p->stopping))
            return;
        append(leaving, take_first(&line->waiting));
    }
}

static void let_go(struct call_lines *lines, struct session_list *leaving)
{
    while (leaving->first != NULL)
        lines->leave(lines->pool, take_first(leaving));
}

void call_lines_enter(struct call_lines *lines, struct session *s)
{
    struct call_line *line = s->live.line = line_of(lines, &s->commit.decision);
    if (line == NULL) {
        calls_reserve(lines->pool, &s->commit);
        lines->leave(lines->pool, s);
        return;
    }
    struct session_list leaving = {0};
    s->live.joined_us = clock_mono_us();
    lock_take(&lines->lock);
    if (!belongs(line, s)) {
        line->open_until_us = 0;
        line->priority = s->priority;
        text_reset(&line->tenant);
        text_add_span(&line->tenant, s->tenant);
    }
    append(&line->waiting, s);
    advance(lines->pool, line, &leaving);
    lock_drop(&lines->lock);
    let_go(lines, &leaving);
}

void call_lines_note_result(struct call_lines *lines, const struct session *s)
{
    struct call_line *line = s->live.line;
    LOCK_SCOPE(&lines->lock);
    if (line == NULL || !belongs(line, s))
        return;
    int64_t now_us = clock_mono_us();
    int64_t lead_us = (line->open_until_us > now_us ? line->open_until_us - now_us : 0) + RESULT_US;
    line->open_until_us = now_us + (lead_us < MAX_LEAD_US ? lead_us : MAX_LEAD_US);
}

void call_lines_serve(struct call_lines *lines)
{
    struct session_list leaving = {0};
    lock_take(&lines->lock);
    for (size_t i = 0; i < lines->pool->cfg->n_tools; i++)
        advance(lines->pool, &lines->of_tool[i], &leaving);
    lock_drop(&lines->lock);
    let_go(lines, &leaving);
}
