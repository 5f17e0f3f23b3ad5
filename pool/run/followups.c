#include "pool/run/followups_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "fence/calls/flow.h"
#include "fence/calls/followups.h"
#include "pool/wake/notices_int.h"

#define IDLE_US (500 * CLOCK_MS)
#define RETRY_US (10 * CLOCK_MS)
#define WARN_EVERY_US (30 * CLOCK_SECOND)
enum { HINTS_MAX = 8 };

void followups_announce(struct pool *p)
{
    if (!atomic_exchange(&p->followups_announced, true))
        hints_wake(p->hints);
}

static void warn(struct followups *state, struct span detail)
{
    if (clock_mono_us() < state->quiet_until_us)
        return;
    state->quiet_until_us = clock_deadline_us(WARN_EVERY_US);
    log_event(LOG_WARN, "followups.failed", LOG_SPAN("detail", detail));
}

static int64_t next_pause_us(int64_t last_us, const struct fence_followups *batch)
{
    if (batch->applied > 0)
        return 0; /* one follow-up often causes another */
    int64_t backoff_us = 2 * last_us + RETRY_US;
    return batch->found > 0 && backoff_us < IDLE_US ? backoff_us : IDLE_US;
}

/* Adds a round of flow control to the batch. Returns the time until the next one is due. */
static int64_t control_flow(struct followups *state, struct pool *p, struct arena *arena,
                            struct fence_followups *batch)
{
    struct fence_flow flow;
    enum outcome o =
        fence_flow(p->acquire_fence, p->cfg, (int32_t)p->cfg->ingest.batch, arena, &flow);
    if (o != OUTCOME_OK && fence_is_connected(p->acquire_fence))
        warn(state, span_of(fence_error(p->acquire_fence)));
    if (!span_is_null(flow.unreadable))
        warn(state, flow.unreadable);
    batch->applied += flow.applied;
    if (flow.due.n > batch->due.n)
        batch->due = flow.due;
    if (flow.wait_ms.is_null)
        return IDLE_US;
    batch->found += flow.wait_ms.v == 0; /* work is left, so back off if there is no progress */
    return flow.wait_ms.v > 0 ? flow.wait_ms.v * CLOCK_MS : IDLE_US;
}

bool followups_poll(struct followups *state, struct pool *p, struct arena *arena)
{
    if (atomic_exchange(&p->followups_announced, false))
        state->pause_us = 0;
    else if (clock_mono_us() < state->next_us)
        return false;
    else if (state->idle && !poll_admit(&state->poll, "followups", IDLE_US)) {
        state->next_us = clock_deadline_us(IDLE_US);
        return false;
    }
    struct fence_followups batch;
    enum outcome o = fence_followups(p->acquire_fence, (int32_t)p->cfg->pool.batch, arena, &batch);
    if (o != OUTCOME_OK && fence_is_connected(p->acquire_fence))
        warn(state, span_of(fence_error(p->acquire_fence)));
    if (!span_is_null(batch.unreadable))
        warn(state, batch.unreadable);
    int64_t flow_us = batch.flow ? control_flow(state, p, arena, &batch) : IDLE_US;
    state->idle = o == OUTCOME_OK && !batch.flow && batch.found == 0 && batch.applied == 0;
    if (!state->idle)
        poll_release(&state->poll);
    state->pause_us = next_pause_us(state->pause_us, &batch);
    state->next_us = clock_deadline_us(flow_us < state->pause_us ? flow_us : state->pause_us);
    if (batch.flow && batch.found == 0)
        state->pause_us = 0;
    if (batch.applied > 0) {
        pool_tell_events(p);
        notices_announce(p);
    }
    for (size_t i = 0; i < batch.due.n && i < HINTS_MAX; i++)
        hint_others(p, batch.due.v[i], 0);
    return batch.due.n > 0;
}
