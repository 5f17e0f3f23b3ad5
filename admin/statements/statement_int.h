// A provider's statement: a CSV or JSON Lines file with one row per effect.
// Everything lives in the arena. Thread: any.
#ifndef HOLDFAST_ADMIN_STATEMENT_INT_H
#define HOLDFAST_ADMIN_STATEMENT_INT_H

#include "base/unicode.h"
#include "schemas/codec/json.h"

enum {
    STATEMENT_MAX_ROWS = 200000,
    SPREADSHEET_DIGITS = 15,      // that a spreadsheet keeps of a number
    SPREADSHEET_ROUNDS_FROM = 12, // digits from which it writes 1.23457E+11
};

// Rows stay text until a cell is needed, so that memory is proportional to the file.
struct statement_row {
    struct span text; // a JSON object, or CSV cells that each end in NUL
    size_t n_cells;   // of CSV, including empty ones at the end
    size_t line;      // where the row starts, from 1
};

struct statement_column {
    struct span name;
    size_t index;                   // in CSV; SIZE_MAX if there is no such column
    bool scanned, padded, measured; // these and the next are cached by statement_copy_damage()
    size_t width;
    struct statement_column *next;
};

struct statement {
    struct span text; // the whole file in UTF-8
    struct statement_row *rows;
    size_t n;
    char delimiter;                  // NUL for JSON
    const struct json_value *header; // of CSV: maps names to positions
    size_t header_line, n_header;
    bool has_regular_row; // some row has as many cells as the header
    // The first text that is not a row with the header's columns, as "line 3 ...", or NULL.
    const char *irregular;
    struct statement_column *columns;
};

// Reads the bytes of a file. `columns` (at least one) must exist; in CSV they identify the header
// and the delimiter. Returns what is wrong with the file, or NULL.
MUST_CHECK const char *statement_read(struct span file, const struct span *columns, size_t n,
                                      struct arena *arena, struct statement *ret);

// Looks a column up once. A name ignores case, spaces and punctuation. "/a/b" is a JSON pointer, or
// else the name "a/b". `name` must live as long as the statement.
struct statement_column *statement_column(struct statement *s, struct span name,
                                          struct arena *arena);
// The cell, or NULL. CSV cells are strings. This parses a JSON row, so pass a scratch arena.
const struct json_value *statement_cell(const struct statement *s, const struct statement_row *row,
                                        const struct statement_column *column, struct arena *arena);
struct span statement_cell_text(const struct statement *s, const struct statement_row *row,
                                const struct statement_column *column, struct arena *arena);
// Whether a CSV row has too few cells to reach the column.
bool statement_row_ends_before(const struct statement *s, const struct statement_row *row,
                               const struct statement_column *column);
// A string without surrounding white space, or the JSON text of another value. Empty for null.
struct span statement_text(const struct json_value *value, struct arena *arena);
// Compares in the form UNICODE_CASELESS.
bool statement_same_value(struct span a, struct span b);
struct span statement_normalize(struct span text, enum unicode_form form, struct arena *arena);

// statement_damage.c
enum statement_shape {
    SHAPE_NUMBER,
    SHAPE_ROUNDED,     // 1.23457E+11
    SHAPE_EXPONENT,    // 12E5, which a spreadsheet takes for a number
    SHAPE_FORMATTED,   // 1234.0 or 1,234
    SHAPE_THOUSANDS,   // 1.250
    SHAPE_DATE,        // 3-4, MAR1 or 2024-03-04
    SHAPE_MARKUP,      // an HTML tag or entity, or a colour code of a terminal
    SHAPE_PLACEHOLDER, // NULL or 0, in place of a missing value
    SHAPE_ESCAPED,     // '123, or _x000D_ for a line break
    SHAPE_ERROR,       // #N/A
};
bool statement_has_shape(struct span text, enum statement_shape shape);
// Why a text cannot be the original value, as a static phrase such as "was cut off", or NULL.
const char *statement_damage(struct span text);
// Whether a text has letters that cannot be recovered: after a wrong decoding, or as in &uuml;.
bool statement_has_lost_letters(struct span text);
// The same, with stricter rules, for a cell that would be stored.
enum statement_use { USE_TEXT, USE_JSON, USE_ID };
const char *statement_copy_damage(const struct statement *s, const struct statement_row *row,
                                  struct statement_column *column, enum statement_use use,
                                  struct arena *arena);

// Shared with statement_csv.c. `text` is UTF-8 without NUL.
bool statement_same_name(struct span a, struct span b);
struct span statement_trim(struct span text);
size_t statement_line_length(struct span text); // of the first line, with its end
MUST_CHECK const char *statement_add_row(struct statement *s, struct statement_row row,
                                         struct arena *arena);
MUST_CHECK const char *statement_read_csv(struct span text, const struct span *columns, size_t n,
                                          struct arena *arena, struct statement *ret);

// Whether a spreadsheet could start a formula at text.p[at]. Export puts an apostrophe there.
bool csv_starts_formula(struct span text, size_t at);

#endif
