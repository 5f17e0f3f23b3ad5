#include "base/unicode.h"

#include <ctype.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unicode/uchar.h>
#include <unicode/ucnv.h>
#include <unicode/unorm2.h>
#include <unicode/ustring.h>

#include "base/memory.h"

enum {
    MARK_BYTES = 3, // as in browsers; a fourth would take the base64 text "+/v8" for UTF-7
    PIECE_BYTES = 2048,
    UTF8_PER_UNIT = 3,
    REPLACEMENT = 0xFFFD,
};

static void add_utf8(struct text *out, const UChar *units, int32_t n)
{
    UErrorCode status = U_ZERO_ERROR;
    size_t room = (size_t)n * UTF8_PER_UNIT;
    CHECK(room < INT32_MAX);
    int32_t written = 0;
    u_strToUTF8WithSub(text_reserve(out, room), (int32_t)room + 1, &written, units, n, REPLACEMENT,
                       nullptr, &status);
    CHECK(U_SUCCESS(status));
    out->n += (size_t)written;
}

bool unicode_decode(struct unicode_decoder *d, struct span bytes, bool is_last, struct text *out)
{
    UErrorCode status = U_ZERO_ERROR;
    const char *next = bytes.n > 0 ? bytes.p : "", *end = next + bytes.n;
    if (d->converter == nullptr) {
        int32_t mark = 0;
        const char *marked =
            ucnv_detectUnicodeSignature(next, (int32_t)MIN(bytes.n, MARK_BYTES), &mark, &status);
        next += mark;
        d->converter = ucnv_open(marked != nullptr ? marked : d->charset, &status);
        ucnv_setToUCallBack(d->converter, UCNV_TO_U_CALLBACK_STOP, nullptr, nullptr, nullptr,
                            &status);
    }
    UChar units[4 * PIECE_BYTES]; // a byte gives at most two, so no surrogate pair is split
    do {
        const char *stop = next + MIN(end - next, PIECE_BYTES);
        UChar *filled = units;
        ucnv_toUnicode(d->converter, &filled, units + COUNT_OF(units), &next, stop, nullptr,
                       (UBool)(is_last && stop == end), &status);
        add_utf8(out, units, (int32_t)(filled - units));
    } while (U_SUCCESS(status) && next < end);
    explicit_bzero(units, sizeof units); // the text may be a key
    return U_SUCCESS(status);
}

void unicode_decoder_free(struct unicode_decoder *d)
{
    ucnv_close(d->converter);
    d->converter = nullptr;
}

bool unicode_is_ascii(struct span text)
{
    for (size_t i = 0; i < text.n; i++)
        if ((unsigned char)text.p[i] >= 0x80)
            return false;
    return true;
}

struct utf16 {
    UChar *units;
    int32_t n;
};

static void utf16_free(struct utf16 *s)
{
    free(s->units);
}

static struct utf16 utf16_of(struct span text)
{
    CHECK(text.n < INT32_MAX / 32); // a normal form can be 18 times as long
    UErrorCode status = U_ZERO_ERROR;
    struct utf16 s = {.units = memory_new(text.n + 1, sizeof(UChar))};
    u_strFromUTF8WithSub(s.units, (int32_t)text.n + 1, &s.n, text.p, (int32_t)text.n, REPLACEMENT,
                         nullptr, &status);
    CHECK(U_SUCCESS(status));
    return s;
}

static void normalize(struct utf16 *s, const UNormalizer2 *(*instance)(UErrorCode *))
{
    UChar *units = nullptr;
    int32_t n = s->n + (s->n / 2); // usually enough; otherwise ICU returns the length
    UErrorCode status;
    do {
        status = U_ZERO_ERROR;
        units = memory_resize(units, (size_t)n + 1, sizeof *units);
        const UNormalizer2 *form = instance(&status);
        n = unorm2_normalize(form, s->units, s->n, units, n + 1, &status);
    } while (status == U_BUFFER_OVERFLOW_ERROR);
    CHECK(U_SUCCESS(status));
    free(s->units);
    *s = (struct utf16){units, n};
}

// The accents and dashes of alphabets are single UTF-16 units.
static void remove_accents(struct utf16 *s)
{
    normalize(s, unorm2_getNFDInstance);
    int32_t kept = 0;
    for (int32_t i = 0; i < s->n; i++)
        if (s->units[i] < 0x80)
            s->units[kept++] = s->units[i];
        else if (u_charType(s->units[i]) != U_NON_SPACING_MARK)
            s->units[kept++] = u_hasBinaryProperty(s->units[i], UCHAR_DASH) ? u'-' : s->units[i];
    s->n = kept;
}

void unicode_normalize(struct span text, enum unicode_form form, struct text *out)
{
    if (unicode_is_ascii(text)) { // spares most cells of a large statement four allocations
        size_t start = out->n;
        text_add_span(out, text);
        for (size_t i = start; form != UNICODE_COMPOSED && i < out->n; i++)
            out->p[i] = (char)u_tolower(out->p[i]);
        return;
    }
    struct utf16 s CLEANUP(utf16_free) = utf16_of(text);
    normalize(&s,
              form == UNICODE_COMPOSED ? unorm2_getNFCInstance : unorm2_getNFKCCasefoldInstance);
    if (form == UNICODE_PLAIN)
        remove_accents(&s);
    add_utf8(out, s.units, s.n);
}

static bool is_invisible(UChar32 c)
{
    if (c < 0x80)
        return iscntrl(c) && !isspace(c);
    return u_isUWhiteSpace(c) || u_iscntrl(c) ||
           u_hasBinaryProperty(c, UCHAR_DEFAULT_IGNORABLE_CODE_POINT);
}

const char *unicode_invisible(struct span text, struct arena *arena)
{
    const uint8_t *bytes = (const uint8_t *)text.p;
    for (size_t i = 0; i < text.n;) {
        UChar32 c;
        // NOLINTNEXTLINE(bugprone-inc-dec-in-conditions): within the macro of ICU
        U8_NEXT_OR_FFFD(bytes, i, text.n, c);
        if (!is_invisible(c))
            continue;
        char name[128] = {};
        UErrorCode status = U_ZERO_ERROR;
        u_charName(c, U_UNICODE_CHAR_NAME, name, sizeof name - 1, &status);
        const char *known_as = c == 0xFEFF       ? "a byte-order mark"
                               : name[0] == '\0' ? "a control character"
                                                 : name;
        return arena_printf(arena, "U+%04X (%s)", (unsigned)c, known_as);
    }
    return nullptr;
}
