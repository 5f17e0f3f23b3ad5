/* Sealed values: what opens, what is refused, and which member of a document has which place. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/text.h"
#include "schemas/protect/mask.h"
#include "schemas/protect/seal.h"

#define RUN "0192f0c1-7a3b-7cde-8f01-23456789abcd"
#define PLACE SPAN_LIT("run/" RUN "/checkpoint")
/* Made by Node's crypto (OpenSSL's GCM by another hand): the key is 32 times 0x07, the value
 * {"a":1}. */
#define VECTOR                                                                                     \
    "{\"$sealed\":\"v1.k1.11ffc9f6176bcc2ea5ada19364cae261."                                       \
    "AAECAwQFBgcICQoLY6OIUic4pOZhP/GlJsVLdBRMacQS0zo=\",\"place\":\"run/" RUN "/checkpoint\"}"

static struct config_key keys[2] = {{.name = "k1"}, {.name = "k2"}};
static struct config on = {.keys = keys, .n_keys = 2, .encryption = {.write_key = "k1"}};
static struct config second = {.keys = keys, .n_keys = 2, .encryption = {.write_key = "k2"}};
static struct config off = {.encryption = {.write_key = ""}};
static struct arena *arena;
static struct seal *seal, *other, *none;

static int open_all(void **state)
{
    (void)state;
    memset(keys[0].bytes, 7, sizeof(keys[0].bytes));
    memset(keys[1].bytes, 9, sizeof(keys[1].bytes));
    arena = arena_new();
    seal = seal_new(&on);
    other = seal_new(&second);
    none = seal_new(&off);
    return 0;
}

static int close_all(void **state)
{
    (void)state;
    seal_free(seal);
    seal_free(other);
    seal_free(none);
    arena_free(arena);
    return 0;
}

static void opens(const struct seal *with, struct span json, struct span place, const char *want)
{
    struct span plain, why = SPAN_LIT("");
    if (seal_open(with, json, place, arena, &plain, &why) != SEAL_OPENED)
        fail_msg("%.*s", SPAN_ARG(why));
    assert_int_equal(plain.n, strlen(want));
    assert_memory_equal(plain.p, want, plain.n);
}

static void refuses(const struct seal *with, enum seal_result want, struct span json,
                    struct span place, const char *why_has)
{
    struct span plain = SPAN_LIT("untouched"), why;
    assert_int_equal(seal_open(with, json, place, arena, &plain, &why), want);
    assert_true(span_eq_text(plain, "untouched"));
    if (memmem(why.p, why.n, why_has, strlen(why_has)) == NULL)
        fail_msg("%.*s has no \"%s\"", SPAN_ARG(why), why_has);
}

static void what_was_sealed_opens(void **state)
{
    (void)state;
    static const char *const values[] = {"{\"a\":1}",
                                         "\"\"",
                                         "null",
                                         "[]",
                                         "{}",
                                         "1.0",
                                         "{\"$sealed\":\"v1.a.b.c\",\"place\":\"x\"}"};
    for (size_t i = 0; i < COUNT_OF(values); i++) {
        struct span sealed = seal_value(seal, span_of(values[i]), PLACE, arena);
        const struct json_value *v;
        struct json_error error;
        assert_null(memmem(sealed.p, sealed.n, "\"a\"", 3));
        assert_true(json_parse(sealed, NULL, arena, &v, &error));
        assert_true(span_eq_text(seal_key_of(v), "k1"));
        opens(seal, sealed, PLACE, values[i]);
        opens(other, sealed, PLACE, values[i]); /* an old key still opens */
    }
    char *large = malloc(1 << 20);
    memset(large, 'x', 1 << 20);
    large[0] = large[(1 << 20) - 2] = '"';
    large[(1 << 20) - 1] = '\0';
    opens(seal, seal_value(seal, span_of(large), PLACE, arena), PLACE, large);
    free(large);
    assert_true(span_is_null(seal_value(seal, SPAN_NULL, PLACE, arena)));
}

