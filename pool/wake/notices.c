#include "pool/wake/notices_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "pool/handlers/handler_int.h"

#define POLL_US (50 * CLOCK_MS)

void notices_expect(struct pool *p)
{
    if (!atomic_exchange(&p->notices_expected, true))
        hints_wake(p->hints);
}

void notices_announce(struct pool *p)
{
    if (atomic_load(&p->notices_expected) && !atomic_exchange(&p->notices_announced, true))
        hints_wake(p->hints);
}

static bool apply(struct pool *p, const struct fence_notice *notice)
{
    if (!notice->cancelled)
        return live_notice(p->live, notice->run_id);
    int64_t epoch = sessions_cancel(p->sessions, notice->run_id, p->steps);
    if (epoch == 0)
        return false;
    log_event(LOG_INFO, "run.ended", LOG_UUID("run_id", notice->run_id), LOG_INT("epoch", epoch),
              LOG_OUTCOME(OUTCOME_TERMINAL));
    handlers_nudge(p);
    return true;
}

static void take(struct notices *state, struct pool *p, struct arena *arena)
{
    while (state->early_n > 0)
        (void)apply(p, &state->early[--state->early_n]);
    struct fence_notice *rows = NULL;
    size_t n = 0;
    enum outcome o = fence_take_notices(p->acquire_fence, arena, &rows, &n);
    if (o != OUTCOME_OK) {
        if (!state->lost && fence_is_connected(p->acquire_fence))
            log_event(LOG_WARN, "live.notices_failed", LOG_OUTCOME(o),
                      LOG_TEXT("detail", fence_error(p->acquire_fence)));
        state->lost = true;
        return;
    }
    for (size_t i = 0; i < n; i++)
        if (!apply(p, &rows[i]) && state->early_n < COUNT_OF(state->early))
            state->early[state->early_n++] = rows[i];
    if (state->lost || state->generation != fence_generation(p->acquire_fence))
        live_notice_all(p->live);
    state->lost = false;
    state->generation = fence_generation(p->acquire_fence);
}

int64_t notices_poll(struct notices *state, struct pool *p, struct arena *arena)
{
    if (!atomic_load(&p->notices_expected))
        return CLOCK_FOREVER;
    /* Most runs end before the first poll, which then costs nothing. */
    if (state->next_us == 0)
        state->next_us = clock_deadline_us(POLL_US);
    if (!atomic_exchange(&p->notices_announced, false) && clock_mono_us() < state->next_us)
        return state->next_us;
    atomic_store(&p->notices_expected, false);
    if (sessions_count(p->sessions) == 0) {
        state->next_us = 0;
        return CLOCK_FOREVER;
    }
    atomic_store(&p->notices_expected, true);
    take(state, p, arena);
    state->next_us = clock_deadline_us(POLL_US);
    return state->next_us;
}
