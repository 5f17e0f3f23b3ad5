/* Removes a secret from text that a service has returned. Pure. Threads: any. */
#ifndef HOLDFAST_BASE_REDACT_H
#define HOLDFAST_BASE_REDACT_H

#include "base/arena.h"
#include "base/span.h"

#define REDACT_MASK "[masked]"

/* A shorter secret is left alone, because it would also match ordinary data. */
enum { REDACT_MIN_BYTES = 8 };

/* Replaces the secret by [masked], also where JSON or a URL has escaped it. Returns `text` itself
 * if it has none, and otherwise a copy that is not longer. `secret` may be NULL. */
struct span redact(struct span text, const char *secret, struct arena *arena);

#endif
