/* The choice of a process after errors. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/clock.h"
#include "worker/worker_int.h"

static struct worker_process processes[3];
static const struct candidate idle[] = {{processes, 1}, {processes + 1, 1}, {processes + 2, 1}};
static const struct candidate busy[] = {{processes, 9}, {processes + 1, -2}, {processes + 2, 0}};

static struct place at(size_t process, uint8_t run)
{
    return (struct place){.process = processes + process, .handler = "export", .run_id.b[15] = run};
}

static void a_failing_run_visits_every_process_unless_the_others_are_full(void **state)
{
    (void)state;
    struct placement *p = placement_new();
    for (size_t i = 0; i < 31; i++) {
        assert_int_equal(placement_choose(p, at(0, 1), 0, idle, 3, 1), i % 3);
        placement_note_error(p, at(i % 3, 1), i == 0, 1);
    }
    assert_int_not_equal(placement_choose(p, at(0, 1), 2, idle, 3, 1), 0);
    assert_int_equal(placement_choose(p, at(0, 1), 0, busy, 3, 1), 0);
    placement_free(p);
}

static void a_suspect_gets_one_new_run_a_second_until_it_succeeds(void **state)
{
    (void)state;
    struct placement *p = placement_new();
    for (uint8_t run = 1; run <= 5; run++) {
        assert_int_equal(placement_choose(p, at(0, run), 0, busy, 3, 0), 0);
        placement_note_error(p, at(0, run), true, 0);
    }
    assert_int_equal(placement_choose(p, at(0, 6), 0, busy, 3, 1), 2);
    assert_int_equal(placement_choose(p, (struct place){.handler = "other"}, 0, busy, 3, 1), 0);
    assert_int_equal(placement_choose(p, at(0, 5), 0, busy, 3, CLOCK_SECOND), 2);
    assert_int_equal(placement_choose(p, at(0, 6), 0, busy, 3, CLOCK_SECOND), 0);
    assert_int_equal(placement_choose(p, at(0, 7), 0, busy, 3, CLOCK_SECOND), 2);
    bool trial;
    assert_int_equal(placement_suspects(p, at(0, 0), CLOCK_SECOND, &trial), 1);
    assert_false(trial);
    assert_int_equal(placement_suspects(p, at(0, 0), 10 * CLOCK_SECOND, &trial), 0);
    placement_note_success(p, at(0, 6), CLOCK_SECOND);
    assert_int_equal(placement_choose(p, at(0, 7), 0, busy, 3, CLOCK_SECOND), 0);
    placement_free(p);
}

static void trials_of_a_tool_grow_rarer_and_leave_its_namesake_alone(void **state)
{
    (void)state;
    struct placement *p = placement_new();
    struct place call = at(0, 0);
    call.is_call = true;
    int failed = 0;
    for (int64_t now_us = 0; now_us < 600 * CLOCK_SECOND; now_us += 100 * CLOCK_MS) {
        call.run_id.b[15]++;
        call.run_id.b[0] = (uint8_t)(call.run_id.b[0] + (call.run_id.b[15] == 0));
        if (placement_choose(p, call, 0, idle, 3, now_us) == 0) {
            placement_note_error(p, call, true, now_us);
            failed++;
        }
        assert_int_equal(
            placement_choose(p, (struct place){.handler = "export"}, 0, idle, 3, now_us), 0);
    }
    assert_in_range(failed, 15, 20);
    placement_free(p);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failing_run_visits_every_process_unless_the_others_are_full),
        cmocka_unit_test(a_suspect_gets_one_new_run_a_second_until_it_succeeds),
        cmocka_unit_test(trials_of_a_tool_grow_rarer_and_leave_its_namesake_alone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
