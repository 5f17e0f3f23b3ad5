// Detects the format of a statement, and reads JSON.
#include "admin/statements/statement_int.h"

#include <ctype.h>
#include <errno.h>

#include "schemas/codec/json_stream.h"

enum { ROW_BYTES = 1 << 20, FIRST_ROWS = 64 };

static void fold(struct span text, bool as_name, struct text *out)
{
    unicode_normalize(text, UNICODE_CASELESS, out);
    size_t kept = 0;
    for (size_t i = 0; i < out->n; i++)
        if (!as_name || (unsigned char)out->p[i] >= 0x80 || isalnum((unsigned char)out->p[i]))
            out->p[kept++] = out->p[i];
    out->n = kept;
}

static bool same_ignoring_case(struct span a, struct span b, bool as_names)
{
    struct text x CLEANUP(text_free) = TEXT_EMPTY, y CLEANUP(text_free) = TEXT_EMPTY;
    fold(a, as_names, &x);
    fold(b, as_names, &y);
    return span_eq(text_span(&x), text_span(&y));
}

bool statement_same_name(struct span a, struct span b)
{
    return same_ignoring_case(a, b, true);
}

bool statement_same_value(struct span a, struct span b)
{
    return same_ignoring_case(a, b, false);
}

struct span statement_normalize(struct span text, enum unicode_form form, struct arena *arena)
{
    struct text normal CLEANUP(text_free) = TEXT_EMPTY;
    unicode_normalize(text, form, &normal);
    return arena_dup(arena, text_span(&normal));
}

struct span statement_trim(struct span text)
{
    // Also the end-of-file mark of DOS, no-break space, zero-width space and byte-order mark.
    static const char *const blanks[] = {" ",    "\t",     "\r",     "\n",
                                         "\x1A", "\u00A0", "\u200B", "\uFEFF"};
    for (size_t before = SIZE_MAX; text.n != before;) {
        before = text.n;
        for (size_t i = 0; i < COUNT_OF(blanks); i++) {
            size_t n = strlen(blanks[i]);
            if (span_starts_with(text, span_of(blanks[i])))
                text = (struct span){text.p + n, text.n - n};
            if (text.n >= n && memcmp(text.p + text.n - n, blanks[i], n) == 0)
                text.n -= n;
        }
    }
    return text;
}

static const struct json_value *find_field(const struct json_value *row, struct span column)
{
    const struct json_value *cell = json_get_span(row, column);
    if (cell == NULL && span_starts_with(column, SPAN_LIT("/")))
        cell = json_pointer(row, column, NULL);
    if (cell != NULL)
        return cell;
    for (struct json_iter it = json_iter(row); json_next(&it);) {
        if (!statement_same_name(it.key, column))
            continue;
        if (cell != NULL)
            return NULL; // two columns fit
        cell = it.value;
    }
    return cell;
}

struct span statement_text(const struct json_value *value, struct arena *arena)
{
    if (json_kind(value) == JSON_NULL)
        return SPAN_LIT("");
    return json_is(value, JSON_STRING) ? statement_trim(json_text(value))
                                       : json_write(value, arena);
}

struct statement_column *statement_column(struct statement *s, struct span name,
                                          struct arena *arena)
{
    for (struct statement_column *known = s->columns; known != NULL; known = known->next)
        if (span_eq(known->name, name))
            return known;
    int64_t index;
    bool exists = s->header != NULL && json_integer(find_field(s->header, name), &index);
    struct statement_column *column = arena_alloc(arena, sizeof *column);
    *column = (struct statement_column){
        .name = name, .index = exists ? (size_t)index : SIZE_MAX, .next = s->columns};
    return s->columns = column;
}

bool statement_row_ends_before(const struct statement *s, const struct statement_row *row,
                               const struct statement_column *column)
{
    return s->delimiter != '\0' && column->index != SIZE_MAX && column->index >= row->n_cells;
}

const struct json_value *statement_cell(const struct statement *s, const struct statement_row *row,
                                        const struct statement_column *column, struct arena *arena)
{
    if (s->delimiter == '\0') {
        const struct json_value *object;
        struct json_error problem;
        CHECK(json_parse(row->text, NULL, arena, &object, &problem));
        return find_field(object, column->name);
    }
    if (column->index == SIZE_MAX)
        return NULL;
    const char *cell = row->text.p, *end = cell + row->text.n;
    for (size_t i = 0; i < column->index && cell < end; i++)
        cell += strlen(cell) + 1;
    struct json_builder *b = json_builder_new(arena);
    return json_seal(b, json_new_text(b, span_of(cell < end ? cell : "")));
}

