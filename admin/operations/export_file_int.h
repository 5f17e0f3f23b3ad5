// Collects the rows of an export as CSV or JSON Lines. False means that admin->failure is set.
#ifndef HOLDFAST_ADMIN_OPERATIONS_EXPORT_FILE_INT_H
#define HOLDFAST_ADMIN_OPERATIONS_EXPORT_FILE_INT_H

#include "admin/query_int.h"

struct export_file {
    struct admin *admin;
    const char *const *columns;
    size_t n_columns;
    bool as_csv;
    struct text text;
    size_t n_rows;
};

// The caller has set admin and the columns. A null `format` is csv.
MUST_CHECK bool export_file_begin(struct export_file *file, struct span format);
// CSV has only the columns of `row`, and JSON Lines all of its fields. Fails beyond 128 MiB.
MUST_CHECK bool export_file_add(struct export_file *file, const struct json_value *row,
                                struct arena *scratch);
// The reply's `json` is the file, and its value is {"total"}.
struct admin_reply export_file_reply(const struct export_file *file);
void export_file_free(struct export_file *file);

#endif
