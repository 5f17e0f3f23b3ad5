// A bookmark lets a start read only the last moments of the topic. It has the ends of all
// partitions at a time when the shard had deleted every row that it had published:
//
//   {"offsets": [120, 98], "witness": {"partition": 1, "offset": 95, "event_id": "…"}}
//
// librdkafka 2.0 has no topic IDs, so the witness identifies the topic. It is older than the
// offsets: if it is still there, they belong to the same topic.
#include "outbox/relay/relay_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "fence/calls/documents.h"

enum {
    BUSY_MS = 200,   // between two bookmarks of a shard that publishes; each costs three requests
    IDLE_MS = 10000, // of one that does not, while others write to its topic
    FAILED_MS = 30000,
    ASK_MS = 250, // the lane's events wait meanwhile
    MAX_SLOW_ANSWERS = 3,
    QUIET_FACTOR = 20, // a slow broker gets about a twentieth of the lane's time
    OLD_MS = 5 * 60 * 1000,
    VERIFY_MS = 15000,
};

enum turn shard_load_bookmark(struct relay_lane *lane, struct shard *s)
{
    const struct json_value *stored = NULL;
    const char *query = arena_printf(lane->arena, "{\"shard\":%d}", (int)s->number);
    // A scan needs no bookmark, so only an error that will pass is waited for.
    if (outcome_class(fence_document(lane->lane, &relay_bookmark, span_of(query), lane->arena,
                                     &stored)) == CLASS_RETRY) {
        return shard_start_later(s, "bookmark", fence_error(lane->lane));
    }
    const struct json_value *offsets = json_get(stored, "offsets");
    const struct json_value *witness = json_get(stored, "witness");
    struct relay_bookmark *mark = &s->bookmark;
    free(mark->offsets);
    *mark = (struct relay_bookmark){.offsets =
                                        memory_new(json_count(offsets) + 1, sizeof *mark->offsets)};
    for (struct json_iter it = json_iter(offsets);
         json_next(&it) && json_integer(it.value, &mark->offsets[it.index]);) {
        mark->partitions++;
    }
    int64_t partition = 0;
    struct span id = json_text(json_get(witness, "event_id"));
    mark->witness.known = json_integer(json_get(witness, "partition"), &partition) &&
                          partition >= 0 && partition < mark->partitions &&
                          json_integer(json_get(witness, "offset"), &mark->witness.offset) &&
                          !span_is_null(id) && uuid_parse(id, &mark->witness.event_id);
    mark->witness.partition = (int32_t)partition;
    return TURN_WORKED;
}

enum broker_result shard_verify_bookmark(struct relay_lane *lane, const struct shard *s, bool *ret,
                                         struct broker_error *ret_error)
{
    const struct relay_bookmark *mark = &s->bookmark;
    struct broker_record *record = NULL;
    enum broker_result result = BROKER_OK;
    if (mark->witness.known) {
        result =
            broker_record_at(lane->relay->outbox->broker, s->to->topic, mark->witness.partition,
                             mark->witness.offset, VERIFY_MS, &record, ret_error);
    }
    struct uuid id;
    *ret = record != NULL && relay_event_id(record, &id) && uuid_eq(id, mark->witness.event_id);
    broker_record_free(record);
    return result;
}

void batch_moves_bookmark(const struct relay_batch *b)
{
    const struct shard *s = b->shard;
    struct relay_bookmark *mark = &b->shard->bookmark;
    uint64_t seq = 0;
    int32_t partition = 0;
    int64_t offset = 0;
    if (s->txn == NULL || !broker_txn_sample(s->txn, s->to->topic, &seq, &partition, &offset)) {
        return;
    }
    for (size_t i = 0; i < b->n; i++) {
        if (b->rows[i].seq == (int64_t)seq) {
            mark->witness.known = true;
            mark->witness.partition = partition;
            mark->witness.offset = offset;
            mark->witness.event_id = b->rows[i].event_id;
        }
    }
    mark->due_us = mark->quiet_us;
}

static struct json_node *describe(struct json_builder *b, const struct relay_bookmark *mark,
                                  const int64_t *ends, int32_t partitions, struct arena *arena)
{
    struct json_node *bookmark = json_new_object(b), *offsets = json_new_array(b);
    for (int32_t p = 0; p < partitions; p++) {
        json_push(b, offsets, json_new_integer(b, ends[p]));
    }
    json_put_node(b, bookmark, "offsets", offsets);
    if (mark->witness.known) {
        struct json_node *witness = json_new_object(b);
        char *id = arena_alloc(arena, UUID_TEXT_SIZE);
        json_put_integer(b, witness, "partition", mark->witness.partition);
        json_put_integer(b, witness, "offset", mark->witness.offset);
        json_put_text(b, witness, "event_id", span_of(uuid_format(mark->witness.event_id, id)));
        json_put_node(b, bookmark, "witness", witness);
    }
    return bookmark;
}