struct span statement_cell_text(const struct statement *s, const struct statement_row *row,
                                const struct statement_column *column, struct arena *arena)
{
    return statement_text(statement_cell(s, row, column, arena), arena);
}

const char *statement_add_row(struct statement *s, struct statement_row row, struct arena *arena)
{
    if (s->n == STATEMENT_MAX_ROWS)
        return arena_printf(arena, "it has more than %d rows; split it", STATEMENT_MAX_ROWS);
    if (s->n == 0 || (s->n >= FIRST_ROWS && (s->n & (s->n - 1)) == 0)) {
        struct statement_row *rows =
            arena_array(arena, s->n == 0 ? FIRST_ROWS : 2 * s->n, sizeof *rows);
        if (s->n > 0)
            memcpy(rows, s->rows, s->n * sizeof *rows);
        s->rows = rows;
    }
    row.text = arena_dup(arena, row.text);
    s->rows[s->n++] = row;
    return NULL;
}

static FILE *open_bytes(struct span bytes)
{
    void *start;
    memcpy((void *)&start, (const void *)&bytes.p, sizeof start); // fmemopen() lacks the const
    FILE *file = fmemopen(start, bytes.n, "r");
    CHECK(file != NULL);
    return file;
}

// Sets `text`.
static const char *decode(struct span bytes, struct arena *arena, struct statement *ret)
{
    if (span_starts_with(bytes, SPAN_LIT("PK\x03\x04")) ||
        span_starts_with(bytes, SPAN_LIT("\xD0\xCF\x11\xE0")))
        return "it is a workbook or an archive; save the sheet as CSV";
    struct text_file file = {.bytes = open_bytes(bytes)};
    ret->text = text_file_read(&file, SIZE_MAX, arena);
    (void)fclose(file.bytes);
    if (file.error == EILSEQ)
        return arena_printf(arena, "line %zu: %s (in Excel, as \"CSV UTF-8\")", file.line,
                            text_file_problem(file.error));
    return file.error != 0 ? text_file_problem(file.error) : NULL;
}

static const char *read_records(struct json_stream *in, struct arena *arena, struct statement *ret)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    const char *error = NULL;
    for (; error == NULL && json_stream_next(in); arena_reset(scratch)) {
        const struct json_value *row;
        struct json_error problem;
        if (!json_parse(text_span(&in->record), NULL, scratch, &row, &problem))
            return arena_printf(arena, "line %zu: %s", in->line, problem.detail.p);
        if (!json_is(row, JSON_OBJECT))
            return arena_printf(arena, "line %zu: a row must be a JSON object", in->line);
        error = statement_add_row(
            ret, (struct statement_row){.text = text_span(&in->record), .line = in->line}, arena);
    }
    return in->error != NULL ? arena_printf(arena, "line %zu: %s", in->line, in->error) : error;
}

static const char *read_json(struct span text, const struct span *columns, size_t n,
                             struct arena *arena, struct statement *ret)
{
    struct json_stream in CLEANUP(json_stream_free) = {.file.bytes = open_bytes(text),
                                                       .max_bytes = ROW_BYTES};
    const char *error = read_records(&in, arena, ret);
    (void)fclose(in.file.bytes);
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    for (size_t c = 0; error == NULL && c < n; c++) {
        const struct statement_column *column = statement_column(ret, columns[c], arena);
        size_t i = 0;
        for (; i < ret->n && statement_cell(ret, &ret->rows[i], column, scratch) == NULL; i++)
            arena_reset(scratch);
        if (i == ret->n)
            error = arena_printf(arena, "no row has the field \"%.*s\"", SPAN_ARG(columns[c]));
    }
    return error;
}

const char *statement_read(struct span file, const struct span *columns, size_t n,
                           struct arena *arena, struct statement *ret)
{
    *ret = (struct statement){0};
    const char *error = file.n > 0 ? decode(file, arena, ret) : NULL;
    if (error != NULL)
        return error;
    struct span content = statement_trim(ret->text);
    if (content.n == 0)
        return "it is empty";
    return content.p[0] == '{' || content.p[0] == '['
               ? read_json(ret->text, columns, n, arena, ret)
               : statement_read_csv(ret->text, columns, n, arena, ret);
}