static void a_value_of_another_hand_opens(void **state)
{
    (void)state;
    opens(seal, SPAN_LIT(VECTOR), PLACE, "{\"a\":1}");
}

/* Any change of any character of the sealed text is refused, and so is every cut. */
static void every_change_is_refused(void **state)
{
    (void)state;
    const size_t first = strlen("{\"$sealed\":\""),
                 last = strlen(VECTOR) - strlen("\",\"place\":\"run/" RUN "/checkpoint\"}");
    for (size_t at = first; at < last; at++) {
        char *changed = arena_dup_text(arena, SPAN_LIT(VECTOR));
        changed[at] = changed[at] == 'A' ? 'B' : 'A';
        struct span plain, why;
        assert_int_not_equal(seal_open(seal, span_of(changed), PLACE, arena, &plain, &why),
                             SEAL_OPENED);
        char *cut = arena_dup_text(arena, SPAN_LIT(VECTOR));
        memmove(cut + at, cut + at + 1, strlen(cut + at));
        assert_int_not_equal(seal_open(seal, span_of(cut), PLACE, arena, &plain, &why),
                             SEAL_OPENED);
    }
}

static void a_moved_value_is_refused(void **state)
{
    (void)state;
    refuses(seal, SEAL_REFUSED, SPAN_LIT(VECTOR), SPAN_LIT("run/" RUN "/output"), "moved");
    /* also when its word about its place is changed with it */
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    size_t n = strlen(VECTOR) - strlen("checkpoint\"}");
    text_add(&t, VECTOR, n);
    text_add_str(&t, "output\"}");
    refuses(seal, SEAL_REFUSED, text_span(&t), SPAN_LIT("run/" RUN "/output"),
            "cannot be decrypted");
}

static void a_wrong_key_and_no_key_are_told_apart(void **state)
{
    (void)state;
    struct config_key wrong = {.name = "k1"};
    struct config cfg = {.keys = &wrong, .n_keys = 1, .encryption = {.write_key = "k1"}};
    memset(wrong.bytes, 8, sizeof(wrong.bytes));
    struct seal *with CLEANUP(seal_drop) = seal_new(&cfg);
    refuses(with, SEAL_REFUSED, SPAN_LIT(VECTOR), PLACE, "with this key");
    refuses(none, SEAL_NO_KEY, SPAN_LIT(VECTOR), PLACE, "add [key.k1]");
}

static void an_unknown_form_is_refused(void **state)
{
    (void)state;
    refuses(seal, SEAL_REFUSED, SPAN_LIT("{\"$sealed\":\"v2.k1.aa.AAAA\",\"place\":\"x\"}"),
            SPAN_LIT("x"), "version");
    refuses(seal, SEAL_REFUSED, SPAN_LIT("{\"$sealed\":\"v1.k1\",\"place\":\"x\"}"), SPAN_LIT("x"),
            "form");
    refuses(seal, SEAL_REFUSED, SPAN_LIT("{\"$sealed\":\"v1.k1.aa.\",\"place\":\"x\"}"),
            SPAN_LIT("x"), "cannot be decrypted");
}

static void no_nonce_is_used_twice_and_equal_values_have_equal_marks(void **state)
{
    (void)state;
    enum { TIMES = 2000 };
    static char seen[TIMES][17];
    struct span first = seal_value(seal, SPAN_LIT("{\"a\":1}"), PLACE, arena);
    size_t data = strlen("{\"$sealed\":\"v1.k1.") + 33;
    for (size_t i = 0; i < TIMES; i++) {
        struct span sealed = seal_value(seal, SPAN_LIT("{\"a\":1}"), PLACE, arena);
        assert_memory_equal(sealed.p, first.p, data);
        memcpy(seen[i], sealed.p + data, 16);
    }
    qsort(seen, TIMES, sizeof(*seen), (int (*)(const void *, const void *))(void (*)(void))strcmp);
    for (size_t i = 1; i < TIMES; i++)
        assert_string_not_equal(seen[i - 1], seen[i]);
    struct span elsewhere = seal_value(seal, SPAN_LIT("{\"a\":1}"), SPAN_LIT("x"), arena);
    struct span another = seal_value(seal, SPAN_LIT("{\"a\":2}"), PLACE, arena);
    assert_memory_not_equal(elsewhere.p, first.p, data);
    assert_memory_not_equal(another.p, first.p, data);
}

