// A payout that is in a statement is never absent, however a real writer spells its reference.
#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <wchar.h>

#include <cmocka.h>

#include "admin/operations/unknown_int.h"

enum { ROUNDS = 400, PAYOUTS = 8, PAID = 6 };

static const struct span reference_column = {"Référence", sizeof "Référence" - 1};

// The writers work on code points, so that they share no code with the reader.
struct wide {
    wchar_t s[8192];
    size_t n;
};

static void add(struct wide *w, const wchar_t *format, ...)
{
    va_list args;
    va_start(args, format);
    int n = vswprintf(w->s + w->n, COUNT_OF(w->s) - w->n, format, args);
    va_end(args);
    assert_true(n >= 0);
    w->n += (size_t)n;
}

static void add_utf8(struct text *out, wchar_t c)
{
    int more = c < 0x80 ? 0 : c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;
    text_add_char(out, (char)(more == 0 ? c : (0xFF80 >> more) | (c >> (6 * more))));
    while (more-- > 0)
        text_add_char(out, (char)(0x80 | ((c >> (6 * more)) & 0x3F)));
}

static wchar_t high_surrogate(wchar_t c)
{
    return 0xD7C0 + (c >> 10);
}

static wchar_t low_surrogate(wchar_t c)
{
    return 0xDC00 + (c & 0x3FF);
}

typedef void writer(struct wide *out, wchar_t c);

static void verbatim(struct wide *out, wchar_t c)
{
    add(out, L"%lc", c);
}

static void javascript(struct wide *out, wchar_t c)
{
    add(out, c == '"' || c == '\\' ? L"\\%lc" : L"%lc", c);
}

static void python(struct wide *out, wchar_t c)
{
    if (c > 0xFFFF)
        add(out, L"\\u%04x\\u%04x", high_surrogate(c), low_surrogate(c));
    else if (c > 0x7F)
        add(out, L"\\u%04x", c);
    else
        javascript(out, c);
}

static void php(struct wide *out, wchar_t c)
{
    if (c == '/')
        add(out, L"\\/");
    else
        python(out, c);
}

static void go(struct wide *out, wchar_t c)
{
    if (wcschr(L"&<>", c) != nullptr)
        add(out, L"\\u%04x", c);
    else
        javascript(out, c);
}

static void dotnet(struct wide *out, wchar_t c)
{
    if (c <= 0xFFFF && (c > 0x7F || wcschr(L"&<>'+\"", c) != nullptr))
        add(out, L"\\u%04X", c);
    else
        python(out, c);
}

static void xml(struct wide *out, wchar_t c)
{
    if (c == '&')
        add(out, L"&amp;");
    else if (c == '"')
        add(out, L"&quot;");
    else
        add(out, c > 0x7F ? L"&#%d;" : wcschr(L"<>'", c) != nullptr ? L"&#x%X;" : L"%lc", c);
}

static void url(struct wide *out, wchar_t c)
{
    struct text bytes CLEANUP(text_free) = TEXT_EMPTY;
    add_utf8(&bytes, c);
    for (size_t i = 0; i < bytes.n; i++)
        add(out, c < 0x80 && isalnum(c) ? L"%c" : L"%%%02X", (unsigned char)bytes.p[i]);
}

static void csv(struct wide *out, wchar_t c)
{
    add(out, c == '"' ? L"\"%lc" : L"%lc", c);
}

static void macos(struct wide *out, wchar_t c)
{
    add(out, c == L'ü' ? L"u\u0308" : c == L'é' ? L"e\u0301" : L"%lc", c);
}

static void capitals(struct wide *out, wchar_t c)
{
    add(out, c == L'ß' ? L"SS" : c == L'ü' ? L"Ü" : L"%lc", c < 0x80 ? toupper(c) : c);
}

static void word_processor(struct wide *out, wchar_t c)
{
    add(out, c == ' ' ? L"\u00A0" : c == '-' ? L"\u2011" : c == '/' ? L"/\u200B" : L"%lc", c);
}

static struct wide written(writer *with, const wchar_t *text)
{
    struct wide out = {};
    for (; *text != 0; text++)
        with(&out, *text);
    return out;
}

