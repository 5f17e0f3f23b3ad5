// Recognizes the values that spreadsheets and exports leave in place of the original ones.
#include "admin/statements/statement_int.h"

#include <ctype.h>
#include <pthread.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/unescape.h"

enum {
    LONGEST_SHAPE = 80,
    GENERAL_FORMAT_DIGITS = 6,
    SHORTEST_FIXED_WIDTH = 5,
    SHORTEST_ENTITY = 2
};

#define MONTH "(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}"
#define TIME "[0-9]{1,2}:[0-9]{2}(:[0-9]{2})?( ?[ap]m)?"
static const char *const patterns[] = {
    [SHAPE_NUMBER] = "^[-+]?[0-9][0-9.,]*(e[-+]?[0-9]+)?$",
    [SHAPE_ROUNDED] = "^-?[0-9][0-9.,]*e\\+[0-9]+$|^-?[0-9][.,][0-9]+e[0-9]{2}$",
    [SHAPE_EXPONENT] = "^[0-9]+e-?[0-9]{1,3}$",
    [SHAPE_FORMATTED] = "^[0-9]+[.,]0+$|^[0-9]{1,3}([., '][0-9]{3})+$|^\\$[0-9.,]+$|^[0-9.,]+%$",
    [SHAPE_THOUSANDS] = "^-?[1-9][0-9]{0,2}\\.[0-9]{3}$",
    [SHAPE_DATE] = "^([0-9]{1,2}[-/]([0-9]{1,2}|[0-9]{4})|[0-9]{4}[-/][0-9]{1,2}|"
                   "[0-9]{1,4}[-/.][0-9]{1,2}[-/.][0-9]{1,4}|"
                   "([0-9]{1,2}[-/. ]{0,2})?" MONTH "[-/. ]{0,2}[0-9]{1,4}|"
                   "[0-9]{1,2}[-/. ]{0,2}" MONTH "|" TIME ")([ t]" TIME ")?$",
    [SHAPE_MARKUP] = "</[a-z]+>|<br ?/?>|&#?[a-z0-9]+;|_x00[0-9a-f]{2}_|\x1B",
    [SHAPE_PLACEHOLDER] = "^(0|-|null|none|nil|undefined|n/a|true|false|\\\\n)$",
    [SHAPE_ESCAPED] = "^'[0-9]+$|_x00[0-9a-f]{2}_",
    [SHAPE_ERROR] =
        ("^(#{2,}|#nv|#[^ 0-9/]{1,2}/[^ 0-9/]{1,2}|#[^ 0-9]+[!?]|#div/0!|err:[0-9]{3}|nan|<na>|"
         "\\[object object])$"),
};
static regex_t shapes[COUNT_OF(patterns)];

static void compile_shapes(void)
{
    for (size_t i = 0; i < COUNT_OF(patterns); i++)
        CHECK(regcomp(&shapes[i], patterns[i], REG_EXTENDED | REG_ICASE | REG_NOSUB) == 0);
}

bool statement_has_shape(struct span text, enum statement_shape shape)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    char copy[LONGEST_SHAPE + 1] = {0};
    if (text.n == 0 || text.n > LONGEST_SHAPE)
        return false;
    pthread_once(&once, compile_shapes);
    memcpy(copy, text.p, text.n);
    return regexec(&shapes[shape], copy, 0, NULL, 0) == 0;
}

static bool ends_with(struct span text, const char *end)
{
    size_t n = strlen(end);
    return text.n >= n && memcmp(text.p + text.n - n, end, n) == 0;
}

static bool contains(struct span text, const char *part)
{
    return !span_is_null(text) && memmem(text.p, text.n, part, strlen(part)) != NULL;
}

// U+FFFD, or UTF-8 that was read as Windows-1252 or Mac Roman and saved again.
static bool is_garbled(struct span text)
{
    return contains(text, "\xEF\xBF\xBD") || contains(text, "\xC3\x83\xC2") ||
           contains(text, "\xE2\x88\x9A\xC2") || contains(text, "\xC3\xA2\xE2\x82\xAC");
}

bool statement_has_lost_letters(struct span text)
{
    struct text decoded CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t at = 0; at < text.n; at++) {
        size_t end = at + 1;
        while (text.p[at] == '&' && end < text.n && isalpha((unsigned char)text.p[end]))
            end++;
        if (end - at > SHORTEST_ENTITY && end < text.n && text.p[end] == ';' &&
            !unescape((struct span){text.p + at, end + 1 - at}, ESCAPE_XML, &decoded))
            return true;
    }
    return is_garbled(text);
}