static void without_a_key_nothing_is_sealed_and_our_form_is_a_text(void **state)
{
    (void)state;
    struct span plain = seal_value(none, SPAN_LIT("{\"a\":\"$sealed\"}"), PLACE, arena);
    assert_true(span_eq_text(plain, "{\"a\":\"$sealed\"}"));
    struct span forged = seal_value(none, SPAN_LIT(VECTOR), PLACE, arena);
    assert_int_equal(forged.p[0], '"');
    opens(none, forged, PLACE, arena_dup_text(arena, forged));
}

/* ---- documents ---- */

static struct span document(const struct seal *with, enum seal_act act, struct span json,
                            const struct seal_scope *scope)
{
    struct span made = SPAN_NULL, why = SPAN_LIT("");
    if (seal_document(with, act, json, scope, arena, &made, &why) != SEAL_OPENED)
        fail_msg("%.*s", SPAN_ARG(why));
    return made;
}

static const struct seal_scope scope = {
    .tenant = {"t", 1}, .run = {"r", 1}, .operation = {"o", 1}, .request = {"q", 1}};
#define STORY                                                                                      \
    "{\"tenant_id\":\"t\",\"runs\":[{\"run_id\":\"r1\",\"checkpoint\":{\"s\":1},\"output\":null,"  \
    "\"failure\":{\"s\":2},\"labels\":{\"result\":\"l\"},\"operations\":[{\"operation_id\":"       \
    "\"o1\","                                                                                      \
    "\"result\":{\"s\":3},\"evidence\":[{\"detail\":{\"result\":{\"s\":4},\"evidence\":{"          \
    "\"status\":"                                                                                  \
    "200,\"body\":\"s5!\"}}}]},{\"operation_id\":\"o2\",\"adopted_from\":\"o1\",\"result\":{"      \
    "\"s\":"                                                                                       \
    "3}}]}],"                                                                                      \
    "\"signals\":[{\"signal_id\":\"s1\",\"payload\":[\"s6!\"]}]}"

static void a_story_is_opened_where_it_was_sealed(void **state)
{
    (void)state;
    struct span sealed = document(seal, SEAL_ACT_SEAL, SPAN_LIT(STORY), &scope);
    assert_null(memmem(sealed.p, sealed.n, "\"s\"", 3));
    assert_null(memmem(sealed.p, sealed.n, "s5!", 3));
    assert_null(memmem(sealed.p, sealed.n, "s6!", 3));
    assert_non_null(memmem(sealed.p, sealed.n, "operation/o1/result", 19));
    assert_null(
        memmem(sealed.p, sealed.n, "operation/o2/", 13)); /* adopted: as the other sealed it */
    assert_true(span_eq_text(document(seal, SEAL_ACT_OPEN, sealed, &scope), STORY));

    struct span anew = document(other, SEAL_ACT_RESEAL, sealed, &scope);
    assert_null(memmem(anew.p, anew.n, "v1.k1.", 6));
    assert_true(span_eq_text(document(seal, SEAL_ACT_OPEN, anew, &scope), STORY));

    struct span shown = document(none, SEAL_ACT_SHOW, anew, &scope);
    assert_non_null(memmem(shown.p, shown.n, "\"sealed with k2\"", 16));
    struct span made, why;
    assert_int_equal(seal_document(none, SEAL_ACT_OPEN, anew, &scope, arena, &made, &why),
                     SEAL_NO_KEY);
}

