/* MessagePack: what the scan refuses and where, and that it agrees with msgpack-c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <msgpack.h>

#include "schemas/codec/canon.h"
#include "schemas/codec/msgpack.h"
#include "schemas/messages/result.h"

struct refusal {
    const char *bytes;
    size_t n;
    const char *reason;
    const char *place;
    const char *sentence;
};
#define BYTES(literal) (literal), sizeof(literal) - 1

static void refusals_name_reason_and_place(void **state)
{
    (void)state;
    static const struct refusal rows[] = {
        {BYTES(""), "not_msgpack", "byte 0", "ends"},
        {BYTES("\xc1"), "not_msgpack", "byte 1", "c1"},
        {BYTES("\xdd\xff\xff\xff\xff"), "not_msgpack", "/0",
         "ends"}, /* the five bytes that ask for gigabytes */
        {BYTES("\xdf\xff\xff\xff\xff"), "not_msgpack", "byte 5", "ends"},
        {BYTES("\xdb\xff\xff\xff\xff"), "not_msgpack", "byte 5", "ends"},
        {BYTES("\xdc\xff"), "not_msgpack", NULL, "ends"},
        {BYTES("\x81\xa1"), "not_msgpack", "byte 2", "ends"},
        {BYTES("\x81\xa1x"), "not_msgpack", "/x", "ends"},
        {BYTES("\x81\xa1x\xcd\x01"), "not_msgpack", "/x", "ends"},
        {BYTES("\x81\xa1x\xa3yy"), "not_msgpack", "/x", "ends"},
        {BYTES("\x80\xc0"), "not_msgpack", "byte 1", "more bytes"},
        {BYTES("\x81\x01\x02"), "not_msgpack", "byte 2", "not a string"},
        {BYTES("\x81\xc4\x01y\x02"), "not_msgpack", NULL, "not a string"},
        {BYTES("\x81\xa1x\xc7\x00\x05"), "not_msgpack", "/x", "extension"},
        {BYTES("\x81\xa1x\x92\x01\xa1\xff"), "bad_text", "/x/1", "UTF-8"},
        {BYTES("\x81\xa1x\xa3\xed\xa0\x80"), "bad_text", "/x", "UTF-8"},
        {BYTES("\x81\xa1x\xa2\xc0\x80"), "bad_text", "/x", "UTF-8"},
        {BYTES("\x81\xa1x\xa4\xf4\x90\x80\x80"), "bad_text", "/x", "UTF-8"},
        {BYTES("\x81\xa1x\xa2\xe2\x82"), "bad_text", "/x", "UTF-8"},
        {BYTES("\x81\xa1\xff\x01"), "bad_text", NULL, "UTF-8"},
        {BYTES("\x81\xa1x\xa1\x00"), "bad_text", "/x", "U+0000"},
        {BYTES("\x82\xa1x\x01\xa1x\x01"), "duplicate_key", "/x", "twice"},
        {BYTES("\x81\xa1x\xcb\x7f\xf8\x00\x00\x00\x00\x00\x00"), "bad_number", "/x", "NaN"},
        {BYTES("\x81\xa1x\xcb\xff\xf0\x00\x00\x00\x00\x00\x00"), "bad_number", "/x", "NaN"},
        {BYTES("\x81\xa1x\xca\x7f\x80\x00\x00"), "bad_number", "/x", "NaN"},
        {BYTES("\x81\xa1x\xca\xff\xc0\x00\x01"), "bad_number", "/x", "NaN"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct arena *arena CLEANUP(arena_drop) = arena_new();
        const struct json_value *v;
        struct json_error error;
        if (msgpack_parse((struct span){rows[i].bytes, rows[i].n}, NULL, arena, &v, &error))
            fail_msg("row %zu was accepted", i);
        if (strcmp(error.reason, rows[i].reason) != 0 ||
            (rows[i].place != NULL && strcmp(error.place.p, rows[i].place) != 0) ||
            strstr(error.detail.p, rows[i].sentence) == NULL)
            fail_msg("row %zu -> %s at \"%s\": %s", i, error.reason, error.place.p, error.detail.p);
    }
}

