/* How long a waiting run stays live, on a simulated clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "pool/run/pace_int.h"

static struct pace pace;
static int64_t now_us;

static int reset(void **state)
{
    (void)state;
    pace = (struct pace){.live_us = CLOCK_SECOND, .max_running = 1000};
    now_us = 0;
    return 0;
}

/* Ends waits at a steady rate on a full pod, which scans every 50 ms. Returns the last limits. */
static struct wait_limits advance(int ms, int per_second, bool live)
{
    struct wait_limits limits = {0};
    for (int elapsed = 0; elapsed < ms; elapsed += 50) {
        for (int i = 0; i < per_second / 20; i++)
            pace_note_end(&pace, live, now_us);
        now_us += 50 * CLOCK_MS;
        limits = pace_limits(&pace, true, now_us);
    }
    return limits;
}

static void limits_are(struct wait_limits limits, int64_t queued_ms, int64_t other_ms)
{
    assert_int_equal(limits.queued_us, queued_ms * CLOCK_MS);
    assert_int_equal(limits.other_us, other_ms * CLOCK_MS);
}

static void a_slow_queue_parks_its_runs(void **state)
{
    (void)state;
    limits_are(advance(10000, 180, true), 1000, 250);
    limits_are(pace_limits(&pace, false, now_us), 1000, 1000);
}

static void queued_calls_outlast_a_pause_but_not_a_stall(void **state)
{
    (void)state;
    limits_are(advance(60000, 400, true), 5000, 5000);
    limits_are(advance(800, 0, true), 5000, 250);
    limits_are(advance(200, 0, true), 1000, 250);
}

static void results_of_parked_runs_keep_only_queued_calls_live(void **state)
{
    (void)state;
    limits_are(advance(60000, 0, false), 1000, 250);
    limits_are(advance(400, 400, false), 5000, 250);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_slow_queue_parks_its_runs, reset),
        cmocka_unit_test_setup(queued_calls_outlast_a_pause_but_not_a_stall, reset),
        cmocka_unit_test_setup(results_of_parked_runs_keep_only_queued_calls_live, reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
