/* Decides how long a waiting run stays live. */
#include "pool/run/pace_int.h"

#include "base/clock.h"

#define WINDOW_US (200 * CLOCK_MS)
enum { FULL_DIVISOR = 4, BUSY_FACTOR = 5, BUSY_SHARE = 20 };

/* moving_until_us stays ahead of the clock while a full pod's calls would all finish within the
 * longest limit. Its lead bridges a pause. Parked runs count because their calls are the oldest in
 * a tool's queue: without them, a pod that had begun to park would never see a wait end. */
void pace_note_end(struct pace *pace, bool live, int64_t now_us)
{
    pace->resumed += live ? 1 : 0;
    int64_t lead_us = pace->moving_until_us > now_us ? pace->moving_until_us - now_us : 0;
    lead_us += BUSY_FACTOR * pace->live_us / pace->max_running;
    pace->moving_until_us = now_us + (lead_us < pace->live_us ? lead_us : pace->live_us);
}

static bool is_busy(struct pace *pace, int64_t now_us)
{
    int64_t elapsed_us = now_us - pace->window_us;
    bool enough = pace->resumed > pace->max_running / BUSY_SHARE;
    if (elapsed_us < WINDOW_US)
        return pace->busy || enough;
    pace->busy = enough && elapsed_us < 3 * WINDOW_US;
    pace->window_us = now_us;
    pace->resumed = 0;
    return pace->busy;
}

/* While waits end quickly, the pod is saturated and not blocked. Parking would then admit more runs
 * and lengthen every wait. Otherwise a full pod needs the leases of its waiting runs, but admitting
 * further runs would not shorten a tool's queue. */
struct wait_limits pace_limits(struct pace *pace, bool full, int64_t now_us)
{
    int64_t longest_us = BUSY_FACTOR * pace->live_us;
    if (is_busy(pace, now_us))
        return (struct wait_limits){longest_us, longest_us};
    return (struct wait_limits){
        .queued_us = now_us < pace->moving_until_us ? longest_us : pace->live_us,
        .other_us = full ? pace->live_us / FULL_DIVISOR : pace->live_us,
    };
}