static void depth(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *v;
    struct json_error error;
    char bytes[100001];
    memset(bytes, 0x91, sizeof(bytes));
    bytes[JSON_MAX_DEPTH] = 0x01; /* deeper than msgpack-c's own 32, as deep as JSON may be */
    assert_true(msgpack_parse((struct span){bytes, JSON_MAX_DEPTH + 1}, NULL, arena, &v, &error));
    bytes[JSON_MAX_DEPTH] = (char)0x91;
    bytes[JSON_MAX_DEPTH + 1] = 0x01;
    assert_false(msgpack_parse((struct span){bytes, JSON_MAX_DEPTH + 2}, NULL, arena, &v, &error));
    assert_string_equal(error.reason, "too_deep");
    struct json_limits limits = {.max_bytes = 3, .max_depth = 1};
    assert_true(msgpack_parse(SPAN_LIT("\x92\x01\x02"), &limits, arena, &v, &error));
    assert_false(msgpack_parse(SPAN_LIT("\x91\x91\x02"), &limits, arena, &v, &error));
    assert_string_equal(error.place.p, "/0");
    assert_false(msgpack_parse(SPAN_LIT("\x93\x01\x02\x03"), &limits, arena, &v, &error));
    assert_string_equal(error.reason, "too_large");
    bytes[JSON_MAX_DEPTH + 1] = (char)0x91;
    bytes[sizeof(bytes) - 1] = 0x01;
    assert_false(msgpack_parse((struct span){bytes, sizeof(bytes)}, NULL, arena, &v, &error));
    assert_string_equal(error.reason, "too_deep");
}

static const struct json_value *parse(struct span bytes, struct arena *arena)
{
    const struct json_value *v;
    struct json_error error;
    if (!msgpack_parse(bytes, NULL, arena, &v, &error))
        fail_msg("%s", error.detail.p);
    return v;
}

