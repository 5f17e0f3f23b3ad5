#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/redact.h"

static void each_spelling_of_a_secret_is_masked(void **state)
{
    (void)state;
    static const char *const cases[][3] = {
        {"key/1234=", "a key/1234= b key/1234=", "a [masked] b [masked]"},
        {"key/1234=", "\"key\\/1234\\u003D\"", "\"[masked]\""},
        {"key/1234=", "\\\"key\\\\\\/1234\\\\u003d\\\"", "\\\"[masked]\\\""},
        {"key/1234=", "?k=key%2F1234%3d&", "?k=[masked]&"},
        {"key/1234=", "key/1234 key%2", "key/1234 key%2"},
        {"short", "short", "short"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct span text = redact(span_of(cases[i][1]), cases[i][0], arena);
        assert_string_equal(arena_dup_text(arena, text), cases[i][2]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(each_spelling_of_a_secret_is_masked)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
