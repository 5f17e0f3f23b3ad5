// Remembers the last failure of each dependency.
#include "base/outage.h"

#include <ctype.h>

#include "base/clock.h"
#include "base/lock.h"

#define OUTAGE_US (20 * CLOCK_SECOND)
enum { DETAIL_SIZE = 200 };

static struct lock lock = LOCK_INIT;
static struct {
    int64_t until_us;
    char detail[DETAIL_SIZE];
} outages[OUTAGE_KINDS];

void outage_note(enum outage_kind kind, const char *detail)
{
    LOCK_SCOPE(&lock);
    outages[kind].until_us = clock_deadline_us(OUTAGE_US);
    char *copy = outages[kind].detail;
    size_t n = 0;
    for (; n + 1 < DETAIL_SIZE && detail[n] != '\0'; n++)
        copy[n] = detail[n];
    copy[n] = '\0';
    for (size_t i = 0; i < n; i++)
        if (!isascii((unsigned char)copy[i]) || !isprint((unsigned char)copy[i]))
            copy[i] = '?';
}

const char *outage_detail(enum outage_kind kind, struct arena *arena)
{
    LOCK_SCOPE(&lock);
    return clock_mono_us() < outages[kind].until_us
               ? arena_dup_text(arena, span_of(outages[kind].detail))
               : NULL;
}

const char *outage_name(enum outage_kind kind)
{
    static const char *const names[] = {[OUTAGE_KAFKA] = "Kafka", [OUTAGE_REDIS] = "Redis"};
    return names[kind];
}