/* Every spelling that msgpack-c's packer knows, for each the JSON it must become. */
static void every_spelling(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    static const struct {
        const char *bytes;
        size_t n;
        const char *json;
    } rows[] = {
        {BYTES("\xc0"), "null"},
        {BYTES("\xc2"), "false"},
        {BYTES("\xc3"), "true"},
        {BYTES("\x00"), "0"},
        {BYTES("\x7f"), "127"},
        {BYTES("\xe0"), "-32"},
        {BYTES("\xff"), "-1"},
        {BYTES("\xcc\xff"), "255"},
        {BYTES("\xcd\xff\xff"), "65535"},
        {BYTES("\xce\xff\xff\xff\xff"), "4294967295"},
        {BYTES("\xcf\x00\x1f\xff\xff\xff\xff\xff\xff"), "9007199254740991"},
        {BYTES("\xd0\x80"), "-128"},
        {BYTES("\xd1\x80\x00"), "-32768"},
        {BYTES("\xd2\x80\x00\x00\x00"), "-2147483648"},
        {BYTES("\xd3\xff\xe0\x00\x00\x00\x00\x00\x01"), "-9007199254740991"},
        {BYTES("\xca\x3f\x00\x00\x00"), "0.5"},
        {BYTES("\xcb\x3f\xb9\x99\x99\x99\x99\x99\x9a"), "0.1"},
        {BYTES("\xcb\x40\x08\x00\x00\x00\x00\x00\x00"), "3.0"},
        {BYTES("\xcf\xff\xff\xff\xff\xff\xff\xff\xff"), "18446744073709551615"},
        {BYTES("\xd3\x80\x00\x00\x00\x00\x00\x00\x00"), "-9223372036854775808"},
        {BYTES("\xc4\x00"), "\"\""},
        {BYTES("\xc4\x02hi"), "\"aGk=\""},
        {BYTES("\xd6\xff\x00\x00\x00\x01"), "\"1970-01-01T00:00:01.000000Z\""},
        {BYTES("\xd7\xff\x00\x00\x00\x04\x00\x00\x00\x02"), "\"1970-01-01T00:00:02.000000001Z\""},
        {BYTES("\xc7\x0c\xff\x00\x00\x03\xe8\xff\xff\xff\xff\xff\xff\xff\xff"),
         "\"1969-12-31T23:59:59.000001Z\""},
        {BYTES("\x82\xa1x\xd4\x00\x00\xa1y\x91\xd4\x00\x00"), "{\"y\":[null]}"},
        {BYTES("\xa0"), "\"\""},
        {BYTES("\xd9\x01g"), "\"g\""},
        {BYTES("\xda\x00\x01g"), "\"g\""},
        {BYTES("\xdb\x00\x00\x00\x01g"), "\"g\""},
        {BYTES("\xd9\x00"), "\"\""},
        {BYTES("\x90"), "[]"},
        {BYTES("\xdc\x00\x01\xc0"), "[null]"},
        {BYTES("\xdd\x00\x00\x00\x01\xc0"), "[null]"},
        {BYTES("\xdc\x00\x00"), "[]"},
        {BYTES("\x80"), "{}"},
        {BYTES("\xde\x00\x01\xa1x\x90"), "{\"x\":[]}"},
        {BYTES("\xdf\x00\x00\x00\x01\xa0\x80"), "{\"\":{}}"},
        {BYTES("\x82\xa1y\x91\x80\xa1x\xa4\xf0\x9f\x98\x80"),
         "{\"x\":\"\xf0\x9f\x98\x80\",\"y\":[{}]}"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct span bytes = {rows[i].bytes, rows[i].n};
        const struct json_value *v = parse(bytes, arena);
        assert_string_equal(canon_write(v, arena).p, rows[i].json);
        struct span again = msgpack_write(v, arena); /* the shortest spelling of the same content */
        assert_string_equal(canon_write(parse(again, arena), arena).p, rows[i].json);
        msgpack_unpacked reference;
        msgpack_unpacked_init(&reference);
        size_t at = 0;
        assert_int_equal(msgpack_unpack_next(&reference, again.p, again.n, &at),
                         MSGPACK_UNPACK_SUCCESS);
        assert_int_equal(at, again.n);
        msgpack_unpacked_destroy(&reference);
    }
}

static void texts_outlive_the_bytes(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    char bytes[] = "\x81\xa1x\xa3"
                   "abc";
    const struct json_value *v = parse((struct span){bytes, sizeof(bytes) - 1}, arena);
    memset(bytes, 'z', sizeof(bytes));
    assert_string_equal(json_write(v, arena).p, "{\"x\":\"abc\"}");
}

/* Every prefix of a good message is refused, and no single changed byte makes the parser and the
 * scan disagree (that would end the process). */
static void cut_and_damaged(void **state)
{
    (void)state;
    static const char good[] = "\x84\xa4type\xa6submit\xa7task_id\xa2t1\xa5input\x83\xa1"
                               "a\x93\x01\xcb\x3f\xb9\x99\x99\x99\x99\x99\x9a\xc0\xa1"
                               "b\xd9\x02hi\xa1"
                               "c\xde\x00\x00\xa8priority\xd1\xff\x00";
    char bytes[sizeof(good)];
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const struct json_value *v;
    struct json_error error;
    for (size_t n = 0; n < sizeof(good) - 1; n++)
        assert_false(msgpack_parse((struct span){good, n}, NULL, arena, &v, &error));
    parse((struct span){good, sizeof(good) - 1}, arena);
    int accepted = 0;
    for (size_t i = 0; i < sizeof(good) - 1; i++) {
        for (int c = 0; c < 256; c++) {
            memcpy(bytes, good, sizeof(good));
            bytes[i] = (char)c;
            if (msgpack_parse((struct span){bytes, sizeof(good) - 1}, NULL, arena, &v, &error))
                accepted += json_is(v, JSON_OBJECT);
            arena_reset(arena);
        }
    }
    assert_true(accepted > 1000);
}

static void first_byte(void **state)
{
    (void)state;
    assert_true(msgpack_is_map(SPAN_LIT("\x80")));
    assert_true(msgpack_is_map(SPAN_LIT("\x8f")));
    assert_true(msgpack_is_map(SPAN_LIT("\xde")));
    assert_true(msgpack_is_map(SPAN_LIT("\xdf")));
    assert_false(msgpack_is_map(SPAN_LIT("\x90")));
    assert_false(msgpack_is_map(SPAN_LIT("{")));
    assert_false(msgpack_is_map(SPAN_LIT("\xef\xbb\xbf{}")));
    assert_false(msgpack_is_map(SPAN_LIT("")));
}

/* The ledger takes what a remote says 64 deep; the event around it is deeper. */
static void an_event_that_is_too_deep_goes_without_its_body(void **state)
{
    (void)state;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    char open[65] = "", shut[65] = "";
    memset(open, '[', 64);
    memset(shut, ']', 64);
    struct result_event event = {.tenant_id = SPAN_LIT("default"),
                                 .task_id = SPAN_LIT("t"),
                                 .type = SPAN_LIT("operation.succeeded"),
                                 .body = span_of(arena_printf(arena, "{\"a\":%s%s}", open, shut))};
    struct result_options options = {.source = SPAN_LIT("s"), .encoding = RESULT_MSGPACK};
    struct result_event back;
    struct result r;
    struct json_error error;
    result_encode(&event, &options, arena, &r);
    assert_true(result_decode(r.value, arena, &back, &error));
    assert_non_null(strstr(back.body.p, "omitted"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refusals_name_reason_and_place),
        cmocka_unit_test(depth),
        cmocka_unit_test(every_spelling),
        cmocka_unit_test(texts_outlive_the_bytes),
        cmocka_unit_test(cut_and_damaged),
        cmocka_unit_test(first_byte),
        cmocka_unit_test(an_event_that_is_too_deep_goes_without_its_body),
    };
    return cmocka_run_group_tests_name("MessagePack", tests, NULL, NULL);
}
