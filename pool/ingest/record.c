#include "pool/ingest/record_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"

struct task_record *record_new(struct broker_record *raw)
{
    struct task_record *r = memory_new(1, sizeof(*r));
    r->raw = raw;
    r->polled_us = clock_mono_us();
    r->arena = arena_new();
    return r;
}

static size_t raw_size(const struct broker_record *raw)
{
    size_t n = sizeof(*raw) + raw->key.n + raw->value.n;
    for (size_t i = 0; i < raw->header_count; i++)
        n += sizeof(*raw->headers) + raw->headers[i].name.n + raw->headers[i].value.n;
    return n;
}

void record_count(struct task_record *r, _Atomic size_t *bytes)
{
    r->size = arena_size(r->arena) + (r->raw != NULL ? raw_size(r->raw) : 0);
    r->counted = bytes;
    atomic_fetch_add(bytes, r->size);
}

void record_free(struct task_record *r)
{
    if (r == NULL)
        return;
    if (r->counted != NULL)
        atomic_fetch_sub(r->counted, r->size);
    broker_record_free(r->raw);
    arena_free(r->arena);
    free(r);
}

void record_done(struct task_record *r)
{
    if (r->raw != NULL)
        broker_done(r->raw);
    record_free(r);
}

void record_reject(struct task_record *r, enum reject_reason reason, struct span place,
                   struct span detail)
{
    struct reject reject = {
        .reason = reason,
        .place = arena_dup(r->arena, place),
        .detail = arena_dup(r->arena, detail),
        .has_task = true,
    };
    r->reject = reject_json(&reject, r->arena);
    r->dead_reason = dead_reason_of(reason);
    r->dead_detail = reject.detail;
}
