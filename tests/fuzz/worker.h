#ifndef HOLDFAST_TESTS_FUZZ_WORKER_H
#define HOLDFAST_TESTS_FUZZ_WORKER_H

#include <stdlib.h>

#include "worker/worker_int.h"

/* The parts of an accepted frame make up the whole line. */
static inline void fuzz_worker(struct span line, struct arena *arena)
{
    struct worker_message m;
    if (!worker_parse_message(line, &m))
        return;
    CHECK(m.id == strtoull(arena_dup_text(arena, line), NULL, 10));
    CHECK(m.verb.p > line.p + 1 && m.verb.p[-1] == ' ' && m.verb.p[m.verb.n] == ' ');
    CHECK(m.body.p == m.verb.p + m.verb.n + 1 && m.body.p + m.body.n == line.p + line.n);
}

#endif
