/* Large values: how many copies stay in the caller's arena, and that the bytes are the same. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/memory.h"
#include "schemas/codec/canon.h"
#include "schemas/codec/json_large.h"
#include "schemas/messages/result.h"
#include "schemas/protect/seal.h"

enum { LARGE = 4 << 20, SLACK = 3 << 19 }; /* an arena grows by up to 1 MiB */

#define PLACE SPAN_LIT("operation/o/result")

static struct config_key key = {.name = "k1"};
static struct config config = {.keys = &key, .n_keys = 1, .encryption = {.write_key = "k1"}};
static const struct seal_scope scope = {.operation = {"o", 1}};

static struct span repeated(const char *head, const char *item, const char *tail,
                            struct arena *arena)
{
    struct text t CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&t, head);
    while (t.n < LARGE)
        text_add_str(&t, item);
    text_add_str(&t, tail);
    return arena_dup(arena, text_span(&t));
}

static struct span as_result(struct span value, struct arena *arena)
{
    return span_of(arena_printf(arena, "{\"result\":%.*s}", SPAN_ARG(value)));
}

static void encrypting_and_decrypting_keep_one_copy(void **)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(&config);
    struct arena *inputs CLEANUP(arena_drop) = arena_new();
    const struct span values[] = {repeated("\"", "abc", "\"", inputs),
                                  repeated("[", "{\"id\":12345,\"name\":\"a\"},", "0]", inputs)};
    for (size_t i = 0; i < COUNT_OF(values); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        struct span plain, why;
        struct span sealed = seal_value(seal, values[i], PLACE, arena);
        assert_true(arena_size(arena) < sealed.n + SLACK);
        sealed = arena_dup(inputs, sealed);

        arena_reset(arena);
        assert_int_equal(seal_open(seal, sealed, PLACE, arena, &plain, &why), SEAL_OPENED);
        assert_true(span_eq(plain, values[i]));
        assert_true(arena_size(arena) < plain.n + SLACK);

        arena_reset(arena);
        assert_int_equal(seal_document(seal, SEAL_ACT_OPEN, as_result(sealed, inputs), &scope,
                                       arena, &plain, &why),
                         SEAL_OPENED);
        assert_true(span_eq(plain, as_result(values[i], inputs)));
        assert_true(arena_size(arena) < plain.n + SLACK);
    }
}

static long touched_bytes(void)
{
    struct rusage usage;
    assert_int_equal(getrusage(RUSAGE_SELF, &usage), 0);
    return usage.ru_minflt * sysconf(_SC_PAGESIZE);
}

/* Includes the memory that seal_document() frees again. */
static long bytes_to_decrypt(struct span value)
{
    struct seal *seal CLEANUP(seal_drop) = seal_new(&config);
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct span document = as_result(seal_value(seal, value, PLACE, arena), arena), plain, why;
    long before = touched_bytes();
    assert_int_equal(seal_document(seal, SEAL_ACT_OPEN, document, &scope, arena, &plain, &why),
                     SEAL_OPENED);
    return touched_bytes() - before;
}

static void decrypting_rows_takes_no_more_memory_than_a_string(void **)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    long text = bytes_to_decrypt(repeated("\"", "abc", "\"", arena));
    long rows = bytes_to_decrypt(repeated("[", "{\"id\":1,\"a 1e\\\"\":true},", "0]", arena));
    assert_in_range(rows, 0, text + LARGE);
}

static void a_decrypted_document_is_compact(void **)
{
    static const char *const cases[][2] = {
        {"{\"a\": [1e3,\n \"\\u0041\"]}", "{\"a\":[1000.0,\"A\"]}"},
        {"[\"\\\\\",\n1]", "[\"\\\\\",1]"},
        {"[\"\\\"\",1E3]", "[\"\\\"\",1000.0]"},
        {"\"\\u0041\"", "\"A\""},
        {"\"\\/\"", "\"/\""},
        {"[\"1e3 \\n\",1.50,false]", "[\"1e3 \\n\",1.50,false]"},
    };
    struct seal *seal CLEANUP(seal_drop) = seal_new(&config);
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct span sealed = seal_value(seal, span_of(cases[i][0]), PLACE, arena), plain, why;
        assert_int_equal(seal_document(seal, SEAL_ACT_OPEN, as_result(sealed, arena), &scope, arena,
                                       &plain, &why),
                         SEAL_OPENED);
        assert_string_equal(plain.p, as_result(span_of(cases[i][1]), arena).p);
    }
}

