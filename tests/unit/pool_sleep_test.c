/* A thread of the pool that sleeps by the clock sleeps through nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "pool/pool_int.h"

static struct pool pool;

/* Somebody wakes it after it looked around and before it sleeps: it would sleep for ever. */
static void a_wake_before_the_sleep_is_heard(void **state)
{
    (void)state;
    uint64_t wakes = pool_wakes(&pool);
    pool_wake_sleepers(&pool);
    pool_sleep_until(&pool, wakes, CLOCK_FOREVER);
    assert_int_equal(pool_wakes(&pool), wakes + 1);
}

static void a_sleep_that_nobody_ends_is_over_in_time(void **state)
{
    (void)state;
    uint64_t wakes = pool_wakes(&pool);
    int64_t deadline_us = clock_deadline_us(20 * CLOCK_MS);
    pool_sleep_until(&pool, wakes, deadline_us);
    assert_in_range(clock_mono_us(), deadline_us, deadline_us + 15 * CLOCK_SECOND);
    assert_int_equal(pool_wakes(&pool), wakes);
}

int main(void)
{
    lock_init(&pool.sleep_lock);
    condition_init(&pool.wake_sleepers);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wake_before_the_sleep_is_heard),
        cmocka_unit_test(a_sleep_that_nobody_ends_is_over_in_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
