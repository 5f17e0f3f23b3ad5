// Finds operations that a damaged row may stand for. Their absence proves nothing.
#include "admin/statements/statement_match_int.h"

#include <ctype.h>
#include <stdio.h>

enum { SHORTEST_CUT = 8, FEWEST_KEPT_DIGITS = 3, FEWEST_ZEROS = 3, SERIAL_DATE_DIGITS = 5 };

// The rows that no operation matches exactly.
struct leftovers {
    struct sorted loose, exact;                // by identifier
    size_t widest;                             // the length of the longest identifier of any row
    const struct statement_row *date, *number; // the first with such an identifier, or NULL
};

// A letter with a combining accent must count like the same letter in one character.
static bool has_accent(struct span text, size_t at)
{
    return at + 1 < text.n && (text.p[at + 1] == '\xCC' || text.p[at + 1] == '\xCD');
}

static bool is_digits(struct span text)
{
    for (size_t i = 0; i < text.n; i++)
        if (!isdigit((unsigned char)text.p[i]))
            return false;
    return text.n > 0;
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
            (text.p[i] != '0' || (n > 0 && isdigit((unsigned char)key[n - 1]))))
            key[n++] = (char)tolower((unsigned char)text.p[i]);
    if (n > SPREADSHEET_DIGITS && is_digits((struct span){key, n}))
        memset(key + SPREADSHEET_DIGITS, '0', n - SPREADSHEET_DIGITS);
    return (struct span){key, n};
}

static struct span identifier_of(const struct matcher *m, const struct candidate *c)
{
    return statement_text(c->values[m->identifier], m->admin->arena);
}

static void doubt(struct candidate *c, const struct statement_row *row, const char *note)
{
    c->match = MATCH_AMBIGUOUS;
    c->row = row;
    c->note = note;
}

static const struct statement_row *first_row(const struct matcher *m, const struct sorted *rows,
                                             struct span key)
{
    struct sorted found = sorted_with_key(rows, key);
    return found.n > 0 ? &m->statement->rows[found.entries[0].index] : NULL;
}

static struct leftovers leftovers_of(const struct matcher *m, const bool *taken)
{
    struct arena *arena = m->admin->arena;
    const struct statement *s = m->statement;
    struct leftovers left = {.loose = sorted_new(arena, s->n), .exact = sorted_new(arena, s->n)};
    for (size_t r = 0; r < s->n; r++) {
        struct span id = m->row_ids[r];
        left.widest = id.n > left.widest ? id.n : left.widest;
        if (taken[r] || id.n == 0)
            continue;
        left.loose.entries[left.loose.n++] = (struct entry){loose_key(id, arena), r};
        left.exact.entries[left.exact.n++] = (struct entry){id, r};
        if (left.date == NULL &&
            ((id.n == SERIAL_DATE_DIGITS && is_digits(id)) || statement_has_shape(id, SHAPE_DATE)))
            left.date = &s->rows[r];
        if (left.number == NULL && statement_has_shape(id, SHAPE_NUMBER))
            left.number = &s->rows[r];
    }
    sorted_finish(&left.loose);
    sorted_finish(&left.exact);
    return left;
}

// A row with the long number `key`, rounded either way to fewer digits.
static const struct statement_row *rounded_row(const struct matcher *m,
                                               const struct leftovers *left, struct span key)
{
    char text[64];
    if (key.n < SPREADSHEET_ROUNDS_FROM || key.n >= sizeof text - 1 || !is_digits(key))
        return NULL;
    long long kept = 0;
    for (size_t n = 1; n <= SPREADSHEET_DIGITS && n < key.n; n++) {
        kept = (10 * kept) + (key.p[n - 1] - '0');
        if (n < FEWEST_KEPT_DIGITS || (n < SPREADSHEET_DIGITS && key.n - n < FEWEST_ZEROS))
            continue;
        // A double can also be just below the number.
        for (long long near = kept - (n == SPREADSHEET_DIGITS); near <= kept + 1; near++) {
            (void)snprintf(text, sizeof text, "%lld%0*d", near, (int)(key.n - n), 0);
            const struct statement_row *row = first_row(m, &left->loose, span_of(text));
            if (row != NULL)
                return row;
        }
    }
    return NULL;
}

// A row with the start or the end of an identifier that is longer than all in the file.
static const struct statement_row *cut_row(const struct matcher *m, const struct leftovers *left,
                                           struct span id)
{
    size_t n = left->widest;
    if (n < SHORTEST_CUT || id.n <= n)
        return NULL;
    const struct statement_row *row = first_row(m, &left->exact, (struct span){id.p, n});
    return row != NULL ? row : first_row(m, &left->exact, (struct span){id.p + id.n - n, n});
}

static void find_similar_row(const struct matcher *m, const struct leftovers *left,
                             struct candidate *c)
{
    struct span id = identifier_of(m, c), key = loose_key(id, m->admin->arena);
    const struct statement_row *similar = first_row(m, &left->loose, key),
                               *rounded = rounded_row(m, left, key), *cut = cut_row(m, left, id);
    if (similar != NULL)
        doubt(c, similar, "the row is similar, but not equal in every field to match");
    else if (rounded != NULL)
        doubt(c, rounded, "the row may have this identifier, rounded");
    else if (cut != NULL)
        doubt(c, cut, "the row may have this identifier, cut off");
    else if (left->date != NULL && statement_has_shape(id, SHAPE_DATE))
        doubt(c, left->date, "a spreadsheet may have turned this identifier into a date");
    else if (left->number != NULL && statement_has_shape(id, SHAPE_EXPONENT))
        doubt(c, left->number, "a spreadsheet may have turned this identifier into a number");
}

// The row "7" matches the operation 7 exactly, but may have been written for 007.
static void find_twins(const struct matcher *m, struct candidate *candidates, size_t n)
{
    struct arena *arena = m->admin->arena;
    struct sorted numbers = sorted_new(arena, n);
    for (size_t i = 0; i < n; i++) {
        struct span id = identifier_of(m, &candidates[i]);
        if (candidates[i].match == MATCH_FOUND && statement_has_shape(id, SHAPE_NUMBER))
            numbers.entries[numbers.n++] = (struct entry){loose_key(id, arena), i};
    }
    sorted_finish(&numbers);
    for (struct candidate *c = candidates; c < candidates + n; c++) {
        struct span id = identifier_of(m, c);
        if (c->match != MATCH_ABSENT || !statement_has_shape(id, SHAPE_NUMBER))
            continue;
        struct span key = loose_key(id, arena);
        struct sorted twins = sorted_with_key(&numbers, key);
        for (size_t i = 0; i < twins.n; i++) {
            struct candidate *twin = &candidates[twins.entries[i].index];
            struct span other = identifier_of(m, twin);
            // A spreadsheet only shortens a number, or pads it with zeros.
            if (span_eq(other, id) || (other.n >= id.n && !span_eq(other, key)))
                continue;
            doubt(twin, twin->row, "a spreadsheet would write another operation's ID the same way");
            doubt(c, twin->row, twin->note);
        }
    }
}

void statement_doubt(const struct matcher *m, struct candidate *candidates, size_t n,
                     const bool *taken)
{
    find_twins(m, candidates, n);
    struct leftovers left = leftovers_of(m, taken);
    for (struct candidate *c = candidates; c < candidates + n; c++)
        if (c->match == MATCH_ABSENT)
            find_similar_row(m, &left, c);
    statement_find_mentions(m, candidates, n);
}
