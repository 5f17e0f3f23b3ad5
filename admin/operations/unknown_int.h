// Shared by the files behind unknown.h. False means that a->failure is set.
#ifndef HOLDFAST_ADMIN_UNKNOWN_INT_H
#define HOLDFAST_ADMIN_UNKNOWN_INT_H

#include "admin/query_int.h"
#include "admin/statements/statement_int.h"
#include "admin/unknown.h"

// Valid during the visit only.
struct unknown_op {
    const struct json_value *row;     // of the SQL function admin_operations
    struct span key;                  // as the remote saw it; null if its key_secret is missing
    const struct json_value *request; // decrypted, not masked; NULL if that failed
    struct arena *scratch;
};
typedef bool unknown_visitor(void *opaque, const struct unknown_op *op);
// Visits the matching operations, oldest first, until the visitor returns false.
MUST_CHECK bool unknown_each(struct admin *a, const struct json_value *filter,
                             unknown_visitor *visit, void *opaque);

enum { MAX_MATCH_FIELDS = 8 };
enum match_result { MATCH_FOUND, MATCH_AMBIGUOUS, MATCH_ABSENT };

// One operation to look for. Lives in a->arena.
struct candidate {
    const struct json_value *summary;                  // IDs and revision
    const struct json_value *values[MAX_MATCH_FIELDS]; // of the fields to match
    enum match_result match;
    const struct statement_row *row; // the row that matches or resembles it, or NULL
    const char *note;                // why it is ambiguous
    const char *verdict;             // NULL: it stays unknown
    struct span result, remote_id;
};

// Sets match, row and note of each candidate, and counts the rows that match none.
// *ret_identifier is the column that identifies a call: the first that is not a number, if any.
MUST_CHECK bool statement_match(struct admin *a, struct statement *statement,
                                const struct span *columns, size_t n_columns,
                                struct candidate *candidates, size_t n, size_t *ret_other_rows,
                                size_t *ret_identifier);

#endif
