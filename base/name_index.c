#include "base/name_index.h"

#include <stdlib.h>
#include <string.h>

static int by_name(const void *left, const void *right)
{
    const struct name_entry *a = left, *b = right;
    int order = strcmp(a->name, b->name);
    return order != 0 ? order : (a->position > b->position) - (a->position < b->position);
}

struct name_index name_index_build(const char *const *first_name, size_t n, size_t stride,
                                   struct arena *arena)
{
    struct name_entry *entries = arena_array(arena, n + 1, sizeof(*entries));
    for (size_t i = 0; i < n; i++) {
        const void *name = (const char *)first_name + i * stride;
        entries[i] = (struct name_entry){*(const char *const *)name, i};
    }
    qsort(entries, n, sizeof(*entries), by_name);
    return (struct name_index){entries, n};
}

// The number of entries that sort before the name, or that do not sort after it.
static size_t count_before(struct name_index index, const char *name, bool with_equal)
{
    size_t low = 0, high = index.n;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = strcmp(index.entries[middle].name, name);
        if (order < 0 || (order == 0 && with_equal))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct name_index name_index_find(struct name_index index, const char *name)
{
    size_t first = count_before(index, name, false);
    if (first == index.n || strcmp(index.entries[first].name, name) != 0)
        return (struct name_index){0};
    return (struct name_index){index.entries + first, count_before(index, name, true) - first};
}
