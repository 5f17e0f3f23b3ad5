#include "pool/run/history_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/cgroup.h"
#include "base/clock.h"
#include "base/lock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/transit.h"
#include "fence/calls/history.h"
#include "pool/run/whole_history_int.h"

#define IDLE_US (600 * CLOCK_SECOND)
enum {
    MAX_RUNS = 4096,
    MAX_CACHE_BYTES = 256 << 20,
    MAX_HISTORY_BYTES = 96 << 20, /* step_history() */
    MIN_REVISION = 16,            /* defers_history() */
    FAILOVER_EPOCHS = 500000,     /* half of what gate_open() adds after writes were lost */
};

struct entry {
    struct history *history;
    size_t bytes;
    int64_t expires_us;
};

struct history_cache {
    struct lock lock;
    size_t n, large_n, bytes;
    struct entry entries[MAX_RUNS]; /* least recently used first */
};

struct history *history_new(struct uuid run_id)
{
    struct history *h = memory_new(1, sizeof(*h));
    h->run_id = run_id;
    h->arena = arena_new();
    return h;
}

void history_free(struct history *h)
{
    if (h == NULL)
        return;
    arena_free(h->arena);
    arena_free(h->plan.arena);
    sent_signals_free(&h->sent);
    free(h);
}

struct history_cache *history_cache_new(void)
{
    struct history_cache *cache = memory_new(1, sizeof(*cache));
    lock_init(&cache->lock);
    return cache;
}

void history_cache_free(struct history_cache *cache)
{
    for (size_t i = 0; i < cache->n; i++)
        history_free(cache->entries[i].history);
    lock_destroy(&cache->lock);
    free(cache);
}

static struct history *remove_at(struct history_cache *cache, size_t i)
{
    struct entry entry = cache->entries[i];
    cache->bytes -= entry.bytes;
    cache->n--;
    cache->large_n -= entry.history->large ? 1 : 0;
    memmove(cache->entries + i, cache->entries + i + 1, (cache->n - i) * sizeof(entry));
    return entry.history;
}

static struct history *take(struct history_cache *cache, struct uuid run_id, bool only_large)
{
    LOCK_SCOPE(&cache->lock);
    if (only_large && cache->large_n == 0)
        return NULL;
    for (size_t i = cache->n; i-- > 0;)
        if (uuid_eq(cache->entries[i].history->run_id, run_id))
            return remove_at(cache, i);
    return NULL;
}

static void evict(struct history_cache *cache)
{
    int64_t now_us = clock_mono_us();
    while (cache->n > 0 &&
           (cache->n == MAX_RUNS || cache->bytes > cgroup_buffer_size(MAX_CACHE_BYTES) ||
            cache->entries[0].expires_us < now_us))
        history_free(remove_at(cache, 0));
}

void history_keep(struct history_cache *cache, struct history *h)
{
    /* An oversized run must fail at its next step, not only once it moves to another pod. */
    if (h == NULL || (h->revision < MIN_REVISION && !h->large) || h->bytes > MAX_HISTORY_BYTES) {
        history_free(h);
        return;
    }
    size_t bytes = arena_size(h->arena) + (h->plan.arena != NULL ? arena_size(h->plan.arena) : 0);
    LOCK_SCOPE(&cache->lock);
    cache->entries[cache->n++] = (struct entry){h, bytes, clock_deadline_us(IDLE_US)};
    cache->bytes += bytes;
    cache->large_n += h->large ? 1 : 0;
    evict(cache);
}

