// Compaction can remove a message between its commit and the next start's scan. Publishing it again
// would put an old value behind the one that replaced it. So a message of the last batch counts as
// published if the topic has a later record with its key. The identity only names the candidates.
#include "outbox/relay/relay_int.h"

#include <stdlib.h>
#include <string.h>

enum { SCAN_MS = 30000 };

struct missing {
    struct span key;
    int64_t seq;
    struct uuid event_id;
    int64_t replaced_to; // in the first of each key: its rows before this sequence are replaced
};

struct compaction {
    struct relay_lane *lane;
    struct relay_seen *rows;
    struct missing *missing; // sorted by key
    size_t n;
};

static int compare_keys(struct span a, struct span b)
{
    return a.n != b.n ? (a.n > b.n) - (a.n < b.n) : a.n == 0 ? 0 : memcmp(a.p, b.p, a.n);
}

static int by_key(const void *a, const void *b)
{
    return compare_keys(((const struct missing *)a)->key, ((const struct missing *)b)->key);
}

static struct missing *first_with(const struct compaction *c, struct span key)
{
    size_t low = 0;
    for (size_t high = c->n; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (compare_keys(c->missing[middle].key, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < c->n && compare_keys(c->missing[low].key, key) == 0 ? &c->missing[low] : NULL;
}

// A key is part of the row's body. `named` has the rows of the last batch that were not found.
static enum turn read_keys(struct compaction *c, struct shard *s, const struct relay_seen *named,
                           int64_t first_seq, int64_t last_seq)
{
    for (int64_t after = first_seq - 1; after < last_seq;) {
        struct ledger_event *rows = NULL;
        size_t n = 0;
        enum turn turn = shard_read_stored(c->lane, s, after, true, c->lane->arena, &rows, &n);
        if (turn != TURN_WORKED || n == 0) {
            return turn;
        }
        for (size_t i = 0; i < n; i++) {
            if (relay_seen_seq(named, rows[i].event_id) == 0) {
                continue;
            }
            if (rows[i].sealed == SEAL_NO_KEY) {
                return shard_start_later(s, "keys",
                                         arena_dup_text(c->lane->arena, rows[i].sealed_why));
            }
            struct span key = relay_message_of(c->lane, s, &rows[i]).key;
            if (!span_is_null(key)) {
                c->missing[c->n++] =
                    (struct missing){.key = key, .seq = rows[i].seq, .event_id = rows[i].event_id};
            }
        }
        after = rows[n - 1].seq;
    }
    return TURN_WORKED;
}

// A record of a deleted row is older than every stored one. Another producer's counts as newer.
static bool on_record(void *opaque, const struct broker_record *record)
{
    struct compaction *c = opaque;
    struct missing *first = span_is_null(record->key) ? NULL : first_with(c, record->key);
    if (first != NULL) {
        struct uuid id;
        int64_t seq = relay_event_id(record, &id) ? relay_seen_seq(c->rows, id) : INT64_MAX;
        first->replaced_to = seq > first->replaced_to ? seq : first->replaced_to;
    }
    lane_alive(c->lane);
    return true;
}

static enum turn mark_replaced(struct compaction *c, struct shard *s,
                               const struct broker_range *range)
{
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    struct broker_error error = {.text = ""};
    qsort(c->missing, c->n, sizeof *c->missing, by_key);
    if (broker_try_read(c->lane->relay->outbox->broker, s->to->topic, range, SCAN_MS, &ends,
                        on_record, c, &error) != BROKER_OK) {
        return error.hidden ? shard_start_later(s, "compaction", error.text)
                            : shard_start_failed(c->lane, s, "compaction", &error);
    }
    for (size_t i = 0; i < c->n; i++) {
        if (c->missing[i].seq < first_with(c, c->missing[i].key)->replaced_to) {
            relay_seen_mark(c->rows, c->missing[i].event_id);
        }
    }
    return TURN_WORKED;
}

enum turn shard_mark_replaced(struct relay_lane *lane, struct shard *s,
                              const struct relay_identity *hint, const struct broker_range *range,
                              struct relay_seen *rows)
{
    struct compaction c = {.lane = lane,
                           .rows = rows,
                           .missing = arena_array(lane->arena, hint->n_pairs, sizeof *c.missing)};
    struct relay_seen *named = relay_seen_new();
    int64_t first_seq = INT64_MAX, last_seq = 0;
    for (size_t i = 0; i < hint->n_pairs; i++) {
        const struct relay_pair *pair = &hint->pairs[i];
        if (relay_seen_lacks(rows, pair->event_id)) {
            relay_seen_add(named, pair->seq, pair->event_id);
            first_seq = pair->seq < first_seq ? pair->seq : first_seq;
            last_seq = pair->seq > last_seq ? pair->seq : last_seq;
        }
    }
    enum turn turn = read_keys(&c, s, named, first_seq, last_seq);
    relay_seen_free(named);
    return turn == TURN_WORKED && c.n > 0 ? mark_replaced(&c, s, range) : turn;
}