static void a_value_of_another_owner_is_refused_in_a_document(void **state)
{
    (void)state;
    struct span sealed =
        document(seal, SEAL_ACT_SEAL, SPAN_LIT("{\"operation_id\":\"o1\",\"result\":1}"), &scope);
    char *moved = arena_dup_text(arena, sealed);
    moved[strlen("{\"operation_id\":\"o")] = '2';
    struct span made, why;
    assert_int_equal(seal_document(seal, SEAL_ACT_OPEN, span_of(moved), &scope, arena, &made, &why),
                     SEAL_REFUSED);
    struct span shown = document(seal, SEAL_ACT_SHOW, span_of(moved), &scope);
    assert_non_null(memmem(shown.p, shown.n, "not shown: ", 11));
}

static void what_users_wrote_is_not_taken_for_sealed(void **state)
{
    (void)state;
    /* inside of a plain value our form is the user's own */
    static const char json[] = "{\"operation_id\":\"o1\",\"result\":{\"x\":" VECTOR "}}";
    assert_true(span_eq_text(document(seal, SEAL_ACT_OPEN, span_of(json), &scope), json));
}

static void an_undoing_request_has_the_place_that_sql_gives_it(void **state)
{
    (void)state;
    struct span place = seal_undo_place(SPAN_LIT("t/" RUN "/pay/2"), SPAN_LIT("compensate"), arena);
    assert_true(span_eq_text(place, "operation/t/" RUN "/pay.compensate/2/request"));
}

/* ---- masks ---- */

#define MASKS(...)                                                                                 \
    {                                                                                              \
        .pointers = (const char *const[]){__VA_ARGS__},                                            \
        .n = COUNT_OF(((const char *const[]){__VA_ARGS__}))                                        \
    }
static struct config_tool tools[3] = {
    {.name = "pay", .query_found = "/data", .masks = MASKS("/card/number", "/items/*/serial")},
    {.name = "mail", .query_found = "", .masks = MASKS("/a~1b", "/list/1")},
    {.name = "agent", .kind = TOOL_MCP, .query_found = ""}};
static struct config_handler handlers[2] = {
    {.name = "agent", .kind = HANDLER_EXEC, .masks = MASKS("/token")},
    {.name = "plan", .kind = HANDLER_PLAN}};
static struct config masked = {.tools = tools,
                               .n_tools = 3,
                               .handlers = handlers,
                               .n_handlers = 2,
                               .privacy = {"", MASKS("/password")},
                               .encryption = {.write_key = ""}};

static const struct json_value *value(const char *json)
{
    const struct json_value *v = NULL;
    struct json_error error;
    assert_true(json_parse(span_of(json), NULL, arena, &v, &error));
    return v;
}

static void is_shown(const struct json_value *v, const char *want)
{
    struct span text = json_write(v, arena);
    if (!span_eq_text(text, want))
        fail_msg("%.*s is not %s", SPAN_ARG(text), want);
}

static void masks_hide_what_they_name(void **state)
{
    (void)state;
    is_shown(mask_tool_value(&masked, &tools[0],
                             value("{\"card\":{\"number\":\"1\",\"of\":2},\"password\":[1],"
                                   "\"items\":[{\"serial\":3},{\"n\":4}]}"),
                             arena),
             "{\"card\":{\"number\":\"[masked]\",\"of\":2},\"password\":\"[masked]\",\"items\":[{"
             "\"serial\":\"[masked]\"},{\"n\":4}]}");
    is_shown(mask_tool_value(&masked, &tools[1],
                             value("{\"a/b\":1,\"card\":{\"number\":2},\"list\":[0,1,2]}"), arena),
             "{\"a/b\":\"[masked]\",\"card\":{\"number\":2},\"list\":[0,\"[masked]\",2]}");
    is_shown(mask_tool_value(&masked, NULL, value("{\"a/b\":1,\"card\":{\"number\":2}}"), arena),
             "{\"a/b\":\"[masked]\",\"card\":{\"number\":\"[masked]\"}}");
    is_shown(mask_tool_value(&masked, &tools[0],
                             value("{\"status\":422,\"body\":{\"card\":{\"number\":2}}}"), arena),
             "{\"status\":422,\"body\":{\"card\":{\"number\":\"[masked]\"}}}");
    is_shown(mask_run_value(&masked, SPAN_LIT("agent"),
                            value("{\"token\":1,\"card\":{\"number\":2}}"), arena),
             "{\"token\":\"[masked]\",\"card\":{\"number\":2}}");
    is_shown(mask_run_value(&masked, SPAN_LIT("plan"),
                            value("{\"steps\":{\"a\":{\"result\":{\"card\":{\"number\":2}}}}}"),
                            arena),
             "{\"steps\":{\"a\":{\"result\":{\"card\":{\"number\":\"[masked]\"}}}}}");
}

