#include "admin/operations/export_file_int.h"

#include <csv.h>
#include <string.h>

#include "admin/statements/statement_int.h"

enum { EXPORT_MAX_BYTES = 128 << 20 };

bool export_file_begin(struct export_file *file, struct span format)
{
    file->as_csv = !span_eq_text(format, "jsonl");
    if (file->as_csv && !span_is_null(format) && !span_eq_text(format, "csv")) {
        admin_fail(file->admin, OUTCOME_INVALID, NULL, "format must be csv or jsonl");
        return false;
    }
    for (size_t i = 0; file->as_csv && i < file->n_columns; i++)
        text_addf(&file->text, "%s%c", file->columns[i], i + 1 < file->n_columns ? ',' : '\n');
    return true;
}

// A negative number begins like a formula, but is none.
static void add_cell(struct text *out, struct span value, bool is_number)
{
    struct text cell CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < value.n; i++) {
        if (!is_number && csv_starts_formula(value, i))
            text_add_char(&cell, '\'');
        text_add_char(&cell, value.p[i]);
    }
    size_t room = (2 * cell.n) + 2;
    out->n += csv_write(text_reserve(out, room), room, text_span(&cell).p, cell.n);
}

bool export_file_add(struct export_file *file, const struct json_value *row, struct arena *scratch)
{
    if (!file->as_csv)
        text_add_span(&file->text, json_write(row, scratch));
    for (size_t i = 0; file->as_csv && i < file->n_columns; i++) {
        const struct json_value *cell = json_get(row, file->columns[i]);
        text_add_str(&file->text, i > 0 ? "," : "");
        add_cell(&file->text,
                 json_is(cell, JSON_STRING) ? json_text(cell) : statement_text(cell, scratch),
                 json_is(cell, JSON_NUMBER));
    }
    text_add_char(&file->text, '\n');
    file->n_rows++;
    if (file->text.n > EXPORT_MAX_BYTES)
        admin_fail(file->admin, OUTCOME_INVALID, "narrow the filter, for example by time",
                   "the export exceeds 128 MiB");
    return file->text.n <= EXPORT_MAX_BYTES;
}

static bool is_ascii(struct span text)
{
    for (size_t i = 0; i < text.n; i++)
        if ((unsigned char)text.p[i] > 0x7f)
            return false;
    return true;
}

struct admin_reply export_file_reply(const struct export_file *file)
{
    struct admin_reply reply = admin_total(file->admin, file->n_rows);
    struct span text = text_span(&file->text);
    // Without a byte-order mark, Excel reads CSV in a legacy code page.
    struct span mark = span_of(file->as_csv && !is_ascii(text) ? "\xef\xbb\xbf" : "");
    char *bytes = arena_alloc(file->admin->arena, mark.n + text.n + 1);
    memcpy(bytes, mark.p, mark.n);
    if (text.n > 0)
        memcpy(bytes + mark.n, text.p, text.n);
    reply.json = (struct span){bytes, mark.n + text.n};
    return reply;
}

void export_file_free(struct export_file *file)
{
    text_free(&file->text);
}
