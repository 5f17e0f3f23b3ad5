// Pairs operations with the rows of a statement. A wrong "absent" can make a payment happen twice,
// so an operation that only resembles a row is ambiguous.
#include "admin/unknown_int.h"

#include <ctype.h>
#include <stdlib.h>

#include "schemas/codec/canon.h"

enum { SPREADSHEET_DIGITS = 15 };

// A row or a candidate under its key.
struct entry {
    struct span key;
    size_t index;
};

struct sorted {
    struct entry *entries;
    size_t n;
};

struct matcher {
    struct admin *admin;
    const struct statement *statement;
    const struct span *columns;
    size_t n_columns;
    bool numeric[MAX_MATCH_FIELDS]; // some operation has a number in this field
    size_t identifier;              // the field that decides about resemblance
};

static int compare_entries(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    int order = span_order(x->key, y->key);
    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

static struct sorted sorted_new(struct arena *arena, size_t capacity)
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

static struct sorted with_key(const struct sorted *s, struct span key)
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

// The null span if a field is empty. Numbers compare by value: 12.50 equals 12.5.
static struct span exact_key(const struct matcher *m, const struct json_value *const *values)
{
    struct arena *arena = m->admin->arena;
    struct text key CLEANUP(text_free) = TEXT_EMPTY;
    for (size_t i = 0; i < m->n_columns; i++) {
        struct span text = statement_text(values[i], arena);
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
    return arena_dup(arena, text_span(&key));
}

// A letter with a combining accent must count like the same letter in one character.
static bool has_accent(struct span text, size_t at)
{
    return at + 1 < text.n && (text.p[at + 1] == '\xCC' || text.p[at + 1] == '\xCD');
}

// What survives a spreadsheet and a change of encoding: ASCII letters and digits without case,
// leading zeros and zero decimals, and only the first 15 digits of a number.
static struct span loose_key(struct span text, struct arena *arena)
{
    size_t end = text.n, digits = text.n;
    while (digits > 0 && isdigit((unsigned char)text.p[digits - 1]))
        digits--;
    bool has_decimals = digits > 0 && strchr(".,", text.p[digits - 1]) && text.n - digits != 3;
    while (has_decimals && end > digits && text.p[end - 1] == '0')
        end--;
    char *key = arena_alloc(arena, end + 1);
    size_t n = 0;
    for (size_t i = 0; i < end; i++)
        if (isalnum((unsigned char)text.p[i]) && !has_accent(text, i) &&
            (n > 0 || text.p[i] != '0'))
            key[n++] = (char)tolower((unsigned char)text.p[i]);
    for (size_t i = SPREADSHEET_DIGITS; strspn(key, "0123456789") == n && i < n; i++)
        key[i] = '0';
    return (struct span){key, n};
}

// As in 1.23457E+11, which is what remains of a long ID.
static bool is_rounded(const struct json_value *cell)
{
    const char *text = json_text(cell).p;
    if (text == NULL || !isdigit((unsigned char)text[0]))
        return false;
    const char *exponent = text + strspn(text, "0123456789.,");
    return tolower((unsigned char)exponent[0]) == 'e' && exponent[1] == '+' &&
           strspn(exponent + 2, "0123456789") == strlen(exponent + 2);
}

static bool index_rows(const struct matcher *m, struct sorted *ret)
{
    *ret = sorted_new(m->admin->arena, m->statement->n);
    for (size_t r = 0; r < m->statement->n; r++) {
        const struct statement_row *row = &m->statement->rows[r];
        const struct json_value *cells[MAX_MATCH_FIELDS];
        for (size_t i = 0; i < m->n_columns; i++) {
            cells[i] = statement_cell(row->value, m->columns[i]);
            if (i == m->identifier && is_rounded(cells[i])) {
                admin_fail(m->admin, OUTCOME_INVALID,
                           "use the provider's original file, or import the column as text",
                           "statement line %zu: a spreadsheet has rounded \"%.*s\" to %s",
                           row->line, SPAN_ARG(m->columns[i]), json_text(cells[i]).p);
                return false;
            }
        }
        struct span key = exact_key(m, cells);
        if (!span_is_null(key))
            ret->entries[ret->n++] = (struct entry){key, r};
    }
    qsort(ret->entries, ret->n, sizeof *ret->entries, compare_entries);
    return true;
}

static void match_exactly(const struct matcher *m, const struct sorted *rows,
                          struct candidate *candidates, size_t n, bool *taken)
{
    struct arena *arena = m->admin->arena;
    struct sorted keys = sorted_new(arena, n);
    for (size_t i = 0; i < n; i++) {
        struct span key = exact_key(m, candidates[i].values);
        candidates[i].match = MATCH_AMBIGUOUS;
        if (span_is_null(key))
            candidates[i].note = "the operation has no value for a field to match";
        else
            keys.entries[keys.n++] = (struct entry){key, i};
    }
    qsort(keys.entries, keys.n, sizeof *keys.entries, compare_entries);
    for (const struct entry *e = keys.entries; e < keys.entries + keys.n; e++) {
        struct candidate *c = &candidates[e->index];
        struct sorted found = with_key(rows, e->key);
        size_t sharing = with_key(&keys, e->key).n;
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

// Returns the number of rows that no operation matches exactly.
static size_t match_loosely(const struct matcher *m, struct candidate *candidates, size_t n,
                            const bool *taken)
{
    struct arena *arena = m->admin->arena;
    struct sorted rest = sorted_new(arena, m->statement->n);
    size_t others = 0;
    for (size_t r = 0; r < m->statement->n; r++) {
        struct span text = statement_text(
            statement_cell(m->statement->rows[r].value, m->columns[m->identifier]), arena);
        others += !taken[r];
        if (!taken[r] && text.n > 0)
            rest.entries[rest.n++] = (struct entry){loose_key(text, arena), r};
    }
    qsort(rest.entries, rest.n, sizeof *rest.entries, compare_entries);
    for (struct candidate *c = candidates; c < candidates + n; c++) {
        struct sorted similar =
            with_key(&rest, loose_key(statement_text(c->values[m->identifier], arena), arena));
        if (c->match != MATCH_ABSENT || similar.n == 0)
            continue;
        c->match = MATCH_AMBIGUOUS;
        c->row = &m->statement->rows[similar.entries[0].index];
        c->note = "the row is similar, but not equal in every field to match";
    }
    return others;
}

bool statement_match(struct admin *a, const struct statement *statement, const struct span *columns,
                     size_t n_columns, struct candidate *candidates, size_t n,
                     size_t *ret_other_rows, size_t *ret_identifier)
{
    struct matcher m = {
        .admin = a, .statement = statement, .columns = columns, .n_columns = n_columns};
    for (size_t i = n_columns; i-- > 0;) {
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
    *ret_other_rows = match_loosely(&m, candidates, n, taken);
    return true;
}