static void masks_reach_into_the_values_of_agents(void **state)
{
    (void)state;
    const char *pointers[] = {"/arguments/card", "/deps/key", "/token"};
    const struct config_tool pair[] = {{.name = "pay", .masks = {pointers, COUNT_OF(pointers)}},
                                       {.name = "other"}};
    const struct config cfg = {.tools = pair, .n_tools = COUNT_OF(pair)}, bare = {0};
    static const char *const values[] = {
        "{\"parts\":[{\"part_kind\":\"tool-call\",\"args\":\"{\\\"card\\\": \\\"SECRET\"}]}",
        "{\"response\":{\"parts\":[{\"part_kind\":\"tool-call\",\"args\":{\"Card\":\"SECRET\"}}]}}",
        "{\"content\":[{\"type\":\"tool-call\",\"input\":\"SECRET\"}]}",
        "{\"type\":\"tool-input-delta\",\"delta\":\"SECRET\"}",
        "{\"delta\":{\"part_delta_kind\":\"tool_call\",\"args_delta\":\"SECRET\"}}",
        "{\"result\":{\"kind\":\"validation_error\",\"errors\":[{\"input\":\"SECRET\"}]}}",
        "{\"result\":{\"kind\":\"tool_return\",\"result\":{\"token\":\"SECRET\"}}}",
        "{\"kind\":\"tool_return\",\"result\":{\"return_value\":{\"token\":\"SECRET\"}}}",
        "{\"deps\":{\"key\":\"SECRET\"},\"$agent_context\":{\"history\":\"SECRET\"}}",
        "{\"data\":{\"$agent\":{\"deps\":\"SECRET\"}}}",
    };
    for (size_t i = 0; i < COUNT_OF(values); i++) {
        const struct json_value *v = value(values[i]);
        assert_null(strstr(json_write(mask_tool_value(&cfg, &pair[1], v, arena), arena).p, "SECRET"));
        is_shown(mask_tool_value(&bare, NULL, v, arena), values[i]);
    }
    // No mask of this configuration selects an argument.
    is_shown(mask_tool_value(&masked, NULL, value(values[2]), arena), values[2]);
}

