/* Release 0.1.0 rounded numbers to doubles before computing digests. A replay of what it stored
 * must use the rounded digest again. Only values with longer decimals cost a query. */
#include "fence/fence_int.h"
#include "schemas/codec/canon.h"

struct candidate {
    struct span tenant, key, digest, body;
    struct uuid run_id;
    int32_t version;
    size_t index;
};

struct match {
    int32_t item;
};

static const struct db_param params[] = {
    DB_ITEM(0, struct candidate, tenant), DB_ITEM(0, struct candidate, run_id),
    DB_ITEM(0, struct candidate, key),    DB_ITEM(0, struct candidate, version),
    DB_ITEM(0, struct candidate, digest),
};
static const struct db_column columns[] = {DB_COLUMN(struct match, item)};
const struct db_call call_legacy_digests = DB_CALL("legacy_digests", params, columns, 0);

/* Reduces the list to the candidates that the database has. */
static enum outcome keep_stored(struct fence *f, struct candidate *list, size_t *n,
                                struct arena *arena)
{
    if (*n == 0)
        return OUTCOME_OK;
    struct db_group group = {list, *n};
    void *rows = NULL;
    enum outcome o = fence_call(f, &call_legacy_digests, NULL, &group, arena, &rows, n);
    if (o != OUTCOME_OK)
        *n = 0;
    const struct match *matches = rows;
    for (size_t i = 0; i < *n; i++)
        list[i] = list[matches[i].item - 1];
    return o;
}

static struct fence_record *record_at(struct fence_record *first, size_t stride, size_t index)
{
    return (void *)((char *)first + index * stride);
}

enum outcome legacy_match_records(struct fence *f, struct fence_record *first, size_t stride,
                                  size_t count, struct arena *arena)
{
    struct candidate *list = arena_array(arena, count + 1, sizeof(*list));
    size_t n = 0;
    for (size_t i = 0; i < count; i++) {
        const struct fence_record *r = record_at(first, stride, i);
        if (!span_is_null(r->legacy_digest))
            list[n++] = (struct candidate){
                .tenant = r->tenant, .key = r->key, .digest = r->legacy_digest, .index = i};
    }
    enum outcome o = keep_stored(f, list, &n, arena);
    for (size_t i = 0; i < n; i++)
        record_at(first, stride, list[i].index)->digest = list[i].digest;
    return o;
}

enum outcome legacy_match_intents(struct fence *f, struct fence_commit_batch *batch,
                                  struct arena *arena)
{
    struct candidate *list = arena_array(arena, batch->intent_n + 1, sizeof(*list));
    size_t n = 0;
    for (size_t i = 0; i < batch->intent_n; i++) {
        const struct fence_intent *intent = &batch->intents[i];
        struct span body = canon_rounded(intent->body.text, arena);
        if (!span_is_null(body))
            list[n++] = (struct candidate){.run_id = batch->items[intent->item - 1].run_id,
                                           .key = intent->step,
                                           .version = intent->version,
                                           .digest = digest_span(body, arena),
                                           .body = body,
                                           .index = i};
    }
    enum outcome o = keep_stored(f, list, &n, arena);
    if (n == 0)
        return o;
    struct fence_intent *intents = arena_array(arena, batch->intent_n, sizeof(*intents));
    memcpy(intents, batch->intents, batch->intent_n * sizeof(*intents));
    for (size_t i = 0; i < n; i++) {
        intents[list[i].index].digest = list[i].digest;
        intents[list[i].index].body.text = list[i].body;
        intents[list[i].index].claim_ms = 0; /* the caller would send its own form of the request */
    }
    batch->intents = intents;
    return o;
}
