/* Which commits wait for a slot of their tool, and when they stop waiting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <poll.h>
#include <string.h>

#include "base/clock.h"
#include "pool/pool_int.h"

enum { RUNS = 4, CLAIM_MS = 1000 };

static struct config_tool tool = {.name = "pay"};
static struct config cfg = {.tools = &tool, .n_tools = 1, .pool.live_ms = 1000};
static struct pool pool = {.cfg = &cfg};
static struct session runs[RUNS];
static struct fence_intent intents[RUNS];
static char left[RUNS + 1]; /* a letter for each run that has left; upper case with a slot */
static int free_slots;

static int64_t reserve(void *opaque, struct span name)
{
    (void)opaque, (void)name;
    if (free_slots == 0)
        return 0;
    free_slots--;
    return CLAIM_MS;
}

static void leave(struct pool *p, struct session *s)
{
    (void)p;
    left[strlen(left)] = (intents[s - runs].claim_ms > 0 ? "ABCD" : "abcd")[s - runs];
}

static void finish_many_calls(void)
{
    for (int i = 0; i < 1000; i++)
        call_lines_note_result(pool.call_lines, &runs[0]);
}

/* The first run finds no line, because no call has finished yet. The next two wait. */
static int form_line(void **state)
{
    (void)state;
    memset(left, 0, sizeof left);
    atomic_store(&pool.stopping, false);
    pool.told.reserve = reserve;
    pool.call_lines = call_lines_new(&pool, leave);
    for (size_t i = 0; i < RUNS; i++) {
        intents[i] = (struct fence_intent){.tool = SPAN_LIT("pay")};
        runs[i].tenant = SPAN_LIT("default");
        runs[i].priority = 0;
        runs[i].commit.decision = (struct decision){.stay = true,
                                                    .intents = &intents[i],
                                                    .intent_n = 1,
                                                    .wait_n = 1,
                                                    .wait_ms.is_null = true,
                                                    .wait_until.is_null = true};
    }
    for (size_t i = 0; i < RUNS - 1; i++) {
        call_lines_enter(pool.call_lines, &runs[i]);
        finish_many_calls();
    }
    assert_string_equal(left, "a");
    return 0;
}

static int free_line(void **state)
{
    (void)state;
    call_lines_free(pool.call_lines);
    return 0;
}

static void slots_are_given_in_order(void **state)
{
    (void)state;
    free_slots = 1;
    call_lines_enter(pool.call_lines, &runs[3]);
    assert_string_equal(left, "aB");
    free_slots = 2;
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "aBCD");
}

static void another_priority_ends_the_line(void **state)
{
    (void)state;
    runs[3].priority = 1;
    call_lines_enter(pool.call_lines, &runs[3]);
    assert_string_equal(left, "abcd");
}

static void another_tenant_ends_the_line(void **state)
{
    (void)state;
    runs[3].tenant = SPAN_LIT("other");
    call_lines_enter(pool.call_lines, &runs[3]);
    assert_string_equal(left, "abcd");
}

static void a_commit_with_a_timer_does_not_wait(void **state)
{
    (void)state;
    runs[3].commit.decision.wait_ms.is_null = false;
    call_lines_enter(pool.call_lines, &runs[3]);
    assert_string_equal(left, "ad");
}

static void old_commits_leave_and_all_do_at_shutdown(void **state)
{
    (void)state;
    runs[1].live.joined_us -= 3 * CLOCK_SECOND;
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "ab");
    atomic_store(&pool.stopping, true);
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "abc");
}

static void a_stalled_tool_ends_the_line(void **state)
{
    (void)state;
    (void)poll(NULL, 0, 501); /* the longest lead */
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "abc");
}

#define LINE_TEST(name) cmocka_unit_test_setup_teardown(name, form_line, free_line)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LINE_TEST(slots_are_given_in_order),
        LINE_TEST(another_priority_ends_the_line),
        LINE_TEST(another_tenant_ends_the_line),
        LINE_TEST(a_commit_with_a_timer_does_not_wait),
        LINE_TEST(old_commits_leave_and_all_do_at_shutdown),
        LINE_TEST(a_stalled_tool_ends_the_line),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
