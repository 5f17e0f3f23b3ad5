// Decoding of the files that users save.
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/text_file.h"

static FILE *open_bytes(struct span bytes)
{
    FILE *file = tmpfile();
    assert_int_equal(fwrite(bytes.p, 1, bytes.n, file), bytes.n);
    assert_int_equal(fseek(file, 0, SEEK_SET), 0);
    return file;
}

// Returns the final state. `expected` is the text up to the end or the error.
static struct text_file assert_text(struct span bytes, struct span expected)
{
    struct text_file f = {.bytes = open_bytes(bytes)};
    struct text text CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t before = 0; text_file_next(&f, &text); before = text.n)
        assert_in_range(text.n - before, 1, 32 << 10);
    text_file_free(&f);
    (void)fclose(f.bytes);
    assert_true(span_eq(text_span(&text), expected));
    return f;
}

static void a_mark_names_the_encoding(void **)
{
    const struct span files[] = {
        SPAN_LIT("aü🦀"),
        SPAN_LIT("\uFEFFaü🦀"),
        SPAN_LIT("\xFF\xFE\x61\0\xFC\0\x3E\xD8\x80\xDD"),
        SPAN_LIT("\xFE\xFF\0\x61\0\xFC\xD8\x3E\xDD\x80"),
    };
    for (size_t i = 0; i < COUNT_OF(files); i++)
        assert_int_equal(assert_text(files[i], SPAN_LIT("aü🦀")).error, 0);
    assert_int_equal(assert_text(SPAN_LIT("\uFEFF"), SPAN_LIT("")).error, 0);
}

static void base64_is_not_utf7(void **)
{
    assert_int_equal(assert_text(SPAN_LIT("+/v8AQID"), SPAN_LIT("+/v8AQID")).error, 0);
}

static void the_text_before_an_error_is_returned(void **)
{
    assert_int_equal(assert_text(SPAN_LIT("M\xFCller"), SPAN_LIT("M")).error, EILSEQ);
    assert_int_equal(assert_text(SPAN_LIT("Caf\xE9"), SPAN_LIT("Caf")).error, EILSEQ);
    assert_int_equal(assert_text(SPAN_LIT("\xFF\xFEx\0y"), SPAN_LIT("x")).error, EILSEQ);
    assert_int_equal(assert_text(SPAN_LIT("x\0y\0"), SPAN_LIT("x")).error, EINVAL);
}

static void an_error_has_its_line(void **)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct text_file f = {.bytes = open_bytes(SPAN_LIT("a\nb\r\nc\rCaf\xE9\n"))};
    assert_true(span_is_null(text_file_read(&f, SIZE_MAX, arena)));
    (void)fclose(f.bytes);
    assert_int_equal(f.line, 4);
}

// Characters straddle the buffers at every offset.
static void long_files_come_in_pieces(void **)
{
    struct text utf8 CLEANUP(text_free) = TEXT_EMPTY, utf16 CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&utf16, "\xFF\xFE");
    for (int i = 0; i < 50000; i++) {
        text_add_str(&utf8, "€🦀");
        text_add_str(&utf16, "\xAC\x20\x3E\xD8\x80\xDD");
    }
    assert_int_equal(assert_text(text_span(&utf8), text_span(&utf8)).error, 0);
    assert_int_equal(assert_text(text_span(&utf16), text_span(&utf8)).error, 0);
}

static void the_limit_excludes_the_mark(void **)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t max_bytes = 2; max_bytes <= 3; max_bytes++) {
        struct text_file f = {.bytes = open_bytes(SPAN_LIT("\uFEFFxyz"))};
        struct span text = text_file_read(&f, max_bytes, arena);
        (void)fclose(f.bytes);
        assert_int_equal(f.error, max_bytes == 2 ? EFBIG : 0);
        assert_true(max_bytes == 2 ? span_is_null(text) : span_eq_text(text, "xyz"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_mark_names_the_encoding),
        cmocka_unit_test(base64_is_not_utf7),
        cmocka_unit_test(the_text_before_an_error_is_returned),
        cmocka_unit_test(an_error_has_its_line),
        cmocka_unit_test(long_files_come_in_pieces),
        cmocka_unit_test(the_limit_excludes_the_mark),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
