#include "admin/operations/export_file_int.h"

#include <csv.h>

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

static void add_cell(struct text *out, struct span value)
{
    struct text cell CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < value.n; i++) {
        if (csv_starts_formula(value, i))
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
                 json_is(cell, JSON_STRING) ? json_text(cell) : statement_text(cell, scratch));
    }
    text_add_char(&file->text, '\n');
    file->n_rows++;
    if (file->text.n > EXPORT_MAX_BYTES)
        admin_fail(file->admin, OUTCOME_INVALID, "narrow the filter, for example by time",
                   "the export exceeds 128 MiB");
    return file->text.n <= EXPORT_MAX_BYTES;
}

struct admin_reply export_file_reply(const struct export_file *file)
{
    struct admin_reply reply = admin_total(file->admin, file->n_rows);
    reply.json = arena_dup(file->admin->arena, text_span(&file->text));
    return reply;
}

void export_file_free(struct export_file *file)
{
    text_free(&file->text);
}
