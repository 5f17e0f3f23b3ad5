/* Which findings are listed as the effects of another. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "admin/installation/findings_int.h"

/* The number of findings that remain of an error since 10:10 and a pile-up since `piled_at`. */
static size_t listed(const char *piled_at)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct findings all = {
        .arena = arena,
        .status = value_with_text(arena, NULL, "now", SPAN_LIT("2030-01-31T10:20:00Z"))};
    findings_add(&all, (struct finding){SEVERITY_ERROR, "failing_runs", "Runs fail.",
                                        .since = "2030-01-31T10:10:30Z", .handler = "order",
                                        .role = ROLE_FAILING});
    findings_add(&all, (struct finding){SEVERITY_NOTE, "piled_up", "Runs pile up.",
                                        .since = piled_at, .handler = "order",
                                        .effect_of = ROLES_DELAYING, .is_trend = true});
    struct json_builder *b = json_builder_new(arena);
    return json_count(json_seal(b, findings_list(&all, b)));
}

static void a_trend_is_no_effect_of_what_came_later(void **state)
{
    (void)state;
    assert_int_equal(listed("2030-01-31T10:12:00Z"), 1);
    assert_int_equal(listed("2030-01-31T10:10:00Z"), 1); /* the interval of the first error */
    assert_int_equal(listed("2030-01-31T10:05:00Z"), 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_trend_is_no_effect_of_what_came_later)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
