// Reads CSV as spreadsheets save it. The header is the first row that has the required columns,
// which also settles the delimiter and skips titles.
#include "admin/statements/statement_int.h"

#include <csv.h>

#include "base/text.h"

enum { MAX_COLUMNS = 1000, HEADER_WITHIN = 100, SAMPLE_BYTES = 200, PARSER_BLOCK = 1 << 16 };

struct reader {
    struct arena *arena, *scratch; // of this attempt, and of the current row
    const struct span *required;
    size_t n_required;
    bool strict, malformed, too_wide;
    const char *error;
    size_t line, row_line;
    struct span cells[MAX_COLUMNS];
    size_t n_cells;
    struct span *header;
    size_t n_named;     // the header's cells, without empty ones at its end
    size_t padded_line; // of the first row with more cells than the header, which are empty
    struct statement table;
};

bool csv_starts_formula(struct span text, size_t at)
{
    // A spreadsheet that expects another delimiter starts a cell after it, even inside quotes.
    if (at > 0 && strchr(";\t\r\n", text.p[at - 1]) == NULL)
        return false;
    while (at < text.n && strchr(" '\"", text.p[at]) != NULL)
        at++;
    return at < text.n && strchr("=+-@\t\r", text.p[at]) != NULL;
}

// Removes what keeps a spreadsheet from interpreting a cell: ="007" and '=1.
static struct span plain_cell(struct span cell, struct arena *arena)
{
    cell = statement_trim(cell);
    if (cell.n >= 3 && span_starts_with(cell, SPAN_LIT("=\"")) && cell.p[cell.n - 1] == '"')
        return arena_dup(arena, (struct span){cell.p + 2, cell.n - 3});
    char *plain = arena_alloc(arena, cell.n + 1);
    size_t n = 0;
    for (size_t i = 0; i < cell.n; i++)
        if (cell.p[i] != '\'' || !csv_starts_formula(cell, i))
            plain[n++] = cell.p[i];
    return (struct span){plain, n};
}

static void fail(struct reader *r, const char *problem)
{
    if (r->error == NULL)
        r->error = arena_printf(r->arena, "line %zu: %s", r->row_line, problem);
}

static void note_irregular(struct reader *r, size_t line, const char *problem)
{
    if (r->table.irregular == NULL)
        r->table.irregular = arena_printf(r->arena, "line %zu %s", line, problem);
}

static void on_cell(void *bytes, size_t n, void *opaque)
{
    struct reader *r = opaque;
    struct span cell = {n > 0 ? bytes : "", n};
    if (!r->strict && (memchr(cell.p, '\n', n) != NULL || memchr(cell.p, '\r', n) != NULL))
        fail(r, "unbalanced quotes may have joined rows; correct the quotes");
    if (r->error != NULL)
        return;
    if (r->n_cells < MAX_COLUMNS)
        r->cells[r->n_cells++] = plain_cell(cell, r->scratch);
    else if (n > 0) {
        r->too_wide = true;
        fail(r, "the row has more than 1,000 columns; remove those that you do not need");
    }
}

static size_t count_named(const struct reader *r, struct span name, bool exactly)
{
    size_t found = 0;
    for (size_t i = 0; i < r->n_cells; i++)
        found += exactly ? span_eq(r->cells[i], name)
                         : r->cells[i].n > 0 && statement_same_name(r->cells[i], name);
    return found;
}

static bool is_header(const struct reader *r)
{
    for (size_t i = 0; i < r->n_required; i++)
        if (count_named(r, r->required[i], false) == 0)
            return false;
    return true;
}

static void take_header(struct reader *r)
{
    for (size_t i = 0; i < r->n_required; i++)
        if (count_named(r, r->required[i], false) > 1 && count_named(r, r->required[i], true) != 1)
            fail(r, arena_printf(r->arena, "two columns are named \"%.*s\"; rename one",
                                 SPAN_ARG(r->required[i])));
    r->header = arena_array(r->arena, r->n_cells, sizeof *r->header);
    struct json_builder *b = json_builder_new(r->arena);
    struct json_node *positions = json_new_object(b);
    for (size_t i = 0; i < r->n_cells; i++) {
        r->header[i] = arena_dup(r->arena, r->cells[i]);
        r->n_named = r->cells[i].n > 0 ? i + 1 : r->n_named;
        if (r->cells[i].n > 0 && count_named(r, r->cells[i], true) == 1)
            json_put(b, positions, r->cells[i], json_new_integer(b, (int64_t)i));
    }
    r->table.header = json_seal(b, positions);
    r->table.n_header = r->n_cells;
    r->table.header_line = r->row_line;
}

// Files that were joined repeat their header.
static void check_repeated_header(struct reader *r)
{
    for (size_t i = 0; i < r->n_cells; i++)
        if (!statement_same_name(r->cells[i], r->header[i]))
            fail(r, "a second header has other columns than the first; split the file there");
}

