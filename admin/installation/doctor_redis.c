// Checks of Redis: the pre-filter and streams.
#include "admin/installation/doctor_int.h"

#include "base/metric.h"
#include "fence/prefilter.h"
#include "fence/streams/trial.h"

// One key nobody else uses: whether it was won says whether Redis answers.
void check_redis(struct doctor *d)
{
    if (*d->cfg->redis.url == '\0') {
        found(d, VERDICT_OK, "redis", NULL, "not configured: no streams, and no pre-filter");
        return;
    }
    struct prefilter *p;
    if (prefilter_open(d->cfg, &p) != OUTCOME_OK) {
        found(d, VERDICT_FAIL, "redis", "correct redis.url", "redis.url cannot be used");
        return;
    }
    struct prefilter_key key = {.run_id = uuid_v4(), .epoch = 1, .token = SPAN_LIT("doctor")};
    bool go;
    prefilter_take(p, &key, 1, &go);
    bool won = metric_read(METRIC_PREFILTER, LABELS("won")) > 0;
    prefilter_drop(p, &key, 1);
    prefilter_close(p);
    if (!won) {
        found(d, VERDICT_WARN, "redis", "start Redis, or correct redis.url",
              "no response; pods continue without Redis (redis.on_failure)");
        return;
    }
    const char *problem = stream_trial(d->cfg, d->arena);
    if (problem != NULL)
        found(d, VERDICT_WARN, "redis",
              "allow scripts and the read and write commands on the keys under redis.prefix, and "
              "check that Redis has free memory",
              "streams do not work, so chunks and log lines are lost: %s", problem);
    else
        found(d, VERDICT_OK, "redis", NULL, "connected");
}
