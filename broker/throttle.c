// Reports the delays that Kafka's quotas impose; see throttle_int.h.
#include "broker/throttle_int.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/outage.h"

enum { LOG_INTERVAL_S = 60, LONGEST_REQUEST_MS = 2000 };

// A quota applies to a user or client ID, which all clients of the process share.
static _Atomic int64_t muted_until_us, next_log_us;

static void on_throttle(rd_kafka_t *rk, const char *broker_name, int32_t broker_id, int delay_ms,
                        void *opaque)
{
    (void)broker_name, (void)opaque;
    if (delay_ms <= 0)
        return;
    bool fetches = rd_kafka_type(rk) == RD_KAFKA_CONSUMER;
    int64_t until_us = clock_deadline_us(delay_ms * CLOCK_MS);
    if (until_us > atomic_load(&muted_until_us))
        atomic_store(&muted_until_us, until_us);
    char detail[64];
    (void)snprintf(detail, sizeof detail, "broker %d delays requests by %d ms", (int)broker_id,
                   delay_ms);
    outage_note_until(fetches ? OUTAGE_FETCH_QUOTA : OUTAGE_PRODUCE_QUOTA, detail, until_us);
    if (clock_mono_us() < atomic_load(&next_log_us))
        return;
    atomic_store(&next_log_us, clock_deadline_us(LOG_INTERVAL_S * CLOCK_SECOND));
    log_event(LOG_WARN, "kafka.throttled", LOG_TEXT("direction", fetches ? "fetch" : "produce"),
              LOG_TEXT("detail", detail));
}

void broker_throttle_use(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_throttle_cb(conf, on_throttle);
}

bool broker_throttle_explains(rd_kafka_resp_err_t err)
{
    int64_t until_us = atomic_load(&muted_until_us);
    return (err == RD_KAFKA_RESP_ERR__TIMED_OUT || err == RD_KAFKA_RESP_ERR__TIMED_OUT_QUEUE) &&
           until_us > 0 && clock_mono_us() < until_us + LONGEST_REQUEST_MS * CLOCK_MS;
}