static bool save(struct relay_lane *lane, const struct shard *s, const int64_t *ends,
                 int32_t partitions)
{
    struct json_builder *b = json_builder_new(lane->arena);
    struct json_node *query = json_new_object(b);
    json_put_integer(b, query, "shard", s->number);
    json_put_text(b, query, "owner", lane->relay->outbox->session);
    json_put_integer(b, query, "epoch", s->epoch);
    json_put_integer(b, query, "server_start_us", s->server_start_us);
    json_put_node(b, query, "bookmark", describe(b, &s->bookmark, ends, partitions, lane->arena));
    const struct json_value *reply = NULL;
    uint64_t generation = fence_generation(lane->lane);
    bool stored = fence_document(lane->lane, &relay_bookmark, json_build(b, query), lane->arena,
                                 &reply) == OUTCOME_OK &&
                  json_bool(json_get(reply, "stored"));
    // After a reconnect, only a full read notices that the server has restarted.
    for (size_t i = 0; i < lane->shards_n && generation != fence_generation(lane->lane); i++) {
        lane->shards[i].probe_until_us = 0;
    }
    return stored;
}

// A failure leaves the older bookmark, which is still right.
static void store_later(struct relay_lane *lane, struct shard *s, const char *why)
{
    struct relay_bookmark *mark = &s->bookmark;
    if (mark->failing_since_us == 0) {
        mark->failing_since_us = clock_mono_us();
    }
    if (clock_mono_us() - mark->failing_since_us > OLD_MS * CLOCK_MS) {
        log_event(LOG_WARN, "relay.bookmark_old", LOG_TEXT("topic", s->to->topic),
                  LOG_TEXT("detail", why));
    } else {
        log_event(LOG_DEBUG, "relay.bookmark_waits", LOG_INT("shard", s->number),
                  LOG_TEXT("detail", why));
    }
    bool waits_longer = mark->slow_answers < MAX_SLOW_ANSWERS;
    mark->slow_answers += waits_longer;
    mark->due_us = mark->quiet_us =
        clock_deadline_us((waits_longer ? IDLE_MS : FAILED_MS) * CLOCK_MS);
    lane->bookmarks_us = clock_deadline_us(IDLE_MS * CLOCK_MS);
}

static void store(struct relay_lane *lane, struct shard *s)
{
    struct relay_bookmark *mark = &s->bookmark;
    struct broker_error error = {.text = ""};
    int64_t *ends = NULL;
    int32_t n = 0;
    int64_t asked_us = clock_mono_us();
    if (broker_txn_topic_ends(s->txn, s->to->topic, ASK_MS << mark->slow_answers, &ends, &n,
                              &error) != BROKER_OK) {
        store_later(lane, s, error.text);
        return;
    }
    int64_t took_us = clock_mono_us() - asked_us;
    mark->failing_since_us = 0;
    if (took_us < ASK_MS * CLOCK_MS) {
        mark->slow_answers = 0;
    } else {
        lane->bookmarks_us = clock_deadline_us(QUIET_FACTOR * took_us);
    }
    mark->quiet_us = clock_deadline_us(BUSY_MS * CLOCK_MS);
    mark->due_us = clock_deadline_us(IDLE_MS * CLOCK_MS);
    bool same = n == mark->partitions && memcmp(ends, mark->offsets, (size_t)n * sizeof *ends) == 0;
    if (same || !save(lane, s, ends, n)) {
        free(ends);
        return;
    }
    free(mark->offsets);
    mark->offsets = ends;
    mark->partitions = n;
}

void batches_store_bookmark(struct relay_lane *lane, const struct relay_batch *batches, size_t n)
{
    int64_t now = clock_mono_us();
    struct shard *oldest = NULL;
    for (size_t i = 0; i < n; i++) {
        struct shard *s = batches[i].shard;
        // After any other turn, Kafka may have events that the shard does not know of.
        bool settled = batches[i].turn == TURN_WORKED || batches[i].turn == TURN_IDLE;
        if (settled && s->published_n == 0 && s->txn != NULL && s->bookmark.due_us <= now &&
            (oldest == NULL || s->bookmark.due_us < oldest->bookmark.due_us)) {
            oldest = s;
        }
    }
    if (oldest != NULL && lane->bookmarks_us <= now && !atomic_load(&lane->relay->stop)) {
        store(lane, oldest);
    }
}
