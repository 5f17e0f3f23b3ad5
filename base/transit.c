#include "base/transit.h"

#include <stdatomic.h>

enum { TRANSIT_MAX_BYTES = 24 << 20 };

static atomic_size_t total;

void transit_set(size_t *share, size_t bytes)
{
    bytes = bytes < VALUE_LARGE_BYTES ? 0 : bytes;
    if (bytes != *share)
        atomic_fetch_add(&total, bytes - *share); /* wraps around to subtract */
    *share = bytes;
}

bool transit_is_full(void)
{
    return atomic_load(&total) >= TRANSIT_MAX_BYTES;
}
