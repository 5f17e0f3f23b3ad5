/* Gathering follows the load of the writers, and makes batches larger only while it is on. */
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
        gather_note_write(percent * 100, now_us);
    }
    return now_us;
}

static void it_is_on_only_under_a_high_load(void **state)
{
    (void)state;
    int64_t now_us = work(clock_mono_us(), 60);
    assert_false(gather_is_on(now_us));
    now_us = work(now_us, 200);
    assert_true(gather_is_on(now_us));
    now_us = work(now_us, 35); /* the load that gathering leaves */
    assert_true(gather_is_on(now_us));
    assert_false(gather_is_on(now_us + CLOCK_SECOND)); /* the writes have stopped */
    now_us = work(now_us, 20);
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

/* Gathers for a batch of `n` while two more items wait. Returns the new count. */
static size_t gathered(size_t (*gather)(struct queue *, void **, size_t, size_t), size_t n,
                       size_t max)
{
    struct queue *queue = queue_new(4);
    void *items[64] = {0};
    assert_true(queue_force_push(queue, items) && queue_force_push(queue, items));
    size_t count = gather(queue, items, n, max);
    assert_int_equal(count + queue_len(queue), n + 2);
    while (queue_pop(queue, 0) != NULL)
        continue;
    queue_free(queue);
    return count;
}

/* The windows last milliseconds, so a busy machine can miss one. */
static void await_followers(void)
{
    int64_t until_us = clock_deadline_us(60 * CLOCK_SECOND);
    while (gathered(gather_records, 1, 3) != 3 || gathered(gather_followers, 1, 3) != 3)
        assert_true(clock_mono_us() < until_us);
}

static void records_are_gathered_and_pass_the_later_threads_together(void **state)
{
    (void)state;
    (void)work(work(clock_mono_us() + 3600 * CLOCK_SECOND, 200), 200); /* on for an hour */
    await_followers();
    assert_int_equal(gathered(gather_records, 0, 8), 0); /* an idle thread does not wait here */
    assert_true(gathered(gather_records, 1, 2) <= 2);

    /* A backlog fills its batches, so nothing waits for it. */
    await_followers();
    assert_int_equal(gathered(gather_records, 32, 64), 32);
    assert_false(gather_has_followers());
    assert_int_equal(gathered(gather_followers, 1, 8), 1);
}

static void intake_stores_one_batch_in_each_interval(void **state)
{
    (void)state;
    int64_t start_us = clock_mono_us();
    for (int i = 0; i < 4; i++)
        assert_true(gathered(gather_records, 1, 8) >= 1);
    assert_true(clock_mono_us() - start_us >= 3 * (29 * CLOCK_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_is_on_only_under_a_high_load),
        cmocka_unit_test(nothing_is_gathered_while_it_is_off),
        cmocka_unit_test(records_are_gathered_and_pass_the_later_threads_together),
        cmocka_unit_test(intake_stores_one_batch_in_each_interval),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
