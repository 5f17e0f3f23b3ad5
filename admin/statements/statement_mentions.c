// Finds the identifiers of unmatched operations anywhere in a statement. Banks join a reference to
// other text in many ways, and editing can move a cell, so no separator or column is assumed.
#include "admin/statements/statement_match_int.h"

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
static void doubt_prefixes(const struct matcher *m, struct sorted ids, struct candidate *candidates,
                           struct span text, size_t line)
{
    for (size_t depth = 0; ids.n > 0 && depth < text.n; depth++) {
        ids = with_byte(ids, depth, (unsigned char)text.p[depth]);
        for (size_t i = 0; i < ids.n && ids.entries[i].key.n == depth + 1; i++) {
            struct candidate *c = &candidates[ids.entries[i].index];
            if (c->match != MATCH_ABSENT) // so are the others with this identifier
                break;
            c->match = MATCH_AMBIGUOUS;
            c->note = arena_printf(m->admin->arena, "line %zu contains this identifier", line);
        }
    }
}

void statement_find_mentions(const struct matcher *m, struct candidate *candidates, size_t n)
{
    struct arena *scratch CLEANUP(arena_drop) = arena_new();
    struct sorted ids = sorted_new(scratch, n);
    for (size_t i = 0; i < n; i++) {
        if (candidates[i].match != MATCH_ABSENT)
            continue;
        struct span id = statement_text(candidates[i].values[m->identifier], scratch);
        ids.entries[ids.n++] = (struct entry){statement_fold_case(id, scratch), i};
    }
    if (ids.n == 0)
        return;
    sorted_finish(&ids);
    struct span text = statement_fold_case(m->statement->text, scratch);
    size_t line = 1;
    for (size_t at = 0; at < text.n; at++) {
        doubt_prefixes(m, ids, candidates, (struct span){text.p + at, text.n - at}, line);
        line += text.p[at] == '\n' ||
                (text.p[at] == '\r' && (at + 1 == text.n || text.p[at + 1] != '\n'));
    }
}
