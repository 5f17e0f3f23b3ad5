#include "pool/event_expiry_int.h"

#include "base/log.h"
#include "base/metric.h"
#include "fence/calls/keyed_events.h"

bool event_expiry_step(struct fence *fence, int32_t limit, struct arena *arena)
{
    struct fence_expired_events row;
    enum outcome o = fence_expire_events(fence, limit, arena, &row);
    if (o != OUTCOME_OK && o != OUTCOME_DB_DOWN)
        log_event(LOG_WARN, "events.expiry_failed", LOG_OUTCOME(o),
                  LOG_TEXT("detail", fence_error(fence)));
    for (size_t i = 0; i < row.unclaimed.n; i++)
        metric_add(METRIC_EVENTS_UNCLAIMED, LABELS(arena_dup_text(arena, row.unclaimed.v[i])), 1);
    return row.expired >= limit;
}
