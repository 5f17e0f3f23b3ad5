#include "base/startup.h"

#include "base/clock.h"
#include "base/lock.h"

static struct lock lock = LOCK_INIT;
static struct condition changed;
static int64_t until_us; /* monotonic; 0 before the first hold */

void startup_hold(int64_t limit_us)
{
    LOCK_SCOPE(&lock);
    if (until_us == 0)
        condition_init(&changed);
    until_us = clock_deadline_us(limit_us);
}

void startup_release(void)
{
    int64_t now_us = clock_mono_us();
    LOCK_SCOPE(&lock);
    if (now_us < until_us) {
        until_us = now_us;
        condition_broadcast(&changed);
    }
}

void startup_wait(void)
{
    LOCK_SCOPE(&lock);
    while (clock_mono_us() < until_us)
        (void)condition_wait_until(&changed, &lock, until_us);
}
