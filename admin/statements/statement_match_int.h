// Shared by the files that match rows. Everything lives in the admin's arena.
#ifndef HOLDFAST_ADMIN_STATEMENT_MATCH_INT_H
#define HOLDFAST_ADMIN_STATEMENT_MATCH_INT_H

#include "admin/operations/unknown_int.h"

// A row or a candidate under its key.
struct entry {
    struct span key;
    size_t index;
};

struct sorted {
    struct entry *entries;
    size_t n;
};

struct sorted sorted_new(struct arena *arena, size_t capacity);
void sorted_finish(struct sorted *s); // call it after adding entries
struct sorted sorted_with_key(const struct sorted *s, struct span key);

struct matcher {
    struct admin *admin;
    const struct statement *statement;
    struct statement_column *columns[MAX_MATCH_FIELDS];
    size_t n_columns;
    bool numeric[MAX_MATCH_FIELDS]; // some operation has a number in this field
    size_t identifier;              // the field that decides about resemblance
    struct span *row_ids;           // that field of each row
};

// Makes candidates ambiguous. `taken` marks the rows that match an operation exactly.
void statement_doubt(const struct matcher *m, struct candidate *candidates, size_t n,
                     const bool *taken);
// Makes an absent candidate ambiguous if the file may contain its identifier, in any spelling.
void statement_find_mentions(const struct matcher *m, struct candidate *candidates, size_t n);

#endif
