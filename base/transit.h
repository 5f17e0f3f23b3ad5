/* Counts the bytes of large values that the process has received and not yet stored in PostgreSQL.
 * Their sources stop while there are too many. Threads: any. */
#ifndef HOLDFAST_BASE_TRANSIT_H
#define HOLDFAST_BASE_TRANSIT_H

#include <stdbool.h>
#include <stddef.h>

enum {
    VALUE_MAX_BYTES = 16 << 20,   /* of an input, payload, request, result or output, as JSON */
    VALUE_LARGE_BYTES = 256 << 10 /* smaller values are not worth tracking */
};

/* Replaces the owner's share, which starts as 0 and must end as 0. Setting it to 0 must not depend
 * on reading from a worker. */
void transit_set(size_t *share, size_t bytes);
bool transit_is_full(void);

#endif
