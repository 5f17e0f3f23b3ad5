/* JSON Schema checks, and the rewinding of journals. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "schemas/codec/json_schema.h"
#include "schemas/messages/journal.h"

/* Apostrophes stand for quotation marks. */
static const struct json_value *parse(const char *text, struct arena *arena)
{
    char *json = arena_dup_text(arena, span_of(text));
    for (char *c = json; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    const struct json_value *value;
    struct json_error error;
    assert_true(json_parse(span_of(json), NULL, arena, &value, &error));
    return value;
}

static void each_keyword_accepts_and_refuses(void **state)
{
    (void)state;
    static const char *const cases[][4] = {
        {"{'type':'object'}", "{}", "null", "r must be of type \"object\", not null"},
        {"{'type':['integer','null']}", "12345678901234567890", "1.5", "r must be of type"},
        {"{'enum':[1,'a',{'x':[]}]}", "1.0", "'b'", "r must be one of"},
        {"{'const':{'a':1,'b':2}}", "{'b':2,'a':1}", "{}", "r must be {"},
        {"{'required':['id']}", "{'id':null}", "{}", "r.id is required"},
        {"{'properties':{'a':true},'additionalProperties':false}", "{'a':1}", "{'b':1}",
         "r.b is not allowed"},
        {"{'prefixItems':[{}],'items':{'minimum':0}}", "[-1,0]", "[0,-1]",
         "r[1] must be at least 0"},
        {"{'maxLength':1,'maximum':0}", "'\xc3\xa9'", "'ab'", "the length of r must be at most 1"},
        {"{'anyOf':[{'minItems':1,'type':'array'},{'type':'null'}]}", "null", "[]",
         "the number of"},
        {"{'allOf':[{'$ref':'#/$defs/n'}],'$defs':{'n':{'type':'array','items':{'$ref':'#'}}}}",
         "[[[]]]", "[[1]]", "r[0][0] must be of type"},
        {"{'exclusiveMinimum':0}", "0.5", "0", "r must be above 0"},
        {"{'exclusiveMaximum':0}", "'a'", "0", "r must be below 0"},
        {"{'multipleOf':0.01}", "19.99", "19.995", "r must be a multiple of 0.01"},
        {"{'multipleOf':5}", "-15", "9007199254740991", "r must be a multiple of 5"},
        {"{'uniqueItems':true}", "[1,'1']", "[{'a':1,'b':2},0,{'b':2,'a':1}]", "r must not repeat"},
        {"{'minProperties':1}", "{'a':1}", "{}", "the number of fields in r must be at least 1"},
        {"{'propertyNames':{'enum':['a']}}", "{'a':1}", "{'b':1}", "a field's name in r must be"},
        {"{'oneOf':[{'required':['a']},{'required':['b']}]}", "{'b':1}", "{'a':1,'b':1}",
         "r must fit only one"},
        {"{'oneOf':[{'type':'null'},{'type':'string'}]}", "'a'", "1", "r must be of type"},
        {"{'not':{'oneOf':[{'minimum':0},{'maximum':5}]}}", "3", "7", "r is not allowed"},
        {"{'uniqueItems':true}", "[1,1.5]", "[1,1.0]", "r must not repeat"},
        {"{'const':[9007199254740993,1]}", "[9007199254740993,1.0]", "[9007199254740992,1]",
         "r must be ["},
        {"{'not':{'type':'null'}}", "1", "null", "r is not allowed"},
        {"{'items':{'$ref':'#/items'},'format':7}", "[]", "[1]", "the schema is circular"},
        {"{'anyOf':[{'type':'null'},{'$ref':'#'},{'$ref':'#'}]}", "null", "1", "r must be"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct json_value *schema = parse(cases[i][0], arena);
        struct span unchecked;
        assert_null(json_schema_problem(schema, parse(cases[i][1], arena), "r", arena, &unchecked));
        const char *problem =
            json_schema_problem(schema, parse(cases[i][2], arena), "r", arena, &unchecked);
        assert_non_null(problem);
        assert_memory_equal(problem, cases[i][3], strlen(cases[i][3]));
    }
}

static void unchecked_keywords_are_named_once(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"{'title':'t','items':{'minLength':1}}", ""},
        {"{'items':{'format':'email','pattern':'@'}}", "format pattern"},
        {"{'$ref':'other.json','not':{'contains':false}}", "contains not $ref"},
        {"{'oneOf':[{'type':'array'},{'items':{'pattern':'@'}}]}", "pattern oneOf"},
        {"{'oneOf':[{'type':'null'},{'items':{'pattern':'@'}}]}", "pattern"},
        {"{'$ref':'#anchor'}", "$ref"},
        {"{'$ref':'#/$defs/missing'}", "$ref"},
        {"{'items':[false],'exclusiveMinimum':true,'required':true}",
         "items exclusiveMinimum required"},
        {"{'patternProperties':{},'additionalProperties':false}",
         "patternProperties additionalProperties"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct span unchecked;
        assert_null(json_schema_problem(parse(cases[i][0], arena), parse("['a','b']", arena), "r",
                                        arena, &unchecked));
        assert_string_equal(arena_dup_text(arena, unchecked), cases[i][1]);
    }
}

static void a_request_needs_exact_integers_and_uuids(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"{'n':1,'in':{'id':'00000000-0000-0000-0000-000000000001'}}", ""},
        {"[]", "the body must be of type \"object\", not "},
        {"{}", "n is required"},
        {"{'n':12345678901234567890}", "n must be of type \"integer\""},
        {"{'n':1,'in':{'id':'7'}}", "in.id must be a UUID"},
        {"{'n':1,'typo':1}", "typo is not allowed"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *document =
        parse("{'body':{'type':'object','required':['n'],'additionalProperties':false,'properties':"
              "{'n':{'type':'integer'},'in':{'properties':{'id':{'format':'uuid'}}}}}}",
              arena);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const char *problem =
            json_schema_request_problem(document, parse("{'$ref':'#/body'}", arena),
                                        parse(cases[i][0], arena), "the body", arena);
        assert_int_equal(problem == NULL, i == 0);
        if (problem != NULL)
            assert_true(span_starts_with(span_of(problem), span_of(cases[i][1])));
    }
}

