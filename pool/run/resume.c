#include "pool/run/resume_int.h"

#include "base/metric.h"
#include "base/stop_point.h"
#include "base/transit.h"
#include "pool/pool_int.h"
#include "pool/run/whole_history_int.h"

/* Other handlers identify a kept history by its epoch alone, and may keep one in each of several
 * processes. Two contexts in one epoch would make that ambiguous. */
static bool keeps_one_copy(const struct session *s)
{
    return s->config->kind == HANDLER_PLAN || s->config->kind == HANDLER_WORKER;
}

bool resume_is_possible(const struct session *s, const struct decision *d)
{
    return s->config != NULL && (keeps_one_copy(s) || !d->keep || s->history == NULL);
}

void resume_note_decision(struct session *s, const struct decision *d)
{
    bool goes_on = span_is_null(d->finish);
    s->live.keep = d->keep && goes_on;
    /* After a failed attempt the history is read again, because an operator may correct it. */
    s->live.replays = d->replays && !d->keep && goes_on && d->retry_ms.is_null &&
                      !keeps_one_copy(s) && session_since_epoch(s) == 0;
}

static void keep_whole_history(struct pool *p, struct session *s)
{
    const struct fence_acquired context = {
        .run_id = s->run_id,
        .epoch = s->epoch,
        .revision = s->live.context_revision,
        .operations = {s->operations},
        .journal = {s->journal},
        .earlier = {s->earlier},
    };
    history_keep_whole(p->histories, &context);
    s->live.cached = true;
}

void resume_keep_history(struct pool *p, struct session *s)
{
    if (s->live.replays && !s->live.cached)
        keep_whole_history(p, s);
    if (!s->live.keep || s->live.cached || (s->live.resumed && !keeps_one_copy(s)))
        return;
    bool large = s->bytes + s->live.bytes >= VALUE_LARGE_BYTES || s->live.seen.wide;
    /* The lease began without a journal, so all rows after revision 0 are new. */
    if (s->history == NULL && large && s->config->kind == HANDLER_WORKER &&
        s->prev_run_id.is_null) {
        s->history = history_new(s->run_id);
        s->history->epoch = s->epoch;
    }
    if (s->history != NULL && s->config->kind == HANDLER_WORKER) {
        s->history->large |= large;
        if (s->live.seen.wide)
            s->history->seen = s->live.seen;
        s->history->has_undos |= s->has_undos;
        sent_signals_move(&s->history->sent, &s->live.sent);
    }
    history_keep(p->histories, s->history);
    s->history = NULL;
    s->live.cached = true;
}

void resume_note_write(struct session *s, const struct commit_request *r)
{
    session_advance(s, r->new_revision, r->decision.checkpoint.text);
    s->live.bytes += r->decision.journal.text.n;
    if (!s->live.replays)
        return;
    s->live.new_intents = r->decision.intent_n;
    text_reset(&s->live.new_row);
    if (!span_is_null(r->decision.journal.text))
        text_add_span(&s->live.new_row,
                      whole_history_row(s->run_id, s->revision, r->decision.journal.text, s->step));
}

void resume_park(struct pool *p, struct session *s)
{
    if (session_stopped(s) == SESSION_LOST) {
        step_end(p, s);
        return;
    }
    if (session_stopped(s) == SESSION_CANCELLED) {
        step_release(p, s); /* its concurrency key waits for the lease */
        return;
    }
    metric_add(METRIC_LIVE_WAITS, LABELS("parked"), 1);
    resume_keep_history(p, s);
    step_release(p, s);
}

static bool accepts_changes(const struct session *s)
{
    return s->live.keep && keeps_one_copy(s) &&
           (s->config->kind == HANDLER_WORKER || s->history != NULL);
}

static void replace_context(struct session *s, const struct fence_acquired *row, bool loaded)
{
    struct live_state *live = &s->live;
    live->changes_only = row->history_deferred && !loaded;
    if (live->changes_only)
        session_note_operations(s, s->operations);
    /* A whole history repeats what the lease has already received. */
    size_t repeated = live->replays ? s->operations.n : 0;
    live->bytes += row->operations.text.n > repeated ? row->operations.text.n - repeated : 0;
    session_replace(s, &s->operations, row->operations.text);
    session_replace(s, &s->signals, row->signals.text);
    session_replace(s, &s->woke_reason, row->woke_reason);
    session_replace(s, &s->journal, row->journal.text);
    if (loaded)
        session_replace(s, &s->earlier, row->earlier.text);
    live->context_revision = s->revision;
    s->as_of_us = row->as_of.us;
}