static void evidence_is_masked_or_withheld(void **state)
{
    (void)state;
    struct span text = mask_evidence(
        &masked, &tools[0],
        SPAN_LIT("{\"status\":200,\"body\":\"{\\\"card\\\":{\\\"number\\\":\\\"1\\\"}}\"}"), arena);
    assert_true(span_eq_text(
        text, "{\"status\":200,\"body\":\"{\\\"card\\\":{\\\"number\\\":\\\"[masked]\\\"}}\"}"));
    text = mask_evidence(
        &masked, &tools[0],
        SPAN_LIT("{\"status\":200,\"body\":\"{\\\"card\\\":{\\\"number\\\":\\\"1\"}"), arena);
    assert_null(memmem(text.p, text.n, "number", 6));
    assert_non_null(memmem(text.p, text.n, "withheld", 8));
    text = mask_evidence( // an answer to a question
        &masked, &tools[0],
        SPAN_LIT("{\"body\":\"{\\\"data\\\":{\\\"card\\\":{\\\"number\\\":\\\"1\\\"}}}\"}"), arena);
    assert_null(memmem(text.p, text.n, "1", 1));
    assert_non_null(memmem(text.p, text.n, "[masked]", 8));
    text = mask_evidence( // of an MCP server
        &masked, &tools[2], SPAN_LIT("{\"body\":\"{\\\"result\\\":{\\\"password\\\":7}}\"}"),
        arena);
    assert_null(memmem(text.p, text.n, "7", 1));
    assert_non_null(memmem(text.p, text.n, "withheld", 8));
    text = mask_result(&masked, &tools[0], SPAN_LIT("{\"card\":{\"number\":7}}"), arena);
    assert_true(span_eq_text(text, "{\"card\":{\"number\":\"[masked]\"}}"));
    text = mask_result(&masked, &tools[2], SPAN_LIT("{\"content\":[{\"text\":\"7\"}]}"), arena);
    assert_null(memmem(text.p, text.n, "7", 1));
    assert_true(span_is_null(mask_result(&masked, &tools[0], SPAN_LIT("null"), arena)));
    text = mask_for_log(SPAN_LIT("{\"status\":200,\"headers\":{\"location\":\"x\"},\"body\":\"x\","
                                 "\"completion\":{}}"),
                        arena);
    assert_true(span_eq_text(text, "{\"status\":200}"));
    assert_true(span_is_null(mask_for_log(SPAN_LIT("no JSON"), arena)));
}

static void a_story_is_masked(void **state)
{
    (void)state;
    struct span text =
        mask_story(&masked,
                   SPAN_LIT("{\"runs\":[{\"handler\":\"agent\",\"output\":{\"token\":1},"
                            "\"operations\":[{\"tool_name\":\"pay\",\"result\":{\"password\":1},"
                            "\"evidence\":[{\"kind\":\"late\",\"detail\":{\"result\":{\"password\":"
                            "1},\"evidence\":{\"body\":\"{\\\"password\\\":1}\"}}}]}]}]}"),
                   arena);
    assert_true(span_eq_text(
        text, "{\"runs\":[{\"handler\":\"agent\",\"output\":{\"token\":\"[masked]\"},"
              "\"operations\":[{\"tool_name\":\"pay\",\"result\":{\"password\":\"[masked]\"},"
              "\"evidence\":[{\"kind\":\"late\",\"detail\":{\"result\":{\"password\":\"[masked]\"},"
              "\"evidence\":{\"body\":\"{\\\"password\\\":\\\"[masked]\\\"}\"}}}]}]}]}"));
    text = mask_story(
        &masked,
        SPAN_LIT("{\"operation_id\":\"o\",\"tool_name\":\"mail\",\"result\":{\"password\":1}}"),
        arena);
    assert_true(span_eq_text(
        text,
        "{\"operation_id\":\"o\",\"tool_name\":\"mail\",\"result\":{\"password\":\"[masked]\"}}"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_was_sealed_opens),
        cmocka_unit_test(a_value_of_another_hand_opens),
        cmocka_unit_test(every_change_is_refused),
        cmocka_unit_test(a_moved_value_is_refused),
        cmocka_unit_test(a_wrong_key_and_no_key_are_told_apart),
        cmocka_unit_test(an_unknown_form_is_refused),
        cmocka_unit_test(no_nonce_is_used_twice_and_equal_values_have_equal_marks),
        cmocka_unit_test(without_a_key_nothing_is_sealed_and_our_form_is_a_text),
        cmocka_unit_test(a_story_is_opened_where_it_was_sealed),
        cmocka_unit_test(a_value_of_another_owner_is_refused_in_a_document),
        cmocka_unit_test(what_users_wrote_is_not_taken_for_sealed),
        cmocka_unit_test(an_undoing_request_has_the_place_that_sql_gives_it),
        cmocka_unit_test(masks_hide_what_they_name),
        cmocka_unit_test(masks_reach_into_the_values_of_agents),
        cmocka_unit_test(evidence_is_masked_or_withheld),
        cmocka_unit_test(a_story_is_masked),
    };
    return cmocka_run_group_tests(tests, open_all, close_all);
}