static const struct json_value *parse(struct span json, struct arena *arena)
{
    const struct json_value *value;
    struct json_error error;
    assert_true(json_parse(json, NULL, arena, &value, &error));
    return value;
}

static void a_digest_is_that_of_the_whole_text_and_keeps_no_copy(void **)
{
    struct arena *inputs CLEANUP(arena_drop) = arena_new();
    const struct span documents[] = {
        repeated("\"", "1.50 \\\" \\\\ \\n é", "\"", inputs),
        repeated("{\"z\":2.50,\"m\":\"", "1.50 \\\"\\u0001", "\",\"a\":1e3}", inputs),
        repeated("[", "{\"z\":1.50,\"a\":\"2.0\\\"\",\"n\":[1e2,1e-7,null]},", "0.0]", inputs),
    };
    for (size_t i = 0; i < COUNT_OF(documents); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        const struct json_value *value = parse(documents[i], inputs);
        struct digest digest = digest_json(value, arena);
        assert_true(arena_size(arena) < SLACK);
        assert_string_equal(digest.text, digest_canonical(canon_write(value, arena), arena).p);
    }
}

static void an_oversized_event_keeps_no_copy(void **)
{
    struct arena *inputs CLEANUP(arena_drop) = arena_new();
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct result_event event = {.type = SPAN_LIT("run.succeeded"),
                                       .tenant_id = SPAN_LIT("tenant"),
                                       .task_id = SPAN_LIT("task"),
                                       .body = repeated("{\"output\":\"", "abc", "\"}", inputs)};
    const struct result_options options = {
        .encoding = RESULT_JSON, .source = SPAN_LIT("test"), .max_bytes = RESULT_MAX_BYTES};
    struct result result;
    result_encode(&event, &options, arena, &result);
    assert_true(arena_size(arena) < 64 << 10);
    const struct json_value *omitted = json_get(parse(result.value, inputs), "omitted");
    assert_true(span_eq_text(json_text(json_get(omitted, "digest")),
                             digest_bytes(event.body).text)); /* the body is canonical */
}

static void a_tree_is_appended_at_any_alignment(void **)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct json_builder *b = json_builder_new(arena);
    struct json_node *object = json_new_object(b), *array = json_new_array(b);
    json_push(b, array, json_new_raw_borrowed(b, repeated("[", "1,", "1]", arena)));
    json_put_node(b, object, "large", array);
    json_put_node(b, object, "absent", json_new_raw_borrowed(b, SPAN_NULL));
    struct span want = json_build(b, object);
    for (size_t n = 0; n <= 16; n++) {
        struct text out CLEANUP(text_free) = TEXT_EMPTY;
        text_add(&out, "0123456789abcdef", n);
        json_build_into(object, &out);
        assert_int_equal(out.n, n + want.n);
        assert_true(memcmp(out.p, "0123456789abcdef", n) == 0 && strcmp(out.p + n, want.p) == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(encrypting_and_decrypting_keep_one_copy),
        cmocka_unit_test(decrypting_rows_takes_no_more_memory_than_a_string),
        cmocka_unit_test(a_decrypted_document_is_compact),
        cmocka_unit_test(a_digest_is_that_of_the_whole_text_and_keeps_no_copy),
        cmocka_unit_test(an_oversized_event_keeps_no_copy),
        cmocka_unit_test(a_tree_is_appended_at_any_alignment),
    };
    /* Each large block is then new memory, and each of its pages faults once. */
    memory_tune();
    (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