/* The session has its reservation and its context. It now looks as if it had just been leased. */
static void start_again(struct pool *p, struct session *s)
{
    capacity_set_lacks_slot(p->capacity, s, false);
    s->live.resumed = true;
    s->live.cached = false;
    s->live.keep = false;
    s->live.replays = false;
    s->phase = SESSION_START;
    s->failures = 0;
    s->takeover = false;
    s->had_error = false;
    s->has_saved = false;
    s->traced = false;
    s->handler_us = 0;
    s->step_started_us = 0;
    STOP_POINT("live.resumed");
    step_start(p, s);
}

static void resume(struct pool *p, struct session *s, const struct fence_acquired *row, bool loaded)
{
    replace_context(s, row, loaded);
    metric_add(METRIC_LIVE_WAITS, LABELS("resumed"), 1);
    start_again(p, s);
}

static struct span journal_after_write(const struct session *s, struct arena *arena)
{
    return whole_history_append(s->journal, text_span(&s->live.new_row), arena);
}

void resume_after_step(struct pool *p, struct session *s, const struct commit_request *r)
{
    bool paused = span_eq_text(r->code, "paused");
    resume_note_write(s, r);
    session_replace(s, &s->journal, journal_after_write(s, s->step));
    session_replace(s, &s->woke_reason, SPAN_NULL);
    s->live.context_revision = s->revision;
    if (!paused && live_is_current(p->live, s) && capacity_resume(p->capacity, s)) {
        start_again(p, s);
        return;
    }
    resume_keep_history(p, s);
    step_release(p, s);
}

/* Adds the session's history to an update. False if the update lacks an operation that is new or
 * was unsettled, because the run did not wait for it. */
static bool add_history(const struct session *s, struct fence_acquired *row, struct arena *arena)
{
    struct merged_operations merged;
    if (!s->live.replays ||
        !whole_history_merge(s->operations, row->operations.text, arena, &merged) ||
        merged.added != s->live.new_intents || merged.outdated > 0)
        return false;
    row->operations.text = merged.text;
    row->journal.text = journal_after_write(s, arena);
    row->history_deferred = false;
    return true;
}

static bool must_park(const struct pool *p, const struct fence_update *update)
{
    size_t bytes = update->row.operations.text.n + update->row.signals.text.n;
    if (bytes >= VALUE_LARGE_BYTES && pool_free_bytes(p) <= 0)
        return true;
    return update->row.outcome != OUTCOME_OK || !update->may_stay ||
           update->row.sealed != SEAL_OPENED;
}

bool resume_at_once(struct pool *p, struct session *s, const struct fence_update *update)
{
    if (must_park(p, update)) {
        resume_park(p, s);
        return true;
    }
    struct fence_acquired row = update->row;
    bool lacks_history = row.history_deferred && !accepts_changes(s);
    struct arena *arena CLEANUP(arena_drop) = lacks_history ? arena_new() : NULL;
    if ((lacks_history && !add_history(s, &row, arena)) || !capacity_resume(p->capacity, s))
        return false;
    resume(p, s, &row, false);
    return true;
}

void resume_or_park(struct pool *p, struct session *s, struct fence_update *update,
                    struct arena *arena)
{
    struct fence_acquired *row = &update->row;
    if (row->outcome == OUTCOME_LOST) {
        step_end(p, s);
        return;
    }
    if (row->outcome == OUTCOME_TERMINAL) {
        step_release(p, s); /* its undos, retry and concurrency key wait for the lease */
        return;
    }
    if (resume_at_once(p, s, update))
        return;
    if (!row->history_deferred || accepts_changes(s) || !capacity_resume(p->capacity, s)) {
        resume_park(p, s);
        return;
    }
    if (s->live.replays)
        keep_whole_history(p, s);
    history_free(s->history);
    s->history = *history_load(p->histories, p->acquire_fence, row, 1, pool_free_bytes(p), arena);
    s->live.keep = false;
    if (s->history->outcome == OUTCOME_OK && row->sealed == SEAL_OPENED)
        resume(p, s, row, true);
    else
        resume_park(p, s);
}
