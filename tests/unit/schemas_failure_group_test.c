// Which error messages form one group.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "schemas/messages/failure_group.h"

static struct span group_of(const char *message, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    struct json_node *error = json_new_object(b);
    json_put_text(b, error, "message", span_of(message));
    return failure_group(SPAN_LIT("orders"), json_seal(b, error), arena);
}

static void check_pairs(const char *const pairs[][2], size_t n, bool same)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < n; i++)
        if (span_eq(group_of(pairs[i][0], arena), group_of(pairs[i][1], arena)) != same)
            fail_msg("\"%s\" and \"%s\" form %s", pairs[i][0], pairs[i][1],
                     same ? "two groups" : "one group");
}

static void codes_keep_errors_apart(void **)
{
    static const char *const pairs[][2] = {
        {"the carrier returned 503", "the carrier returned 422"},
        {"the carrier responded with 503.", "the carrier responded with 422."},
        {"payment failed: 503", "payment failed: 422"},
        {"payment failed (503)", "payment failed (422)"},
        {"503 from the carrier", "422 from the carrier"},
        {"HTTP/1.1 503", "HTTP/1.1 422"},
        {"statusCode=503", "statusCode=422"},
        {"exit code 1", "exit code 2"},
        {"SQLSTATE 40001", "SQLSTATE 23505"},
        {"error_code: E1234", "error_code: E1235"},
        {"MySQL error 1062", "MySQL error 1213"},
    };
    check_pairs(pairs, COUNT_OF(pairs), false);
}

static void ids_and_amounts_do_not(void **)
{
    static const char *const pairs[][2] = {
        {"order 503 was not found", "order 422 was not found"},
        {"order 7 returned 503", "order 8 returned 503"},
        {"GET /orders/503 failed", "GET /orders/422 failed"},
        {"no row with id=503", "no row with id=422"},
        {"timed out after 503 ms", "timed out after 422 ms"},
        {"got 3 items", "got 4 items"},
        {"KeyError: 48213", "KeyError: 48214"},
        {"unknown postcode 10115", "unknown postcode 20095"},
        {"ann@example.com has no card", "bob@example.com has no card"},
    };
    check_pairs(pairs, COUNT_OF(pairs), true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(codes_keep_errors_apart),
        cmocka_unit_test(ids_and_amounts_do_not),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