enum encoding { UTF8, UTF8_WITH_MARK, UTF16, ENCODINGS };

static struct span encoded(const wchar_t *text, enum encoding encoding, struct arena *arena)
{
    struct text out CLEANUP(text_free) = TEXT_EMPTY;
    text_add_str(&out, encoding == UTF16 ? "\xFF\xFE" : encoding == UTF8 ? "" : "\uFEFF");
    for (; *text != 0; text++) {
        wchar_t first = *text > 0xFFFF ? high_surrogate(*text) : *text, last = low_surrogate(*text);
        const char units[] = {(char)first, (char)(first >> 8), (char)last, (char)(last >> 8)};
        if (encoding == UTF16)
            text_add(&out, units, *text > 0xFFFF ? 4 : 2);
        else
            add_utf8(&out, *text);
    }
    return arena_dup(arena, text_span(&out));
}

static unsigned seed;

static size_t below(size_t n)
{
    return (size_t)rand_r(&seed) % n;
}

#define ANY(array) ((array)[below(COUNT_OF(array))])

static struct wide new_reference(int number)
{
    static const wchar_t *const parts[] = {L"/2030/", L"R&D",  L"Büro", L"Café", L"Straße",
                                           L"5\"",    L"a\\n", L"<b>",  L"%20",  L"&amp;",
                                           L"山田",   L"🦀",   L"a b",  L",;|",  L"O'Neil+"};
    struct wide reference = {};
    add(&reference, L"inv-");
    for (size_t n = 1 + below(3); n > 0; n--)
        add(&reference, L"%ls", ANY(parts));
    add(&reference, L"-%dx", number);
    return reference;
}

// A text of the bank, or a document that its API has stored as a text.
static struct wide mention(const wchar_t *reference)
{
    static writer *const spellings[] = {verbatim, macos, capitals, word_processor};
    static writer *const documents[] = {verbatim, verbatim, php, go, xml, url};
    struct wide text = {}, spelled = written(ANY(spellings), reference);
    add(&text, L"Payout %ls rent", written(ANY(documents), spelled.s).s);
    return text;
}

static void add_row(struct wide *file, writer *format, wchar_t delimiter, const wchar_t *reference,
                    const wchar_t *note)
{
    if (format == csv)
        add(file, L"\"%ls\"%lc\"%ls\"\r\n", written(csv, reference).s, delimiter,
            written(csv, note).s);
    else
        add(file, L"{\"%ls\": \"%ls\", \"more\": {\"notes\": [\"%ls\"]}}\n",
            written(format, L"Référence").s, written(format, reference).s, written(format, note).s);
}

static struct candidate candidate_of(struct span reference, struct arena *arena)
{
    struct json_builder *b = json_builder_new(arena);
    return (struct candidate){.values = {json_seal(b, json_new_text(b, reference))}};
}

static struct statement match(struct span file, struct candidate *candidates, size_t n,
                              struct arena *arena)
{
    struct admin admin = {.arena = arena};
    struct statement statement;
    size_t other_rows, identifier;
    const char *problem = statement_read(file, &reference_column, 1, arena, &statement);
    if (problem != nullptr)
        fail_msg("%s", problem);
    assert_true(statement_match(&admin, &statement, &reference_column, 1, candidates, n,
                                &other_rows, &identifier));
    return statement;
}

static void check_round(unsigned round)
{
    static writer *const formats[] = {csv, csv, javascript, python, php, go, dotnet};
    seed = round;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    writer *format = ANY(formats);
    wchar_t delimiter = L",;\t"[below(3)];
    struct wide file = {};
    if (format == csv)
        add_row(&file, csv, delimiter, written(macos, L"Référence").s, L"Note");
    struct candidate payouts[PAYOUTS];
    enum match_result expected[PAYOUTS];
    for (int i = 0; i < PAYOUTS; i++) {
        struct wide reference = new_reference(i);
        payouts[i] = candidate_of(encoded(reference.s, UTF8, arena), arena);
        expected[i] = i >= PAID ? MATCH_ABSENT : i % 3 == 0 ? MATCH_FOUND : MATCH_AMBIGUOUS;
        if (expected[i] == MATCH_FOUND)
            add_row(&file, format, delimiter, written(i == 0 ? verbatim : macos, reference.s).s,
                    L"");
        else if (expected[i] == MATCH_AMBIGUOUS && i % 3 == 1)
            add_row(&file, format, delimiter, mention(reference.s).s, L"");
        else if (expected[i] == MATCH_AMBIGUOUS)
            add_row(&file, format, delimiter, L"other", mention(reference.s).s);
    }
    struct statement statement =
        match(encoded(file.s, (enum encoding)below(ENCODINGS), arena), payouts, PAYOUTS, arena);
    assert_null(statement.irregular);
    for (int i = 0; i < PAYOUTS; i++)
        if (payouts[i].match != expected[i])
            fail_msg("round %u: %s has the result %d (%s) in\n%s", round,
                     json_text(payouts[i].values[0]).p, payouts[i].match,
                     payouts[i].note != nullptr ? payouts[i].note : "", statement.text.p);
}

