// The request schemas of openapi.json use only keywords that the validator enforces.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "console/api/api_int.h"
#include "console/assets_int.h"

static const char *problem_of(struct span document, struct arena *arena)
{
    const struct json_value *spec;
    struct json_error error;
    assert_true(json_parse(document, NULL, arena, &spec, &error));
    return api_check_spec(spec, arena);
}

static void the_document_is_enforced(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct asset *asset = console_assets;
    while (strcmp(asset->path, "/api/v1/openapi.json") != 0)
        asset++;
    const char *problem = problem_of((struct span){(const char *)asset->bytes, asset->size}, arena);
    assert_string_equal(problem != NULL ? problem : "", "");
}

static void keywords_that_would_be_ignored_are_errors(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"{\"type\":\"string\",\"pattern\":\"a\"}", "keyword pattern"},
        {"{\"type\":\"string\",\"format\":\"date-time\"}", "keyword format"},
        {"{\"type\":[\"string\",\"null\"]}", "keyword type"},
        {"{\"maxLength\":1}", "keyword maxLength"},
        {"{\"type\":\"integer\",\"enum\":[1]}", "keyword enum"},
        {"{\"type\":\"object\",\"additionalProperties\":{}}", "keyword additionalProperties"},
        {"{\"type\":\"object\",\"properties\":{\"a\":{\"oneOf\":[]}}}", "keyword oneOf"},
        {"{\"type\":\"array\",\"items\":{\"$ref\":\"#/bad\"}}", "keyword const"},
        {"{\"$ref\":\"#/good\",\"type\":\"string\"}", "keyword type"},
        {"{\"$ref\":\"#/absent\"}", "missing"},
    };
    static const char *const places[][2] = {
        {"\"parameters\":[{\"schema\":", "}]"},
        {"\"requestBody\":{\"content\":{\"application/json\":{\"schema\":", "}}}"}};
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        const char *document = arena_printf(
            arena, "{\"good\":{},\"bad\":{\"const\":1},\"paths\":{\"/a\":{\"post\":{%s%s%s}}}}",
            places[i % 2][0], cases[i / 2][0], places[i % 2][1]);
        const char *problem = problem_of(span_of(document), arena);
        assert_non_null(problem);
        assert_non_null(strstr(problem, cases[i / 2][1]));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_document_is_enforced),
        cmocka_unit_test(keywords_that_would_be_ignored_are_errors),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
