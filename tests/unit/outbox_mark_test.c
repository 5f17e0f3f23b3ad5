// From where the relay reads: never behind a sequence that can still appear.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "outbox/relay/relay_mark_int.h"

enum { NOW_US = 1000 };

static struct relay_mark begun(void)
{
    struct relay_mark mark = {0};
    assert_int_equal(relay_mark_after(&mark, NOW_US), 0);
    return mark;
}

static void it_moves_once_every_older_transaction_has_ended(void **state)
{
    (void)state;
    struct relay_mark mark = begun();
    relay_mark_move(&mark, 10, 100, 101);
    relay_mark_move(&mark, 20, 103, 104); // the read after that batch's delete
    assert_int_equal(relay_mark_after(&mark, NOW_US), 0);
    relay_mark_move(&mark, 30, 103, 110); // one from before is open
    assert_int_equal(relay_mark_after(&mark, NOW_US), 0);
    relay_mark_move(&mark, 40, 104, 112);
    assert_int_equal(relay_mark_after(&mark, NOW_US), 10);
    relay_mark_move(&mark, 50, 113, 114); // 40 is marked, as of this read
    relay_mark_move(&mark, 60, 114, 116);
    assert_int_equal(relay_mark_after(&mark, NOW_US), 40);
}

// 100 has drawn 5 and is open; 99 draws 6 and commits: the read names 100 as the next to begin.
static void a_transaction_that_the_read_calls_the_next_may_be_open(void **state)
{
    (void)state;
    struct relay_mark mark = begun();
    relay_mark_move(&mark, 6, 100, 100);
    relay_mark_move(&mark, 7, 100, 103);
    relay_mark_move(&mark, 8, 100, 105);
    relay_mark_move(&mark, 9, 100, 107);
    assert_int_equal(relay_mark_after(&mark, NOW_US), 0);
}

static void rows_that_a_short_read_did_not_reach_hold_it_back(void **state)
{
    (void)state;
    struct relay_mark mark = begun();
    relay_mark_move(&mark, 100, 10, 11);
    relay_mark_move(&mark, 110, 12, 13);
    relay_mark_move(&mark, 50, 20, 21); // late ones, more than the read could take
    assert_int_equal(relay_mark_after(&mark, NOW_US), 0);
    relay_mark_move(&mark, 120, 22, 23);
    assert_int_equal(relay_mark_after(&mark, NOW_US), 100);
}

static void once_a_minute_everything_is_read(void **state)
{
    (void)state;
    struct relay_mark mark = {.low = 7};
    assert_int_equal(relay_mark_after(&mark, NOW_US), 0);
    assert_int_equal(relay_mark_after(&mark, NOW_US + 59 * 1000 * 1000), 7);
    assert_int_equal(relay_mark_after(&mark, NOW_US + 60 * 1000 * 1000), 0);
    assert_int_equal(relay_mark_after(&mark, NOW_US + 61 * 1000 * 1000), 7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_moves_once_every_older_transaction_has_ended),
        cmocka_unit_test(a_transaction_that_the_read_calls_the_next_may_be_open),
        cmocka_unit_test(rows_that_a_short_read_did_not_reach_hold_it_back),
        cmocka_unit_test(once_a_minute_everything_is_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
