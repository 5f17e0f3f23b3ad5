// Remembers the recent failures of each dependency.
#include "base/outage.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/lock.h"

#define CONFIRM_US (4 * CLOCK_SECOND)
#define FORGET_US (60 * CLOCK_SECOND)
enum { DETAIL_SIZE = 200 };

static struct lock lock = LOCK_INIT;
static struct outage {
    int64_t since_us, until_us;
    bool confirmed;
    char detail[DETAIL_SIZE];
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

const char *outage_name(enum outage_kind kind)
{
    static const char *const names[] = {[OUTAGE_KAFKA] = "Kafka",
                                        [OUTAGE_REDIS] = "Redis",
                                        [OUTAGE_REGISTRY] = "Schema Registry",
                                        [OUTAGE_ISOLATION] = "Crash isolation"};
    return names[kind];
}