static void take_row(struct reader *r)
{
    struct statement_row row = {.n_cells = r->n_cells, .line = r->row_line};
    while (r->n_cells > 0 && r->cells[r->n_cells - 1].n == 0)
        r->n_cells--;
    if (r->n_cells > r->table.n_header)
        fail(r, "the row has more cells than the header; quote cells that contain the delimiter");
    if (r->n_cells == 0 || r->error != NULL)
        return;
    if (is_header(r)) {
        check_repeated_header(r);
        return;
    }
    if (row.n_cells < r->n_named)
        note_irregular(r, row.line, "has fewer cells than the header");
    if (row.n_cells > r->table.n_header && r->padded_line == 0)
        r->padded_line = row.line;
    struct text cells CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < r->n_cells; i++)
        text_add(&cells, r->cells[i].p, r->cells[i].n + 1);
    row.text = text_span(&cells);
    r->table.has_regular_row |= row.n_cells == r->table.n_header;
    r->error = statement_add_row(&r->table, row, r->arena);
}

// Excel's first line "sep=;" only names the delimiter.
static void skip_title(struct reader *r)
{
    for (size_t i = 0; i < r->n_cells; i++)
        if (r->cells[i].n > 0 && !span_eq_text(r->cells[i], "sep="))
            note_irregular(r, r->row_line, "is above the header");
}

static void on_row(int terminator, void *opaque)
{
    (void)terminator;
    struct reader *r = opaque;
    if (r->error == NULL && r->header != NULL)
        take_row(r);
    else if (r->error == NULL && r->n_cells > 0 && is_header(r))
        take_header(r);
    else if (r->error == NULL)
        skip_title(r);
    r->n_cells = 0;
    arena_reset(r->scratch);
    r->row_line = r->line + 1;
}

size_t statement_line_length(struct span text)
{
    size_t n = 0;
    while (n < text.n && text.p[n] != '\n' && text.p[n] != '\r')
        n++;
    if (n + 1 < text.n && text.p[n] == '\r' && text.p[n + 1] == '\n')
        n++;
    return n < text.n ? n + 1 : n;
}

// Feeds libcsv by lines, because it does not count them.
static void parse(struct reader *r, struct span text, char delimiter)
{
    struct csv_parser parser;
    CHECK(csv_init(&parser, CSV_REPALL_NL | (r->strict ? CSV_STRICT : 0)) == 0);
    csv_set_delim(&parser, (unsigned char)delimiter);
    csv_set_blk_size(&parser, PARSER_BLOCK);
    r->table.delimiter = delimiter;
    r->row_line = 1;
    while (text.n > 0 && r->error == NULL && !r->malformed &&
           (r->header != NULL || r->line < HEADER_WITHIN)) {
        size_t n = statement_line_length(text);
        r->line++;
        r->malformed = csv_parse(&parser, text.p, n, on_cell, on_row, r) != n;
        text = (struct span){text.p + n, text.n - n};
    }
    csv_set_opts(&parser, CSV_STRICT | CSV_STRICT_FINI);
    if (!r->malformed && csv_fini(&parser, on_cell, on_row, r) != 0)
        fail(r, "a quoted cell is never closed");
    csv_free(&parser);
    if (r->padded_line > 0 && r->table.has_regular_row) // otherwise each row ends in a delimiter
        note_irregular(r, r->padded_line, "has more cells than the header");
}

static const char *no_header(struct span text, const struct span *columns, size_t n,
                             struct arena *arena)
{
    struct text names CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < n; i++)
        if (i == 0 || !statement_same_name(columns[i], columns[i - 1]))
            text_addf(&names, "%s\"%.*s\"", i > 0 ? " and " : "", SPAN_ARG(columns[i]));
    text = statement_trim(text);
    struct span first = statement_trim((struct span){text.p, statement_line_length(text)});
    return arena_printf(arena, "no header with %s is in its first %d lines; the first is: %.*s",
                        names.p, HEADER_WITHIN,
                        first.n < SAMPLE_BYTES ? (int)first.n : SAMPLE_BYTES, first.p);
}

static void free_attempt(void *arena)
{
    arena_free(arena);
}

// The reader lives in its own arena, so that a wrong guess at the delimiter leaves nothing behind.
static struct reader *attempt(struct span text, const struct span *columns, size_t n,
                              char delimiter, bool strict)
{
    struct arena *arena = arena_new(), *scratch CLEANUP(arena_drop) = arena_new();
    struct reader *r = arena_alloc(arena, sizeof *r);
    *r = (struct reader){
        .arena = arena, .scratch = scratch, .required = columns, .n_required = n, .strict = strict};
    parse(r, text, delimiter);
    r->scratch = NULL;
    CHECK(strict || !r->malformed);
    return r;
}

const char *statement_read_csv(struct span text, const struct span *columns, size_t n,
                               struct arena *arena, struct statement *ret)
{
    const struct reader *best = NULL;
    const char *too_wide = NULL;
    for (const char *delimiter = ",;\t|"; *delimiter != '\0'; delimiter++) {
        // Strict quoting first. Exports often have a bare quote, as in 5" disk.
        const struct reader *r = attempt(text, columns, n, *delimiter, true);
        if (r->malformed) {
            arena_free(r->arena);
            r = attempt(text, columns, n, *delimiter, false);
        }
        if (r->too_wide)
            too_wide = arena_dup_text(arena, span_of(r->error));
        const struct reader *worse = r;
        if (r->header != NULL && (best == NULL || r->table.n_header > best->table.n_header)) {
            worse = best;
            best = r;
        }
        if (worse != NULL)
            arena_free(worse->arena);
    }
    if (best == NULL)
        return too_wide != NULL ? too_wide : no_header(text, columns, n, arena);
    arena_defer(arena, free_attempt, best->arena);
    struct statement table = best->table;
    table.text = ret->text;
    *ret = table;
    return best->error;
}