#define START(name) "{'type':'start','name':'" name "'},"
#define DONE(name) "{'type':'done','name':'" name "'},"
#define RESET(name) "{'type':'reset','names':['" name "']}"
#define ROW(run, entries) "{'run_id':'" run "','entries':[" entries "]}"
#define REWIND(run, name) "," ROW(run, "{'type':'rewind','steps':['" name "']}")

static const char *forgotten(const char *rows, struct arena *arena)
{
    struct span text = journal_for_sdk(json_write(parse(rows, arena), arena), arena);
    const struct json_value *result = parse(text.p, arena);
    const struct json_value *last = json_at(result, json_count(result) - 1);
    const struct json_value *reset =
        json_at(json_get(last, "entries"), json_count(json_get(last, "entries")) - 1);
    assert_string_equal(json_text(json_get(reset, "type")).p, "reset");
    return json_write(json_get(reset, "names"), arena).p;
}

static void a_rewind_forgets_the_step_and_what_began_later(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
#define FIRST ROW("1", DONE("a") START("call") DONE("b") DONE("call") DONE("c") RESET("c"))
    assert_string_equal(forgotten("[" FIRST REWIND("1", "b") "]", arena), "[\"b\",\"c\"]");
    assert_string_equal(forgotten("[" FIRST REWIND("1", "none") "]", arena), "[\"c\"]");
    assert_string_equal(forgotten("[" FIRST REWIND("1", "b") REWIND("1", "c") "]", arena),
                        "[\"b\",\"c\"]");
    /* The second run has inherited b, and has executed c again. */
    assert_string_equal(
        forgotten("[" FIRST "," ROW("2", DONE("d") DONE("c") "{}") REWIND("2", "b") "]", arena),
        "[\"b\",\"d\",\"c\"]");
}

static void a_rollback_stands_with_the_work_that_follows_it(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
#define REQUEST "holdfast.rollback:1"
#define PLAN_B                                                                                     \
    ROW("1", START("a") DONE("x")                                                                  \
                 DONE(REQUEST) "{'type':'start','kind':'undo','name':'b.undo','value':'b'},"       \
                               "{'type':'done','kind':'step','name':'b'}")
#define UNDONE(names, followed)                                                                    \
    "," ROW("1", "{'type':'rewind','undone':[" names "],'followed':['" followed "']}")
    const char *all = "[\"a\",\"x\",\"" REQUEST "\",\"b.undo\",\"b\"]",
               *last = "[\"b.undo\",\"b\"]";
    assert_string_equal(forgotten("[" PLAN_B UNDONE("'a'", "") "]", arena), "[]");
    assert_string_equal(forgotten("[" PLAN_B UNDONE("'a','b.undo'", "") "]", arena), all);
    assert_string_equal(forgotten("[" PLAN_B UNDONE("'a','b.undo'", REQUEST) "]", arena), last);
    assert_string_equal(forgotten("[" PLAN_B UNDONE("'a'", "") REWIND("1", "b") "]", arena), last);
    assert_string_equal(forgotten("[" PLAN_B UNDONE("'a'", "") REWIND("1", "x") "]", arena), all);
}

