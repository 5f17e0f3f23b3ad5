/* A byte buffer that moves to a temporary file while the process holds too many large ones.
 *
 * Responses are spooled because reading them more slowly would make their calls time out. The file
 * is in TMPDIR, has no name, and is encrypted with a key that exists only in memory. If it cannot
 * be written, the bytes stay in memory and a warning is logged. A read error ends the process.
 *
 * A zeroed spool is empty. Threads: one at a time for each spool. */
#ifndef HOLDFAST_NET_SPOOL_H
#define HOLDFAST_NET_SPOOL_H

#include "base/arena.h"
#include "base/text.h"

enum { SPOOL_MEMORY_BYTES = 64 << 20 }; /* of all large spools together */

struct spool {
    size_t n; /* bytes; read-only */

    /* Private. */
    struct spool_file *file; /* has the bytes before `tail` */
    struct text tail;
    size_t counted;
    bool stays;
};

void spool_add(struct spool *s, struct span bytes);
/* Brings all bytes into memory. The span is never null, and is valid until the next change. */
struct span spool_load(struct spool *s);
void spool_unload(
    struct spool *s);             /* after a load: returns the bytes to a file if memory is short */
void spool_free(struct spool *s); /* leaves it empty */
void spool_reset(struct spool *s); /* empties it, but keeps a small buffer */

/* Adds a large value to the empty spool and returns the null span. Copies any other to `arena`. */
struct span spool_keep(struct spool *s, struct span value, struct arena *arena);

#endif
