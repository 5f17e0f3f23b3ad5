#include "schemas/messages/journal_signals.h"

#include <string.h>

struct span journal_received_signal(const struct json_value *entry)
{
    const struct span prefix = SPAN_LIT("$signal:");
    struct span name = json_text(json_get(entry, "name"));
    if (!span_is_null(journal_flow_signal(entry)))
        return journal_flow_signal(entry);
    if (!span_eq_text(json_text(json_get(entry, "type")), "done") ||
        !span_starts_with(name, prefix) || json_get(entry, "error") != NULL)
        return SPAN_NULL;
    name = (struct span){name.p + prefix.n, name.n - prefix.n};
    const char *mark = memrchr(name.p, '#', name.n); // a repeated action has a number after it
    if (mark != NULL)
        name.n = (size_t)(mark - name.p);
    return name;
}

struct json_node *journal_kept_signals(const struct journal_entry *entries, size_t n,
                                       struct json_builder *b, struct arena *arena)
{
    struct tally {
        struct span name;
        int64_t count;
    } *tallies = arena_array(arena, n + 1, sizeof(*tallies));
    size_t names = 0;
    for (const struct journal_entry *e = entries; e < entries + n; e++) {
        struct span name = e->kept ? journal_received_signal(e->value) : SPAN_NULL;
        if (span_is_null(name))
            continue;
        size_t i = names;
        while (i > 0 && !span_eq(tallies[i - 1].name, name))
            i--;
        if (i > 0)
            tallies[i - 1].count++;
        else
            tallies[names++] = (struct tally){name, 1};
    }
    struct json_node *counts = json_new_object(b);
    for (size_t i = 0; i < names; i++)
        json_put_integer(b, counts, arena_dup_text(arena, tallies[i].name), tallies[i].count);
    return counts;
}
