#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/startup.h"

static void *wait_and_record(void *returned_us)
{
    startup_wait();
    *(int64_t *)returned_us = clock_mono_us();
    return NULL;
}

static void a_release_wakes_the_waiter(void **state)
{
    (void)state;
    int64_t returned_us = 0;
    pthread_t waiter = 0;
    startup_hold(CLOCK_FOREVER);
    assert_true(thread_start(&waiter, "waiter", wait_and_record, &returned_us));
    int64_t earliest_us = clock_mono_us();
    startup_release();
    thread_join(waiter);
    assert_true(returned_us >= earliest_us);
}

static void a_hold_ends_at_its_limit(void **state)
{
    (void)state;
    int64_t earliest_us = clock_deadline_us(20 * CLOCK_MS);
    startup_hold(20 * CLOCK_MS);
    startup_wait();
    assert_true(clock_mono_us() >= earliest_us);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_release_wakes_the_waiter),
        cmocka_unit_test(a_hold_ends_at_its_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
