// A provider's statement: a CSV or JSON Lines file with one row per effect.
// Everything lives in the arena. Thread: any.
#ifndef HOLDFAST_ADMIN_STATEMENT_INT_H
#define HOLDFAST_ADMIN_STATEMENT_INT_H

#include "schemas/codec/json.h"

enum { STATEMENT_MAX_ROWS = 200000 };

struct statement_row {
    const struct json_value *value; // an object; CSV cells are strings
    size_t line;                    // where the row starts, from 1
};

struct statement {
    struct statement_row *rows;
    size_t n;
};

// Reads the bytes of a file. `columns` (at least one) must exist; in CSV they identify the header
// and the delimiter. Returns what is wrong with the file, or NULL.
MUST_CHECK const char *statement_read(struct span file, const struct span *columns, size_t n,
                                      struct arena *arena, struct statement *ret);

// The cell of a column, or NULL. A name ignores case, spaces and punctuation. "/a/b" is a JSON
// pointer, or else the name "a/b".
const struct json_value *statement_cell(const struct json_value *row, struct span column);
// A string without surrounding white space, or the JSON text of another value. Empty for null.
struct span statement_text(const struct json_value *value, struct arena *arena);
// Compares UTF-8 without case.
bool statement_same_value(struct span a, struct span b);

// Shared with statement_csv.c. `text` is UTF-8 without NUL.
bool statement_same_name(struct span a, struct span b);
struct span statement_trim(struct span text);
MUST_CHECK const char *statement_add_row(struct statement *s, const struct json_value *value,
                                         size_t line, struct arena *arena);
MUST_CHECK const char *statement_read_csv(struct span text, const struct span *columns, size_t n,
                                          struct arena *arena, struct statement *ret);

// Whether a spreadsheet could start a formula at text.p[at]. Export puts an apostrophe there.
bool csv_starts_formula(struct span text, size_t at);

#endif
