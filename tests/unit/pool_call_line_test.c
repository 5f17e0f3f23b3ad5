/* Which commits wait for a slot of their tool, and when they stop waiting. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/clock.h"
#include "pool/pool_int.h"

enum { RUNS = 4, CLAIM_MS = 1000 };

static struct config_tool tool = {.name = "pay"};
static struct config_handler handler = {.name = "work", .kind = HANDLER_PLUGIN, .threads = 4};
static struct config cfg = {.tools = &tool,
                            .n_tools = 1,
                            .handlers = &handler,
                            .n_handlers = 1,
                            .pool = {.live_ms = 60000, .batch = RUNS}};
static struct pool pool = {.cfg = &cfg};
static struct session runs[RUNS];
static struct fence_intent intents[RUNS];
static char left[RUNS + 1]; /* a letter for each run that has left; upper case with a slot */
static int free_slots;      /* negative: the pod does not send this tool's calls */

static int64_t reserve(void *opaque, const struct worker_build *build, struct span name)
{
    (void)build;
    (void)opaque, (void)name;
    if (free_slots <= 0)
        return free_slots < 0 ? 0 : -1;
    free_slots--;
    return CLAIM_MS;
}

/* However slow the machine, no wait ends by itself. */
static void enter(struct session *s)
{
    call_lines_enter(pool.call_lines, s);
    s->live.since_us += 3600 * CLOCK_SECOND;
}

static void leave(struct pool *p, struct session *s)
{
    (void)p;
    left[strlen(left)] = (intents[s - runs].claim_ms > 0 ? "ABCD" : "abcd")[s - runs];
}

/* The first run takes the only slot, and the next two wait. */
static int form_line(void **state)
{
    (void)state;
    memset(left, 0, sizeof left);
    atomic_store(&pool.stopping, false);
    free_slots = 1;
    pool.told.reserve = reserve;
    pool.capacity = capacity_new(&pool);
    pool.call_lines = call_lines_new(&pool, leave);
    for (size_t i = 0; i < RUNS; i++) {
        intents[i] = (struct fence_intent){.tool = SPAN_LIT("pay")};
        runs[i] = (struct session){.config = &handler, .tenant = SPAN_LIT("default")};
        runs[i].commit.decision = (struct decision){.stay = true,
                                                    .intents = &intents[i],
                                                    .intent_n = 1,
                                                    .wait_n = 1,
                                                    .wait_ms.is_null = true,
                                                    .wait_until.is_null = true};
    }
    for (size_t i = 0; i < RUNS - 1; i++)
        enter(&runs[i]);
    assert_string_equal(left, "A");
    assert_true(!runs[0].lacks_slot && runs[1].lacks_slot && runs[2].lacks_slot);
    return 0;
}

static int free_line(void **state)
{
    (void)state;
    call_lines_free(pool.call_lines);
    capacity_free(pool.capacity);
    return 0;
}

static void slots_are_given_in_order(void **state)
{
    (void)state;
    free_slots = 1;
    enter(&runs[3]);
    assert_string_equal(left, "AB");
    free_slots = 2;
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "ABCD");
    assert_false(runs[1].lacks_slot || runs[2].lacks_slot || runs[3].lacks_slot);
}

static void another_priority_ends_the_line(void **state)
{
    (void)state;
    runs[3].priority = 1;
    enter(&runs[3]);
    assert_string_equal(left, "Abcd");
}

static void another_tenant_ends_the_line(void **state)
{
    (void)state;
    runs[3].tenant = SPAN_LIT("other");
    enter(&runs[3]);
    assert_string_equal(left, "Abcd");
}

static void a_commit_with_a_timer_does_not_wait(void **state)
{
    (void)state;
    runs[3].commit.decision.wait_ms.is_null = false;
    enter(&runs[3]);
    assert_string_equal(left, "Ad");
}

static void a_call_with_an_undo_waits_but_two_calls_do_not(void **state)
{
    (void)state;
    struct fence_intent pair[] = {{.tool = SPAN_LIT("holdfast.undo")}, {.tool = SPAN_LIT("pay")}};
    runs[3].commit.decision.intents = pair;
    runs[3].commit.decision.intent_n = 2;
    enter(&runs[3]);
    assert_string_equal(left, "A");
    assert_true(runs[3].lacks_slot);
    free_slots = -1;
    call_lines_serve(pool.call_lines);
    free_slots = 0;
    memset(left, 0, sizeof left);
    pair[0].tool = SPAN_LIT("pay");
    enter(&runs[3]);
    assert_string_equal(left, "d");
}

static void old_commits_leave_and_all_do_at_shutdown(void **state)
{
    (void)state;
    runs[1].live.since_us = clock_mono_us() - CLOCK_SECOND;
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "Ab");
    assert_true(runs[1].lacks_slot);
    atomic_store(&pool.stopping, true);
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "Abc");
}

static void no_line_forms_again_until_the_tool_has_had_a_free_slot(void **state)
{
    (void)state;
    runs[3].priority = 1;
    enter(&runs[3]);
    memset(left, 0, sizeof left);
    enter(&runs[3]);
    free_slots = 1;
    enter(&runs[0]);
    enter(&runs[1]);
    assert_string_equal(left, "dA");
}

static void no_commit_waits_for_a_tool_that_the_pod_does_not_call(void **state)
{
    (void)state;
    free_slots = -1;
    call_lines_serve(pool.call_lines);
    assert_string_equal(left, "Abc");
    assert_false(runs[1].lacks_slot);
}

#define LINE_TEST(name) cmocka_unit_test_setup_teardown(name, form_line, free_line)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LINE_TEST(slots_are_given_in_order),
        LINE_TEST(another_priority_ends_the_line),
        LINE_TEST(another_tenant_ends_the_line),
        LINE_TEST(a_commit_with_a_timer_does_not_wait),
        LINE_TEST(a_call_with_an_undo_waits_but_two_calls_do_not),
        LINE_TEST(old_commits_leave_and_all_do_at_shutdown),
        LINE_TEST(no_line_forms_again_until_the_tool_has_had_a_free_slot),
        LINE_TEST(no_commit_waits_for_a_tool_that_the_pod_does_not_call),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
