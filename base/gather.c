/* The load that the writing threads put on PostgreSQL, and the waits that follow from it. */
#include "base/gather.h"

#include <stdatomic.h>

#include "base/clock.h"

enum {
    PERIOD_US = 100 * 1000,
    /* Of one core, summed over the four writers. Gathering lowers the load that it reacts to, so
     * the thresholds are far apart; otherwise a steady rate would turn it on and off. */
    ON_PERCENT = 80,
    OFF_PERCENT = 25,
    INTERVAL_US = 30 * 1000,
    FOLLOW_US = 6000,
    GAP_US = 2000, /* a longer pause between two items ends their group */
    LARGE_BATCH = 32,
};

static _Atomic int64_t busy_us, period_began_us, on_until_us, last_batch_us, follow_until_us;

void gather_note_write(int64_t execution_us, int64_t now_us)
{
    atomic_fetch_add(&busy_us, execution_us);
    int64_t period_began = atomic_load(&period_began_us), period_us = now_us - period_began;
    if (period_us < PERIOD_US ||
        !atomic_compare_exchange_strong(&period_began_us, &period_began, now_us))
        return;
    int64_t percent = atomic_exchange(&busy_us, 0) * 100 / period_us;
    bool on = percent >= (gather_is_on(now_us) ? OFF_PERCENT : ON_PERCENT);
    atomic_store(&on_until_us, on ? now_us + 3 * (int64_t)PERIOD_US : 0);
}

bool gather_is_on(int64_t now_us)
{
    return now_us < atomic_load(&on_until_us);
}

static size_t take_more(struct queue *queue, void **items, size_t n, size_t max, int64_t until_us,
                        int64_t gap_us)
{
    while (n > 0 && n < max && n < LARGE_BATCH) {
        int64_t left_us = until_us - clock_mono_us();
        if (left_us <= 0)
            break;
        size_t more =
            queue_pop_many(queue, items + n, max - n, left_us < gap_us ? left_us : gap_us);
        if (more == 0)
            break;
        n += more;
    }
    return n;
}

size_t gather_records(struct queue *queue, void **items, size_t n, size_t max)
{
    if (n == 0 || !gather_is_on(clock_mono_us()))
        return n;
    n = take_more(queue, items, n, max, atomic_load(&last_batch_us) + INTERVAL_US, INTERVAL_US);
    int64_t now_us = clock_mono_us();
    atomic_store(&last_batch_us, now_us);
    /* A backlog fills its batches without help. */
    if (n > 1)
        atomic_store(&follow_until_us, n < LARGE_BATCH ? now_us + PERIOD_US : 0);
    return n;
}

bool gather_has_followers(void)
{
    return clock_mono_us() < atomic_load(&follow_until_us);
}

size_t gather_followers(struct queue *queue, void **items, size_t n, size_t max)
{
    if (!gather_has_followers())
        return n;
    return take_more(queue, items, n, max, clock_deadline_us(FOLLOW_US), GAP_US);
}
