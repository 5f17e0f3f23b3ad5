/* Registers the names of a build that has connected and is not served yet. */
#include "base/clock.h"
#include "base/log.h"
#include "pool/names_int.h"
#include "pool/pool.h"

enum { TIMEOUT_MS = 2000 };

void pool_declare(const struct config *cfg)
{
    struct names *names = names_new(cfg, false);
    struct fence *fence = NULL;
    enum outcome outcome = fence_open(cfg, "declare", TIMEOUT_MS, &fence);
    if (outcome == OUTCOME_OK)
        outcome = fence_connect(fence, TIMEOUT_MS * CLOCK_MS);
    if (outcome == OUTCOME_OK)
        outcome = names_register(names, fence);
    if (outcome != OUTCOME_OK)
        log_event(LOG_WARN, "build.report_failed", LOG_OUTCOME(outcome));
    fence_close(fence);
    names_free(names);
}
