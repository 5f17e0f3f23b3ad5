#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "schemas/messages/rate_key.h"

#define AMOUNT "{\"total_budget\":9,\"budget_default\":\"0\",\"budget_of\":"
#define KEY "{\"key_budget\":9,\"key_by\":\"/user\""
#define UUID "\"0a1b2c3d-0000-4000-8000-00000000000"

static void a_request_that_a_tool_could_read_otherwise_is_marked(void **state)
{
    (void)state;
    static const struct {
        const char *declaration, *request;
        bool ambiguous;
    } cases[] = {
        {AMOUNT "\"/cents\"}", "{\"cents\":1,\"cent\":2,\"a\":{\"Cents\":3}}", false},
        {AMOUNT "\"/cents\"}", "{}", false},
        {AMOUNT "\"/cents\"}", "{\"Cents\":4000}", true},
        {AMOUNT "\"/cents\"}", "{\"cents\":1,\"CENTS\":4000}", true},
        {AMOUNT "\"/cents\"}", "{\"cent\\u017f\":4000}", true},
        {AMOUNT "\"/cents\"}", "4000", true},
        {AMOUNT "\"/cents\"}", "{\"$holdfast\":\"$dict\",\"value\":[[\"cents\",4000]]}", true},
        {AMOUNT "\"/a/max_cents\"}", "{\"a\":{\"maxCents\":4000}}", true},
        {AMOUNT "\"/a/max_cents\"}", "{\"A\":{\"max_cents\":4000}}", true},
        {AMOUNT "\"/a/max_cents\"}", "{\"a\":null}", false},
        {AMOUNT "\"/a/0/b~1c\"}", "{\"a\":[{\"b/c\":1}]}", false},
        {AMOUNT "\"/cents\",\"budget_aliases\":\"/x,/y/z\"}", "{\"cents\":1,\"y\":{}}", false},
        {AMOUNT "\"/cents\",\"budget_aliases\":\"/x,/y/z\"}", "{\"y\":{\"z\":4000}}", true},
        {KEY "}", "{\"user\":\"007\"}", false},
        {KEY "}", "{\"user\":\"a\",\"User\":\"b\"}", true},
        {KEY ",\"budget_key_type\":\"number\"}", "{\"user\":7}", false},
        {KEY ",\"budget_key_type\":\"number\"}", "{\"user\":\"7\"}", false},
        {KEY ",\"budget_key_type\":\"number\"}", "{\"user\":\"007\"}", true},
        {KEY ",\"budget_key_type\":\"uuid\"}", "{\"user\":" UUID "a\"}", false},
        {KEY ",\"budget_key_type\":\"uuid\"}", "{\"user\":" UUID "A\"}", true},
        {"{\"key_by\":\"/user\"}", "{\"user\":\"a\",\"User\":\"b\"}", false},
    };
    struct arena *arena = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct span declared =
            rate_key_declare(span_of(cases[i].declaration), span_of(cases[i].request), arena);
        const char *text = arena_dup_text(arena, declared);
        if ((strstr(text, "\"budget_ambiguous\"") != NULL) != cases[i].ambiguous)
            fail_msg("%s: %s", cases[i].request, text);
    }
    arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_that_a_tool_could_read_otherwise_is_marked),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
