// What an undoing operation is told, and keyed hashes of keys.
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/text.h"
#include "schemas/codec/json_ref.h"
#include "schemas/messages/omitted.h"
#include "schemas/messages/undo.h"
#include "schemas/protect/tool_key.h"

static const struct undo_source effect = {
    .operation_id = {"default/r/pay/1", 15},
    .key = {"k", 1},
    .tenant_id = {"default", 7},
    .task_id = {"t1", 2},
    .step_id = {"pay", 3},
    .remote_id = {"p-7", 3},
    .request = {"{\"amount\":12,\"to\":{\"a\":[1,2]}}", 30},
    .result = {"{\"line\":null}", 13},
};

static void assert_says(struct span got, const char *want)
{
    if (!span_eq_text(got, want))
        fail_msg("\"%.*s\", not \"%s\"", (int)got.n, got.n > 0 ? got.p : "", want);
}

static void templates_are_filled_in(void **state)
{
    (void)state;
    static const struct {
        const char *template, *body, *why;
    } cases[] = {
        {"",
         "{\"key\":\"k\",\"operation_id\":\"default/r/pay/1\",\"remote_id\":\"p-7\",\"result\":{"
         "\"line\":null}}",
         NULL},
        {"{\"z\":{\"$ref\":\"/request/to/a/1\"},\"b\":[{\"$ref\":\"/remote_id\"},true]}",
         "{\"b\":[\"p-7\",true],\"z\":2}", NULL},
        {"{\"all\":{\"$ref\":\"/request\"}}", "{\"all\":{\"amount\":12,\"to\":{\"a\":[1,2]}}}",
         NULL},
        {"{\"a\":[0,{\"$ref\":\"/result/other\"}]}", NULL,
         "/a/1: \"/result/other\" does not exist in this operation"},
        {"{\"a\":{\"$ref\":\"/results\"}}", NULL, "/a: a reference must"},
        {"{\"a\":{\"$ref\":\"/key\",\"b\":1}}", NULL, "/a: a reference must"},
        {"[1]", NULL, "a request is a JSON object"},
        {"{\"a\":", NULL, "byte"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct span body = SPAN_NULL, why = SPAN_NULL;
        bool good = undo_request(span_of(cases[i].template), &effect, arena, &body, &why);
        if (good != (cases[i].body != NULL))
            fail_msg("%s: %.*s", cases[i].template, (int)why.n, why.n > 0 ? why.p : "");
        if (good)
            assert_says(body, cases[i].body);
        else
            assert_true(why.n >= strlen(cases[i].why) &&
                        memcmp(why.p, cases[i].why, strlen(cases[i].why)) == 0);
    }
}

/* What no operation could ever fill in is refused before there is one. */
static void templates_are_checked(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct span why = SPAN_NULL;
    assert_true(undo_template_check(SPAN_LIT(""), arena, &why));
    assert_true(undo_template_check(SPAN_LIT("{\"a\":{\"$ref\":\"/result/x\"}}"), arena, &why));
    assert_false(undo_template_check(SPAN_LIT("{\"a\":{\"$ref\":\"/steps/x\"}}"), arena, &why));
    assert_false(undo_template_check(SPAN_LIT("7"), arena, &why));
}

/* What only the remote can tell is null in the default request, as long as it has not. */
static void what_is_not_known_is_null(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct undo_source in_flight = effect;
    in_flight.remote_id = SPAN_NULL;
    in_flight.result = SPAN_LIT("null");
    struct span body = SPAN_NULL, why = SPAN_NULL;
    assert_true(undo_request(SPAN_LIT(""), &in_flight, arena, &body, &why));
    assert_says(body, "{\"key\":\"k\",\"operation_id\":\"default/r/pay/1\",\"remote_id\":null,"
                      "\"result\":null}");
    assert_false(undo_request(SPAN_LIT("{\"a\":{\"$ref\":\"/remote_id\"}}"), &in_flight, arena,
                              &body, &why));
}

static void an_omitted_result_fills_no_template(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct undo_source large = effect;
    large.result = SPAN_LIT(OMITTED_RESULT);
    large.null_is_result = true;
    struct span body, why;
    assert_false(undo_request(SPAN_LIT("{\"a\":{\"$ref\":\"/result\"}}"), &large, arena, &body, &why));
    assert_true(undo_request(SPAN_LIT(""), &large, arena, &body, &why));
}

/* RFC 4231, case 2: HMAC-SHA-256 of that text under "Jefe", in base 32 without padding. */
static void a_key_is_hashed(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct span text = SPAN_LIT("what do ya want for nothing?");
    assert_says(tool_key_hash("Jefe", text, 51, arena),
                "lpomcrv7mb2u42qeeqtarflvy5naapyituttta455rmlszhmhbb");
    assert_says(tool_key_hash("Jefe", text, 16, arena), "lpomcrv7mb2u42qe");
    assert_false(span_eq(tool_key_mark("a", arena), tool_key_mark("b", arena)));
}

static void a_long_key_is_not_copied_for_each_item(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *root = json_new_object(b), *items = json_new_array(b);
    for (int i = 0; i < 1000; i++)
        json_push(b, items, json_new_null(b));
    json_put_node(b, root, arena_printf(arena, "%050000d", 0), items);
    struct json_ref_fault fault;
    assert_non_null(json_ref_fill(b, json_seal(b, root), SPAN_LIT(""), NULL, NULL, arena, &fault));
    assert_true(arena_size(arena) < 5000000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_long_key_is_not_copied_for_each_item),
        cmocka_unit_test(templates_are_filled_in),
        cmocka_unit_test(templates_are_checked),
        cmocka_unit_test(what_is_not_known_is_null),
        cmocka_unit_test(an_omitted_result_fills_no_template),
        cmocka_unit_test(a_key_is_hashed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
