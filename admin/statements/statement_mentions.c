// Finds the identifiers of unmatched operations anywhere in a statement. Banks join a reference to
// other text in many ways, and editing can move a cell, so no separator or column is assumed.
#include "admin/statements/statement_match_int.h"

#include <limits.h>

#include "base/unescape.h"

enum {
    MAX_ESCAPE_LEVELS = 3,         // for example a URL in a JSON text in a JSON row
    MAX_READINGS = 1 + 3 + 9 + 27, // with each kind of escape at each level
};
static_assert(ESCAPE_KINDS == 3);

struct search {
    const struct matcher *matcher;
    struct candidate *candidates;
    struct sorted ids; // of the absent ones, in the form UNICODE_PLAIN
    bool begins_id[UCHAR_MAX + 1];
    size_t line;
    size_t lossy_line; // the first with lost letters, or 0
};

// An identifier's byte at `depth`, or -1 after its end.
static int byte_at(const struct entry *id, size_t depth)
{
    return depth < id->key.n ? (unsigned char)id->key.p[depth] : -1;
}

// How many of the sorted identifiers, which agree before `depth`, have a smaller byte there.
static size_t count_below(struct sorted ids, size_t depth, int byte)
{
    size_t low = 0, high = ids.n;
    while (low < high) {
        size_t middle = low + ((high - low) / 2);
        if (byte_at(&ids.entries[middle], depth) < byte)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct sorted with_byte(struct sorted ids, size_t depth, int byte)
{
    size_t first = count_below(ids, depth, byte);
    return (struct sorted){ids.entries + first, count_below(ids, depth, byte + 1) - first};
}

// Makes the operations ambiguous whose identifier begins `text`.
static void doubt_prefixes(const struct search *s, struct span text)
{
    struct sorted ids = s->ids;
    for (size_t depth = 0; ids.n > 0 && depth < text.n; depth++) {
        ids = with_byte(ids, depth, (unsigned char)text.p[depth]);
        for (size_t i = 0; i < ids.n && ids.entries[i].key.n == depth + 1; i++) {
            struct candidate *c = &s->candidates[ids.entries[i].index];
            if (c->match != MATCH_ABSENT) // so are the others with this identifier
                break;
            c->match = MATCH_AMBIGUOUS;
            c->note = arena_printf(s->matcher->admin->arena, "line %zu contains this identifier",
                                   s->line);
        }
    }
}

static void search_text(const struct search *s, struct span text)
{
    struct text plain CLEANUP(text_free) = TEXT_EMPTY;
    unicode_normalize(text, UNICODE_PLAIN, &plain);
    for (size_t at = 0; at < plain.n; at++)
        if (s->begins_id[(unsigned char)plain.p[at]])
            doubt_prefixes(s, (struct span){plain.p + at, plain.n - at});
}

// A row as it is, and with its escapes undone in every order.
struct readings {
    struct text texts[MAX_READINGS];
    size_t n;
};

static void add_reading(struct readings *r, struct span outer, enum escape kind)
{
    struct text inner CLEANUP(text_free) = TEXT_EMPTY;
    if (!unescape(outer, kind, &inner))
        return;
    for (size_t i = 0; i < r->n; i++)
        if (span_eq(text_span(&r->texts[i]), text_span(&inner)))
            return;
    r->texts[r->n++] = inner;
    inner = TEXT_EMPTY;
}

// Every level is searched, because an identifier may itself contain what looks like an escape.
static void search_row(struct search *s, const struct statement_row *row)
{
    struct readings r = {.n = 1};
    text_add_span(&r.texts[0], row->text);
    for (size_t level = 0, i = 0; level < MAX_ESCAPE_LEVELS; level++)
        for (size_t end = r.n; i < end; i++)
            for (enum escape kind = 0; kind < ESCAPE_KINDS; kind++)
                add_reading(&r, text_span(&r.texts[i]), kind);
    s->line = row->line;
    for (size_t i = 0; i < r.n; i++) {
        search_text(s, text_span(&r.texts[i]));
        if (s->lossy_line == 0 && statement_has_lost_letters(text_span(&r.texts[i])))
            s->lossy_line = s->line;
        text_free(&r.texts[i]);
    }
}

// The lines also have the text that is in no row, and a reference that a delimiter has split.
static void search_lines(struct search *s, struct span text)
{
    for (s->line = 1; text.n > 0; s->line++) {
        size_t n = statement_line_length(text);
        search_text(s, (struct span){text.p, n});
        text = (struct span){text.p + n, text.n - n};
    }
}

static struct span identifier_of(const struct search *s, size_t i, struct arena *arena)
{
    return statement_text(s->candidates[i].values[s->matcher->identifier], arena);
}

// ASCII is the same in every encoding, so only another identifier can be among the lost letters.
static void doubt_lost_letters(const struct search *s, struct arena *scratch)
{
    for (size_t i = 0; i < s->ids.n; i++) {
        size_t index = s->ids.entries[i].index;
        struct candidate *c = &s->candidates[index];
        if (c->match != MATCH_ABSENT || unicode_is_ascii(identifier_of(s, index, scratch)))
            continue;
        c->match = MATCH_AMBIGUOUS;
        c->note = arena_printf(s->matcher->admin->arena,
                               "this identifier is not ASCII, and line %zu has an HTML entity or "
                               "characters that a change of encoding has damaged",
                               s->lossy_line);
    }
}

void statement_find_mentions(const struct matcher *m, struct candidate *candidates, size_t n)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct search s = {.matcher = m, .candidates = candidates, .ids = sorted_new(scratch, n)};
    for (size_t i = 0; i < n; i++)
        if (candidates[i].match == MATCH_ABSENT)
            s.ids.entries[s.ids.n++] = (struct entry){
                statement_normalize(identifier_of(&s, i, scratch), UNICODE_PLAIN, scratch), i};
    if (s.ids.n == 0)
        return;
    sorted_finish(&s.ids);
    for (size_t i = 0; i < s.ids.n; i++)
        s.begins_id[(unsigned char)s.ids.entries[i].key.p[0]] = true;
    search_lines(&s, m->statement->text);
    for (size_t i = 0; i < m->statement->n; i++)
        search_row(&s, &m->statement->rows[i]);
    if (s.lossy_line > 0)
        doubt_lost_letters(&s, scratch);
}
