#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "pool/run/whole_history_int.h"

#define OPEN(id) "{\"operation_id\":\"" id "\",\"settled_at\":null}"
#define DONE(id) "{\"operation_id\":\"" id "\",\"settled_at\":\"t\",\"result\":19.90}"

static void changes_replace_in_place_and_new_operations_follow(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct merged_operations merged;
    assert_true(whole_history_merge(SPAN_LIT("[" OPEN("c") "," DONE("b") "," OPEN("a") "]"),
                                    SPAN_LIT("[" OPEN("z") "," DONE("c") "," DONE("d") "]"), arena,
                                    &merged));
    assert_string_equal(merged.text.p,
                        "[" DONE("c") "," DONE("b") "," OPEN("a") "," OPEN("z") "," DONE("d") "]");
    assert_int_equal(merged.added, 2);
    assert_int_equal(merged.outdated, 1);

    struct db_texts open;
    assert_true(whole_history_unsettled(merged.text, arena, &open));
    assert_int_equal(open.n, 2);
    assert_string_equal(open.v[0].p, "a");
    assert_string_equal(open.v[1].p, "z");
}

static void an_absent_text_is_empty_and_a_broken_one_is_refused(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct merged_operations merged;
    assert_true(whole_history_merge(SPAN_NULL, SPAN_NULL, arena, &merged));
    assert_string_equal(merged.text.p, "[]");
    assert_false(whole_history_merge(SPAN_NULL, SPAN_LIT("[{"), arena, &merged));
    assert_true(span_is_null(whole_history_append(SPAN_NULL, SPAN_LIT("[]"), arena)));
    assert_string_equal(whole_history_append(SPAN_LIT("[]"), SPAN_LIT("[1]"), arena).p, "[1]");
    assert_string_equal(whole_history_append(SPAN_LIT("[1, 2]"), SPAN_LIT("[3]"), arena).p,
                        "[1, 2,3]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_replace_in_place_and_new_operations_follow),
        cmocka_unit_test(an_absent_text_is_empty_and_a_broken_one_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
