// Finds the items of an array by name, in logarithmic time. Several items may have the same name.
// Thread: any may search an index once it is built.
#ifndef HOLDFAST_BASE_NAME_INDEX_H
#define HOLDFAST_BASE_NAME_INDEX_H

#include <stddef.h>

#include "base/arena.h"

struct name_entry {
    const char *name;
    size_t position; // in the array
};

struct name_index {
    const struct name_entry *entries;
    size_t n;
};

// Indexes n items that lie `stride` bytes apart. `first_name` points to the name of the first.
// The index belongs to the arena, and borrows the names.
struct name_index name_index_build(const char *const *first_name, size_t n, size_t stride,
                                   struct arena *arena);
#define NAME_INDEX_OF(items, n, member, arena)                                                     \
    name_index_build((n) > 0 ? &(items)[0].member : nullptr, (n), sizeof((items)[0]), (arena))

// The entries with this name, in the order of the array.
struct name_index name_index_find(struct name_index index, const char *name);

#endif