const char *statement_damage(struct span text)
{
    if (statement_has_shape(text, SHAPE_ERROR))
        return "is an error value of a spreadsheet or an export";
    if (ends_with(text, "...") || ends_with(text, "\xE2\x80\xA6"))
        return "was cut off";
    if (is_garbled(text))
        return "has characters that a change of encoding has damaged";
    return NULL;
}

static size_t leading_digits(struct span text)
{
    size_t n = 0;
    while (n < text.n && text.p[n] >= '0' && text.p[n] <= '9')
        n++;
    return n;
}

static bool is_long_integer(struct span text)
{
    size_t n = leading_digits(text);
    return n >= SPREADSHEET_ROUNDS_FROM &&
           (n == text.n || statement_has_shape(text, SHAPE_FORMATTED));
}

// A spreadsheet keeps 15 digits, and 6 once it has saved the number as 1.23457E+11.
static bool ends_in_padding(struct span text)
{
    size_t n = leading_digits(text);
    for (size_t i = n > SPREADSHEET_DIGITS ? SPREADSHEET_DIGITS : GENERAL_FORMAT_DIGITS; i < n; i++)
        if (text.p[i] != '0')
            return false;
    return true;
}

// A program that reads a number as a double keeps 53 bits.
static bool is_rounded_to_double(struct span text)
{
    char printed[LONGEST_SHAPE + 1];
    if (text.n <= SPREADSHEET_DIGITS + 2 || text.n > LONGEST_SHAPE)
        return false;
    (void)snprintf(printed, sizeof printed, "%.*s", SPAN_ARG(text));
    double value = strtod(printed, NULL);
    (void)snprintf(printed, sizeof printed, "%.0f", value);
    return span_eq_text(text, printed);
}

// The length of the longest number in a column in which none starts with a zero; otherwise 0.
static size_t unpadded_width(const struct statement *s, struct statement_column *column)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    for (size_t i = 0; !column->measured && i < s->n; i++, arena_reset(scratch)) {
        struct span text = statement_cell_text(s, &s->rows[i], column, scratch);
        if (text.n < 2 || leading_digits(text) < text.n)
            continue;
        column->measured = text.p[0] == '0';
        column->width = column->measured ? 0 : text.n > column->width ? text.n : column->width;
    }
    column->measured = true;
    return column->width;
}

// One long number may end in zeros by chance. If all of a column do, they were rounded.
static bool is_padded(const struct statement *s, struct statement_column *column)
{
    if (column->scanned)
        return column->padded;
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    column->scanned = column->padded = true;
    for (size_t i = 0; column->padded && i < s->n; i++, arena_reset(scratch)) {
        struct span text = statement_cell_text(s, &s->rows[i], column, scratch);
        column->padded =
            !is_long_integer(text) || ends_in_padding(text) || is_rounded_to_double(text);
    }
    return column->padded;
}

const char *statement_copy_damage(const struct statement *s, const struct statement_row *row,
                                  struct statement_column *column, enum statement_use use,
                                  struct arena *arena)
{
    const struct json_value *cell = statement_cell(s, row, column, arena);
    struct span text = statement_text(cell, arena);
    if (statement_row_ends_before(s, row, column))
        return "is missing, because the row ends early";
    // In JSON, a string is safe from rounding.
    bool exact = s->delimiter == '\0' && json_is(cell, JSON_STRING);
    if (statement_has_shape(text, SHAPE_ROUNDED) ||
        (!exact && is_long_integer(text) && is_padded(s, column)))
        return "looks like a number that a spreadsheet has rounded";
    if (use == USE_ID && !exact &&
        (statement_has_shape(text, SHAPE_FORMATTED) || statement_has_shape(text, SHAPE_DATE)))
        return "looks like an ID that a spreadsheet has formatted as a number or a date";
    if (use == USE_ID && !exact && text.n > 0 && leading_digits(text) == text.n &&
        unpadded_width(s, column) >= SHORTEST_FIXED_WIDTH && text.n < column->width)
        return "is shorter than other IDs, and may have lost leading zeros";
    if (!exact &&
        (statement_has_shape(text, SHAPE_ESCAPED) ||
         (use == USE_ID && (contains(text, "?") || statement_has_shape(text, SHAPE_PLACEHOLDER)))))
        return "has a placeholder or an escape of a spreadsheet or an export";
    if (use == USE_JSON && s->delimiter == ';' && statement_has_shape(text, SHAPE_THOUSANDS))
        return "has a point that may separate thousands or decimals";
    return statement_damage(text);
}
