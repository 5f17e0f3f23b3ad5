/* Gathering follows the load of the writers, and takes nothing more while it is off. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "base/gather.h"

/* Notes one second of writes at this percentage of one thread's time. Returns its end. */
static int64_t work(int64_t from_us, int64_t percent)
{
    int64_t now_us = from_us;
    for (int i = 0; i < 100; i++) {
        now_us += 10 * CLOCK_MS;
        gather_note_write(now_us - percent * 100, now_us);
    }
    return now_us;
}

static void it_is_on_only_under_a_high_load(void **state)
{
    (void)state;
    int64_t now_us = work(clock_mono_us(), 120);
    assert_false(gather_is_on(now_us));
    now_us = work(now_us, 200);
    assert_true(gather_is_on(now_us));
    now_us = work(now_us, 70); /* the load that gathering leaves */
    assert_true(gather_is_on(now_us));
    assert_false(gather_is_on(now_us + CLOCK_SECOND)); /* the writes have stopped */
    now_us = work(now_us, 30);
    assert_false(gather_is_on(now_us));
}

static void nothing_is_gathered_while_it_is_off(void **state)
{
    struct queue *queue = queue_new(4);
    void *items[4] = {state};
    assert_true(queue_force_push(queue, state));
    assert_int_equal(gather_records(queue, items, 1, 4), 1);
    assert_int_equal(gather_followers(queue, items, 1, 4), 1);
    assert_ptr_equal(queue_pop(queue, 0), state);
    queue_free(queue);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_is_on_only_under_a_high_load),
        cmocka_unit_test(nothing_is_gathered_while_it_is_off),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