void history_keep_whole(struct history_cache *cache, const struct fence_acquired *context)
{
    size_t bytes = context->operations.text.n + context->journal.text.n + context->earlier.text.n;
    if (context->revision < MIN_REVISION && bytes < VALUE_LARGE_BYTES)
        return;
    struct history *h = history_new(context->run_id);
    h->epoch = context->epoch;
    h->revision = context->revision;
    h->bytes = (int64_t)bytes;
    h->large = bytes >= VALUE_LARGE_BYTES;
    h->is_whole = true;
    h->operations = arena_dup(h->arena, context->operations.text);
    h->journal = arena_dup(h->arena, context->journal.text);
    h->earlier = arena_dup(h->arena, context->earlier.text);
    if (whole_history_unsettled(h->operations, h->arena, &h->open))
        history_keep(cache, h);
    else
        history_free(h);
}

static struct history *history_of(struct history_cache *cache, const struct fence_acquired *row)
{
    struct history *h = take(cache, row->run_id, row->revision < MIN_REVISION);
    /* Only a handler's own copy is identified by its epoch, which must then be an earlier one. */
    if (h != NULL && h->revision <= row->revision &&
        (h->epoch < row->epoch || (h->epoch == row->epoch && h->is_whole)) &&
        row->epoch - h->epoch < FAILOVER_EPOCHS)
        return h;
    history_free(h);
    return history_new(row->run_id);
}

/* Turns the changes in `row` into the whole history. */
static enum outcome complete(const struct history *h, struct fence_acquired *row,
                             struct arena *arena)
{
    struct merged_operations merged;
    if (row->sealed != SEAL_OPENED)
        return OUTCOME_OK; /* the run will not be invoked */
    if (!whole_history_merge(h->operations, row->operations.text, arena, &merged))
        return OUTCOME_BUSY;
    row->operations.text = merged.text;
    row->journal.text =
        whole_history_append(arena_dup(arena, h->journal), row->journal.text, arena);
    row->earlier.text = arena_dup(arena, h->earlier);
    return OUTCOME_OK;
}

static void advance(struct history *h, const struct fence_history *loaded)
{
    arena_reset(h->arena);
    struct span *open = arena_array(h->arena, loaded->open.n + 1, sizeof(*open));
    for (size_t i = 0; i < loaded->open.n; i++)
        open[i] = arena_dup(h->arena, loaded->open.v[i]);
    h->open = (struct db_texts){open, loaded->open.n, false};
    h->since_epoch = h->is_whole ? 0 : h->epoch;
    h->is_whole = false;
    h->epoch = loaded->row->epoch;
    h->revision = loaded->row->revision;
    h->bytes += loaded->bytes;
}

struct history **history_load(struct history_cache *cache, struct fence *f,
                              struct fence_acquired *rows, size_t n, int64_t max_bytes,
                              struct arena *arena)
{
    struct history **all = (struct history **)arena_array(arena, n + 1, sizeof(struct history *));
    struct fence_history *items = arena_array(arena, n + 1, sizeof(*items));
    size_t item_n = 0;
    for (size_t i = 0; i < n; i++) {
        if (!rows[i].history_deferred || rows[i].sealed != SEAL_OPENED)
            continue;
        all[i] = history_of(cache, &rows[i]);
        items[item_n++] =
            (struct fence_history){.row = &rows[i],
                                   .since = {all[i]->revision, all[i]->epoch == 0},
                                   .seen = {all[i]->seen.number, !all[i]->seen.wide},
                                   .open = all[i]->seen.wide ? (struct db_texts){0} : all[i]->open};
    }
    enum outcome o = fence_history(f, items, item_n, max_bytes, arena);
    if (o != OUTCOME_OK)
        log_event(LOG_WARN, "acquire.failed", LOG_OUTCOME(o), LOG_TEXT("detail", fence_error(f)));
    for (size_t i = 0; i < item_n; i++) {
        struct history *h = all[items[i].row - rows];
        h->outcome = o == OUTCOME_OK ? items[i].outcome : o;
        if (h->outcome == OUTCOME_OK && h->is_whole)
            h->outcome = complete(h, items[i].row, arena);
        if (h->outcome == OUTCOME_OK)
            advance(h, &items[i]);
    }
    LOCK_SCOPE(&cache->lock);
    evict(cache);
    return all;
}
