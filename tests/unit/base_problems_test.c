// When a logged event counts as a lasting problem.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "base/problems.h"

static void note(int64_t second, const char *event, const char *function)
{
    problem_note_at(second * CLOCK_SECOND, event,
                    (const struct log_field[]){LOG_TEXT("function", function), LOG_END});
}

static size_t counted(int64_t second, const char *event)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct problem *all;
    size_t n = problems_list(second * CLOCK_SECOND, arena, &all), found = 0;
    for (size_t i = 0; i < n; i++)
        found += strcmp(all[i].event, event) == 0;
    return found;
}

static void a_retry_counts_after_a_minute_and_until_it_stops(void **state)
{
    (void)state;
    const char *event = "postgres.call_failed";
    for (int64_t second = 100; second < 160; second += 5)
        note(second, event, "commit_step");
    assert_int_equal(counted(160, event), 0);
    note(160, event, "commit_step");
    assert_int_equal(counted(179, event), 1);
    assert_int_equal(counted(180, event), 0);
}

static void separate_brief_failures_do_not_add_up(void **state)
{
    (void)state;
    const char *event = "postgres.call_failed";
    for (int64_t second = 1000; second < 2000; second += 30) {
        note(second, event, "claim");
        assert_int_equal(counted(second, event), 0);
    }
}

static void subjects_are_limited_and_end_separately(void **state)
{
    (void)state;
    const char *event = "worker.not_admitted";
    for (int i = 0; i < 20; i++) {
        char service[16];
        (void)snprintf(service, sizeof service, "s%d", i);
        problem_note_at(0, event,
                        (const struct log_field[]){LOG_TEXT("service", service), LOG_END});
    }
    assert_int_equal(counted(1, event), 8);
    problem_end(event, "s3");
    assert_int_equal(counted(1, event), 7);
    assert_int_equal(counted(600, event), 0);
}

static void a_warning_below_the_log_level_is_kept_without_its_task_id(void **state)
{
    (void)state;
    log_set_level(LOG_ERROR);
    log_event(LOG_WARN, "timeout.forced", LOG_TEXT("topic", "orders"),
              LOG_TEXT("task_id", "ann@example.com"), LOG_TEXT("detail", "one\nline"),
              LOG_INT("offset", 7));
    log_event(LOG_WARN, "lease.lost");
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct problem *all;
    assert_int_equal(problems_list(clock_mono_us(), arena, &all), 1);
    assert_string_equal(all->subject, "orders");
    assert_string_equal(all->detail, "one?line; offset 7");
    assert_true(all->keep_ms > 3000000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_warning_below_the_log_level_is_kept_without_its_task_id),
        cmocka_unit_test(a_retry_counts_after_a_minute_and_until_it_stops),
        cmocka_unit_test(separate_brief_failures_do_not_add_up),
        cmocka_unit_test(subjects_are_limited_and_end_separately)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