static void exactly_the_unpaid_payouts_are_absent(void **)
{
    for (unsigned round = 0; round < ROUNDS; round++)
        check_round(round);
}

static void lost_letters_leave_only_ascii_absent(void **)
{
    static const char *const texts[] = {"B\uFFFDro-8", "BÃ¼ro-8", "B&uuml;ro-8", "B\\ufffdro-8"};
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct candidate payouts[] = {candidate_of(SPAN_LIT("Büro-8"), arena),
                                      candidate_of(SPAN_LIT("inv-9"), arena)};
        match(span_of(arena_printf(arena, "Référence,Note\nother,for %s", texts[i])), payouts, 2,
              arena);
        assert_int_equal(payouts[0].match, MATCH_AMBIGUOUS);
        assert_non_null(strstr(payouts[0].note, "line 2"));
        assert_int_equal(payouts[1].match, MATCH_ABSENT);
    }
}

static void text_that_is_no_row_is_noted(void **)
{
    static const char *const cases[][2] = {
        {"Référence,Sum\na,1\n\n,\nRéférence,Sum\n,1\n\x1A", ""},
        {"sep=;\n;\nRéférence;Sum\na;1", ""},
        {"Référence,Sum\na,1,\nb,2,", ""},
        {"Référence,Sum,\na,1\nb,2", ""},
        {"Payouts of May,\nRéférence,Sum\na,1", "line 1 is above the header"},
        {"Référence,Sum\na,1\nb", "line 3 has fewer cells than the header"},
        {"Référence,Sum\na;1\nb;2", "line 2 has fewer cells than the header"},
        {"Référence,Sum,Note\na,1,\nb,c,2,", "line 3 has more cells than the header"},
    };
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const char *irregular = match(span_of(cases[i][0]), nullptr, 0, arena).irregular;
        assert_string_equal(irregular != nullptr ? irregular : "", cases[i][1]);
    }
}

static void a_code_page_is_refused_with_its_line(void **)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct statement statement;
    const char *problem = statement_read(SPAN_LIT("id;name\r\n1;Ann\r\n2;J\xF6rg\r\n"),
                                         &SPAN_LIT("id"), 1, arena, &statement);
    assert_non_null(strstr(problem, "line 3: the file has bytes that are not UTF-8"));
}

static void names_and_values_ignore_case(void **)
{
    assert_true(statement_same_name(SPAN_LIT("GRÖSSE (kg)"), SPAN_LIT("gro\u0308ße\u00A0kg")));
    assert_true(statement_same_value(SPAN_LIT("ΕΞΌΦΛΗΣΗΣ"), SPAN_LIT("εξόφλησης")));
    assert_true(statement_same_value(SPAN_LIT("ﬃ"), SPAN_LIT("FFI")));
    assert_false(statement_same_value(SPAN_LIT("payé"), SPAN_LIT("paye")));
    assert_false(statement_same_value(SPAN_LIT("-1"), SPAN_LIT("1")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(exactly_the_unpaid_payouts_are_absent),
        cmocka_unit_test(lost_letters_leave_only_ascii_absent),
        cmocka_unit_test(text_that_is_no_row_is_noted),
        cmocka_unit_test(a_code_page_is_refused_with_its_line),
        cmocka_unit_test(names_and_values_ignore_case),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
