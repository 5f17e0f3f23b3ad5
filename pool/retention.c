#include "pool/retention_int.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "fence/calls/retention.h"

#define PAUSE_US (5 * CLOCK_SECOND)
// Every pass rereads the old runs that must stay. This keeps that work to 1 % of the time.
enum { PAUSE_PER_WASTED_US = 100 };

int64_t retention_step(struct retention_pass *pass, struct fence *fence, struct arena *arena)
{
    int64_t started_us = clock_mono_us();
    if (pass->next_us == 0)
        pass->next_us = started_us + PAUSE_US;
    if (started_us < pass->next_us)
        return pass->next_us;

    const struct retention_sweep_in in = {pass->cursor[0] ? span_of(pass->cursor) : SPAN_NULL};
    struct retention_sweep_row *row;
    size_t n;
    enum outcome outcome = fence_call(fence, &retention_sweep, &in, NULL, arena, &row, &n);
    if (outcome != OUTCOME_OK || n != 1) {
        if (outcome != OUTCOME_DB_DOWN)
            log_event(LOG_WARN, "retention.failed", LOG_OUTCOME(outcome),
                      LOG_TEXT("detail", fence_error(fence)));
        pass->next_us = clock_deadline_us(PAUSE_US);
        return pass->next_us;
    }
    metric_add(METRIC_SWEEP, LABELS("runs_purged"), (uint64_t)row->runs);

    int64_t took_us = clock_mono_us() - started_us;
    if (!span_is_null(row->next_cursor)) {
        (void)snprintf(pass->cursor, sizeof pass->cursor, "%.*s", SPAN_ARG(row->next_cursor));
        pass->wasted_us += row->runs == 0 ? took_us : 0;
    }
    if (row->more) // a backlog gets at most half of this connection's time
        pass->next_us = clock_deadline_us(took_us);
    else
        *pass = (struct retention_pass){
            .next_us = clock_deadline_us(PAUSE_US + PAUSE_PER_WASTED_US * pass->wasted_us)};
    return pass->next_us;
}