static void a_retry_forgets_only_what_a_patch_guarded(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
#define PATCHED                                                                                    \
    ROW("1", DONE("a") "{'type':'start','name':'$patch:p','next':'b'}," DONE("b") DONE("c")        \
                 DONE("d") "{}")
#define UNGUARD(name) "," ROW("1", "{'type':'rewind','unguard':'" name "'}")
    assert_string_equal(forgotten("[" PATCHED UNGUARD("b") "]", arena), "[\"$patch:p\",\"b\"]");
    assert_string_equal(forgotten("[" PATCHED UNGUARD("$patch:p") "]", arena), "[\"$patch:p\"]");
    assert_string_equal(forgotten("[" PATCHED UNGUARD("b") UNGUARD("d") UNGUARD("a") "]", arena),
                        "[\"$patch:p\",\"b\",\"d\"]");
    /* The code has passed the patch, so these are ordinary divergences. */
    assert_string_equal(forgotten("[" PATCHED UNGUARD("c") UNGUARD("a") UNGUARD("x") "]", arena),
                        "[]");
}

#define CHILD(name) "{'type':'done','kind':'child','name':'" name "'},"
#define STEP(name) "{'type':'done','kind':'step','name':'" name "'},"
#define FAILED(name) "{'type':'done','name':'" name "','error':'{}'},"
#define INTERRUPTED(entries)                                                                       \
    "[" ROW("1", entries "{}") "," ROW("1", "{'type':'rewind','interrupted':true}") "]"

static void an_interrupted_run_forgets_the_failures_that_it_did_not_respond_to(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {INTERRUPTED(START("a") START("b") FAILED("a") CHILD("b")), "[\"a\",\"a\"]"},
        {INTERRUPTED(FAILED("a") FAILED("b") "{'type':'attempt','name':'c'},"), "[\"a\",\"b\"]"},
        {INTERRUPTED(FAILED("pay") START("refund") CHILD("refund")), "[]"},
        {INTERRUPTED(FAILED("a") STEP("next") FAILED("b")), "[\"b\"]"},
        {INTERRUPTED(FAILED("pay") "{'type':'response','name':'release'},"), "[]"},
        {INTERRUPTED(FAILED("a") "{'type':'lost','name':'$race:1'},"), "[]"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        assert_string_equal(forgotten(cases[i][0], arena), cases[i][1]);
}

#define ENDED(entries, names) "[" ROW("1", entries "{'type':'reset','names':[" names "]}") "]"

static void a_reset_keeps_a_failure_that_work_responded_to(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {ENDED(STEP("reserve") FAILED("pay"), "'pay'"), "[\"pay\"]"},
        {ENDED(FAILED("pay") STEP("release"), "'pay','release'"), "[]"},
        {ENDED(FAILED("pay") STEP("release") FAILED("log"), "'pay','release','log'"), "[\"log\"]"},
        {ENDED(FAILED("pay") START("$now"), "'pay','$now'"), "[\"pay\",\"$now\"]"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        assert_string_equal(forgotten(cases[i][0], arena), cases[i][1]);
}

static void a_rewind_forgets_the_step_of_an_undo_that_was_added_later(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
#define LATE ROW("1", STEP("a") STEP("b") "{'type':'start','kind':'undo','name':'u','value':'b'}")
    assert_string_equal(forgotten("[" LATE REWIND("1", "u") "]", arena), "[\"b\",\"u\"]");
}

#define UNDO(step) "{'type':'start','kind':'undo','name':'u','value':'" step "'},"

static void a_step_is_repeated_once_after_an_undo_that_it_no_longer_has(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
#define REMOVED                                                                                    \
    ROW("1", UNDO("b") STEP("b") "{}")                                                             \
    REWIND("1", "b") "," ROW("2", STEP("b") "{}") REWIND("2", "u")
    assert_string_equal(forgotten("[" REMOVED "]", arena), "[\"b\"]");
    assert_string_equal(
        forgotten("[" REMOVED "," ROW("3", STEP("b") "{}") REWIND("3", "u") "]", arena), "[]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_keyword_accepts_and_refuses),
        cmocka_unit_test(a_rollback_stands_with_the_work_that_follows_it),
        cmocka_unit_test(a_retry_forgets_only_what_a_patch_guarded),
        cmocka_unit_test(unchecked_keywords_are_named_once),
        cmocka_unit_test(a_request_needs_exact_integers_and_uuids),
        cmocka_unit_test(a_rewind_forgets_the_step_and_what_began_later),
        cmocka_unit_test(an_interrupted_run_forgets_the_failures_that_it_did_not_respond_to),
        cmocka_unit_test(a_reset_keeps_a_failure_that_work_responded_to),
        cmocka_unit_test(a_rewind_forgets_the_step_of_an_undo_that_was_added_later),
        cmocka_unit_test(a_step_is_repeated_once_after_an_undo_that_it_no_longer_has),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
