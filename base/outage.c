// Remembers the recent failures of each dependency.
#include "base/outage.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/metric.h"

#define CONFIRM_US (4 * CLOCK_SECOND)
#define FORGET_US (60 * CLOCK_SECOND)

static const struct {
    const char *name, *label;
} kinds[OUTAGE_KINDS] = {
    [OUTAGE_KAFKA] = {"Kafka", "kafka"},
    [OUTAGE_KAFKA_REPLICAS] = {"Kafka replication", "kafka_replication"},
    [OUTAGE_KAFKA_WRITES] = {"Kafka topic access", "kafka_topic_access"},
    [OUTAGE_KAFKA_TRANSACTIONS] = {"Kafka transaction access", "kafka_transaction_access"},
    [OUTAGE_KAFKA_BATCH] = {"Kafka decompression", "kafka_decompression"},
    [OUTAGE_DISK] = {"Database disk", "database_disk"},
    [OUTAGE_REDIS] = {"Redis", "redis"},
    [OUTAGE_REGISTRY] = {"Schema Registry", "schema_registry"},
    [OUTAGE_ISOLATION] = {"Crash isolation", "crash_isolation"},
    [OUTAGE_FETCH_QUOTA] = {"quota fetch", "fetch"},
    [OUTAGE_PRODUCE_QUOTA] = {"quota produce", "produce"},
};

static struct lock lock = LOCK_INIT;
static struct outage {
    int64_t since_us, until_us;
    bool confirmed;
    char detail[OUTAGE_DETAIL_SIZE];
} outages[OUTAGE_KINDS];

void outage_note(enum outage_kind kind, const char *detail)
{
    LOCK_SCOPE(&lock);
    struct outage *o = &outages[kind];
    int64_t now_us = clock_mono_us();
    if (now_us >= o->until_us)
        *o = (struct outage){.since_us = now_us, .detail = "no valid response"};
    o->until_us = now_us + FORGET_US;
    o->confirmed = now_us - o->since_us >= CONFIRM_US;
    if (detail != NULL)
        (void)snprintf(o->detail, sizeof o->detail, "%s", detail);
    for (char *c = o->detail; *c != '\0'; c++)
        if (*c < ' ' || *c > '~')
            *c = '?';
}

void outage_note_until(enum outage_kind kind, const char *detail, int64_t until_us)
{
    LOCK_SCOPE(&lock);
    struct outage *o = &outages[kind];
    *o = (struct outage){.until_us = until_us + FORGET_US, .confirmed = true};
    (void)snprintf(o->detail, sizeof o->detail, "%s", detail);
}

void outage_end(enum outage_kind kind)
{
    LOCK_SCOPE(&lock);
    outages[kind].until_us = 0;
}

const char *outage_detail(enum outage_kind kind, struct arena *arena)
{
    LOCK_SCOPE(&lock);
    const struct outage *o = &outages[kind];
    return o->confirmed && clock_mono_us() < o->until_us ? arena_dup_text(arena, span_of(o->detail))
                                                         : NULL;
}

const char *outage_last_error(enum outage_kind kind, struct arena *arena)
{
    LOCK_SCOPE(&lock);
    const struct outage *o = &outages[kind];
    return clock_mono_us() < o->until_us ? arena_dup_text(arena, span_of(o->detail)) : NULL;
}

const char *outage_name(enum outage_kind kind)
{
    return kinds[kind].name;
}

void outage_set_gauges(void)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (enum outage_kind kind = 0; kind < OUTAGE_KINDS; kind++)
        metric_set(kind < OUTAGE_FETCH_QUOTA ? METRIC_OUTAGE : METRIC_KAFKA_THROTTLED,
                   LABELS(kinds[kind].label), outage_detail(kind, arena) != NULL);
    if (outage_detail(OUTAGE_KAFKA, arena) != NULL)
        metric_forget(METRIC_KAFKA_LAG);
}
