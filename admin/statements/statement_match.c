// Pairs operations with the rows of a statement. A wrong "absent" can make a payment happen twice,
// so an operation that only resembles a row is ambiguous.
#include "admin/statements/statement_match_int.h"

#include <stdlib.h>

#include "base/check.h"
#include "schemas/codec/canon.h"

static int compare_entries(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    int order = span_order(x->key, y->key);
    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

void sorted_finish(struct sorted *s)
{
    qsort(s->entries, s->n, sizeof *s->entries, compare_entries);
}

struct sorted sorted_new(struct arena *arena, size_t capacity)
{
    return (struct sorted){arena_array(arena, capacity + 1, sizeof(struct entry)), 0};
}

// The position of the first entry with this key or, if `after`, behind the last.
static size_t bound(const struct sorted *s, struct span key, bool after)
{
    size_t low = 0, high = s->n;
    while (low < high) {
        size_t middle = low + ((high - low) / 2);
        int order = span_order(s->entries[middle].key, key);
        if (order < 0 || (after && order == 0))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct sorted sorted_with_key(const struct sorted *s, struct span key)
{
    size_t first = bound(s, key, false);
    return (struct sorted){s->entries + first, bound(s, key, true) - first};
}

// Rewrites 1,250.00, 1.250,00 and 12,50 as JSON numbers. 1,250 could mean two things, and stays.
static struct span without_grouping(struct span text, struct arena *arena)
{
    char *digits = arena_dup_text(arena, text);
    const char *comma = strrchr(digits, ','), *point = strrchr(digits, '.');
    if (comma == NULL || strspn(digits, "0123456789.,-") != text.n)
        return text;
    const char *mark = point != NULL && point > comma ? point : comma;
    if (strchr(digits, *mark) != mark || (point == NULL && strlen(mark + 1) == 3))
        return text;
    size_t n = 0;
    for (size_t i = 0; i < text.n; i++) {
        if (digits + i == mark)
            digits[n++] = '.';
        else if (text.p[i] != '.' && text.p[i] != ',')
            digits[n++] = text.p[i];
        else if (strspn(text.p + i + 1, "0123456789") != 3)
            return text;
    }
    return (struct span){digits, n};
}

// The null span if a field is empty. Numbers compare by value: 12.50 equals 12.5. Texts compare in
// their composed form.
static struct span exact_key(const struct matcher *m, const struct json_value *const *values,
                             struct arena *arena)
{
    struct text key CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < m->n_columns; i++) {
        struct span text =
            statement_normalize(statement_text(values[i], arena), UNICODE_COMPOSED, arena);
        const struct json_value *number;
        struct json_error problem;
        if (text.n == 0)
            return SPAN_NULL;
        if (m->numeric[i] &&
            json_parse(without_grouping(text, arena), NULL, arena, &number, &problem) &&
            json_is(number, JSON_NUMBER))
            text = canon_by_value(canon_write(number, arena), arena);
        text_addf(&key, "%zu:%.*s", text.n, SPAN_ARG(text));
    }
    return arena_dup(m->admin->arena, text_span(&key));
}

static bool index_rows(const struct matcher *m, struct sorted *ret)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    *ret = sorted_new(m->admin->arena, m->statement->n);
    for (size_t r = 0; r < m->statement->n; r++, arena_reset(scratch)) {
        const struct statement_row *row = &m->statement->rows[r];
        const struct json_value *cells[MAX_MATCH_FIELDS] = {0};
        for (size_t i = 0; i < m->n_columns; i++)
            cells[i] = statement_cell(m->statement, row, m->columns[i], scratch);
        m->row_ids[r] = arena_dup(m->admin->arena, statement_text(cells[m->identifier], scratch));
        if (statement_has_shape(m->row_ids[r], SHAPE_ROUNDED)) {
            admin_fail(m->admin, OUTCOME_INVALID,
                       "use the provider's original file, or import the column as text",
                       "statement line %zu: a spreadsheet has rounded \"%.*s\" to %s", row->line,
                       SPAN_ARG(m->columns[m->identifier]->name), m->row_ids[r].p);
            return false;
        }
        struct span key = exact_key(m, cells, scratch);
        if (!span_is_null(key))
            ret->entries[ret->n++] = (struct entry){key, r};
    }
    sorted_finish(ret);
    return true;
}

static void match_exactly(const struct matcher *m, const struct sorted *rows,
                          struct candidate *candidates, size_t n, bool *taken)
{
    struct arena *arena = m->admin->arena;
    struct sorted keys = sorted_new(arena, n);
    for (size_t i = 0; i < n; i++) {
        struct span key = exact_key(m, candidates[i].values, arena);
        candidates[i].match = MATCH_AMBIGUOUS;
        if (span_is_null(key))
            candidates[i].note = "the operation has no value for a field to match";
        else
            keys.entries[keys.n++] = (struct entry){key, i};
    }
    sorted_finish(&keys);
    for (const struct entry *e = keys.entries; e < keys.entries + keys.n; e++) {
        struct candidate *c = &candidates[e->index];
        struct sorted found = sorted_with_key(rows, e->key);
        size_t sharing = sorted_with_key(&keys, e->key).n;
        for (size_t i = 0; i < found.n && !taken[found.entries[i].index]; i++)
            taken[found.entries[i].index] = true;
        c->row = found.n > 0 ? &m->statement->rows[found.entries[0].index] : NULL;
        if (found.n > 1)
            c->note = arena_printf(arena, "%zu rows match; the second is line %zu", found.n,
                                   m->statement->rows[found.entries[1].index].line);
        else if (found.n == 1 && sharing > 1)
            c->note = arena_printf(arena, "%zu operations match the same row", sharing);
        else
            c->match = found.n == 1 ? MATCH_FOUND : MATCH_ABSENT;
    }
}

bool statement_match(struct admin *a, struct statement *statement, const struct span *columns,
                     size_t n_columns, struct candidate *candidates, size_t n,
                     size_t *ret_other_rows, size_t *ret_identifier)
{
    CHECK(n_columns > 0);
    struct matcher m = {.admin = a,
                        .statement = statement,
                        .n_columns = n_columns,
                        .row_ids = arena_array(a->arena, statement->n + 1, sizeof *m.row_ids)};
    for (size_t i = n_columns; i-- > 0;) {
        m.columns[i] = statement_column(statement, columns[i], a->arena);
        for (size_t c = 0; c < n; c++)
            m.numeric[i] |= json_is(candidates[c].values[i], JSON_NUMBER);
        if (!m.numeric[i])
            m.identifier = i;
    }
    *ret_identifier = m.identifier;
    struct sorted rows;
    if (!index_rows(&m, &rows))
        return false;
    bool *taken = arena_array(a->arena, statement->n + 1, sizeof *taken);
    match_exactly(&m, &rows, candidates, n, taken);
    statement_doubt(&m, candidates, n, taken);
    *ret_other_rows = 0;
    for (size_t r = 0; r < statement->n; r++)
        *ret_other_rows += !taken[r];
    return true;
}
