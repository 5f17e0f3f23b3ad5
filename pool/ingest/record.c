#include "pool/ingest/record_int.h"

#include <stdlib.h>

#include "base/clock.h"
#include "base/memory.h"

struct record_share {
    struct arena *arena;
    size_t bytes; /* of the arena, for each record */
    _Atomic size_t alive, undone;
};

struct task_record *record_new(struct broker_record *raw)
{
    struct task_record *r = memory_new(1, sizeof(*r));
    r->raw = raw;
    r->polled_us = clock_mono_us();
    r->arena = arena_new();
    return r;
}

struct task_record *record_split(struct task_record *r, size_t n)
{
    if (n == 1)
        return r;
    struct record_share *share = arena_alloc(r->arena, sizeof(*share));
    share->arena = r->arena;
    share->bytes = arena_size(r->arena) / n;
    atomic_init(&share->alive, n);
    atomic_init(&share->undone, n);
    struct task_record *first = NULL;
    for (size_t i = 0; i < n; i++) {
        struct task_record *part = record_new(r->raw);
        part->origin = r->origin;
        part->share = share;
        part->next = first;
        first = part;
    }
    free(r);
    return first;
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
    r->size += r->share != NULL ? r->share->bytes : 0;
    r->counted = bytes;
    atomic_fetch_add(bytes, r->size);
}

void record_free(struct task_record *r)
{
    if (r == NULL)
        return;
    if (r->counted != NULL)
        atomic_fetch_sub(r->counted, r->size);
    if (r->share == NULL) {
        broker_record_free(r->raw);
    } else if (atomic_fetch_sub(&r->share->alive, 1) == 1) {
        broker_record_free(r->raw);
        arena_free(r->share->arena);
    }
    arena_free(r->arena);
    free(r);
}

void record_done(struct task_record *r)
{
    if (r->raw != NULL && (r->share == NULL || atomic_fetch_sub(&r->share->undone, 1) == 1))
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
        .record_type = message_type_word(r->message.type),
        .has_task = true,
    };
    r->reject = reject_json(&reject, r->arena);
    r->dead_reason = dead_reason_of(reason);
    r->dead_detail = reject.detail;
}
