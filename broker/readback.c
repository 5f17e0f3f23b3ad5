/* Reading back what is committed, without a group: the last record of a partition, and everything
 * since a time.
 *
 * The high watermark is asked by a read_uncommitted client, for to a read_committed one the last
 * stable offset is the end. A read begins when the last stable offset has reached the watermark as
 * it was at the call; from then on the end of what can be read is beyond it. */
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/memory.h"
#include "broker/broker_int.h"

#define LOOK_AGAIN_MS 20
#define FIRST_STEP_BACK 2  /* a record and its transaction's marker */
#define OWN_STABLE_MS 1000 /* a partition with one producer, whose transactions are all settled */
#define SHARED_STABLE_MS 15000 /* others' transactions are under way all the time */
#define TRY_STABLE_MS 100      /* for a caller that comes again */
#define ANSWER_MS 3000         /* beside the time that is waited for something */
#define SHARED_CLIENTS_MS 30000 /* they are not polled between reads */

struct clients {
    struct broker_client committed_client, uncommitted_client;
    rd_kafka_t *committed, *uncommitted;
    int64_t until_us;
    bool failed; /* their metadata or connections may be the cause */
};

struct reader {
    struct clients *clients;
    rd_kafka_t *committed, *uncommitted;
    rd_kafka_topic_t *topic;
    const char *name;
    int64_t deadline;
    int64_t stable_deadline; /* for last stable offsets */
};

static _Thread_local bool sharing;
static _Thread_local struct clients *spare;

static void clients_close(struct clients *c)
{
    if (c && c->committed)
        rd_kafka_destroy(c->committed);
    if (c && c->uncommitted)
        rd_kafka_destroy(c->uncommitted);
    free(c);
}

void broker_share_readers(bool share)
{
    sharing = share;
    if (!share) {
        clients_close(spare);
        spare = NULL;
    }
}

/* Sets *ret also after a failure. */
static enum broker_result clients_open(struct broker *broker, struct clients **ret,
                                       struct broker_error *ret_error)
{
    const struct broker_setting uncommitted[] = {
        {"isolation.level", "read_uncommitted"},
        {"client.rack", ""},         /* the leader has the watermarks; a follower may lag */
        {"fetch.wait.max.ms", "10"}, /* the end of a partition is seen only after an empty fetch */
        {NULL, NULL},
    };
    const struct broker_setting *committed = uncommitted + 1;
    struct clients *c = spare;

    spare = NULL;
    if (c && c->committed_client.broker == broker && clock_mono_us() < c->until_us) {
        *ret = c;
        return BROKER_OK;
    }
    clients_close(c);
    *ret = c = memory_new(1, sizeof *c);
    c->until_us = clock_deadline_us(SHARED_CLIENTS_MS * CLOCK_MS);
    enum broker_result result = broker_client_new(broker, RD_KAFKA_CONSUMER, committed, NULL,
                                                  &c->committed_client, &c->committed, ret_error);
    if (result == BROKER_OK)
        result = broker_client_new(broker, RD_KAFKA_CONSUMER, uncommitted, NULL,
                                   &c->uncommitted_client, &c->uncommitted, ret_error);
    c->failed = result != BROKER_OK;
    return result;
}

static void reader_close(struct reader *r)
{
    if (r->topic)
        rd_kafka_topic_destroy(r->topic);
    if (sharing && !spare && r->clients && !r->clients->failed)
        spare = r->clients;
    else
        clients_close(r->clients);
}

static enum broker_result reader_open(struct reader *r, struct broker *broker, const char *topic,
                                      int timeout_ms, int stable_ms, struct broker_error *ret_error)
{
    r->name = topic;
    /* What is asked now is answered after the end. */
    if (ending_cap(CLOCK_FOREVER) <= clock_mono_us())
        return broker_fail(ret_error, BROKER_RETRY, "%s: this process ends", topic);
    r->deadline = ending_cap(clock_deadline_us(timeout_ms * CLOCK_MS));
    r->stable_deadline =
        clock_deadline_us((stable_ms < timeout_ms ? stable_ms : timeout_ms) * CLOCK_MS);
    enum broker_result result = clients_open(broker, &r->clients, ret_error);
    if (result != BROKER_OK)
        return result;
    r->committed = r->clients->committed;
    r->uncommitted = r->clients->uncommitted;
    r->topic = rd_kafka_topic_new(r->committed, topic, NULL);
    return r->topic ? BROKER_OK
                    : broker_fail(ret_error, BROKER_REFUSED, "%s: not a topic name", topic);
}

/* From here on it reads what is not committed, too. */
static void read_uncommitted(struct reader *r)
{
    rd_kafka_topic_destroy(r->topic);
    r->topic = rd_kafka_topic_new(r->uncommitted, r->name, NULL);
    CHECK(r->topic); /* the name was good a moment ago */
}

static enum broker_result failed(const struct reader *r, rd_kafka_resp_err_t err, const char *what,
                                 struct broker_error *ret_error)
{
    enum broker_result result = broker_is_for_a_person(err) ? BROKER_REFUSED : BROKER_RETRY;

    r->clients->failed = true;
    (void)broker_fail(ret_error, result, "%s: %s: %s", r->name, what, rd_kafka_err2str(err));
    if (ret_error)
        ret_error->for_a_person = result == BROKER_REFUSED;
    return result;
}

rd_kafka_resp_err_t broker_ask_places(rd_kafka_t *client, rd_kafka_topic_partition_list_t *places,
                                      int64_t place, int timeout_ms)
{
    for (int i = 0; i < places->cnt; i++)
        places->elems[i].offset = place; /* a "time" for which Kafka tells that */
    rd_kafka_resp_err_t err = rd_kafka_offsets_for_times(client, places, timeout_ms);
    for (int i = 0; i < places->cnt && !err; i++)
        err = places->elems[i].err;
    return err;
}

rd_kafka_resp_err_t broker_count_partitions(rd_kafka_t *client, const char *topic, int timeout_ms,
                                            int32_t *ret)
{
    const struct rd_kafka_metadata *metadata;
    rd_kafka_topic_t *handle = rd_kafka_topic_new(client, topic, NULL);

    if (!handle)
        return RD_KAFKA_RESP_ERR__INVALID_ARG;
    rd_kafka_resp_err_t err = rd_kafka_metadata(client, 0, handle, &metadata, timeout_ms);
    rd_kafka_topic_destroy(handle);
    if (err)
        return err;
    err = metadata->topic_cnt ? metadata->topics[0].err : RD_KAFKA_RESP_ERR__UNKNOWN_TOPIC;
    *ret = metadata->topic_cnt ? metadata->topics[0].partition_cnt : 0;
    rd_kafka_metadata_destroy(metadata);
    return err || *ret > 0 ? err : RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE;
}

rd_kafka_resp_err_t broker_ask_topic(rd_kafka_t *client, const char *topic, int32_t partitions,
                                     int64_t place, int timeout_ms, int64_t *ret)
{
    rd_kafka_topic_partition_list_t *places = rd_kafka_topic_partition_list_new(partitions);

    for (int32_t p = 0; p < partitions; p++)
        rd_kafka_topic_partition_list_add(places, topic, p);
    rd_kafka_resp_err_t err = broker_ask_places(client, places, place, timeout_ms);
    for (int i = 0; i < places->cnt && !err; i++)
        ret[places->elems[i].partition] = places->elems[i].offset;
    rd_kafka_topic_partition_list_destroy(places);
    return err;
}

/* Not by query_watermark_offsets(), which waits for a broker that has gone as long as its
 * connection may take, whatever time-out it is given. */
static rd_kafka_resp_err_t ask_place(const struct reader *r, rd_kafka_t *client, int32_t partition,
                                     int64_t place, int64_t *ret)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(1);
    rd_kafka_topic_partition_t *ask = rd_kafka_topic_partition_list_add(list, r->name, partition);
    rd_kafka_resp_err_t err =
        broker_ask_places(client, list, place, clock_poll_ms(ending_cap(r->deadline)));
    *ret = ask->offset;
    rd_kafka_topic_partition_list_destroy(list);
    return err;
}

static enum broker_result watermarks(struct reader *r, int32_t partition, int64_t *ret_low,
                                     int64_t *ret_high, struct broker_error *ret_error)
{
    rd_kafka_resp_err_t err =
        ask_place(r, r->uncommitted, partition, RD_KAFKA_OFFSET_BEGINNING, ret_low);
    if (!err)
        err = ask_place(r, r->uncommitted, partition, RD_KAFKA_OFFSET_END, ret_high);
    return err ? failed(r, err, "high watermark", ret_error) : BROKER_OK;
}

static enum broker_result hidden(const struct reader *r, int32_t partition, int64_t stable,
                                 struct broker_error *ret_error)
{
    (void)broker_fail(ret_error, BROKER_RETRY,
                      "%s partition %d: an open transaction hides the records after offset %lld",
                      r->name, (int)partition, (long long)stable);
    if (ret_error) {
        ret_error->hidden = true;
        ret_error->hidden_partition = partition;
        ret_error->hidden_from = stable;
    }
    return BROKER_RETRY;
}

static enum broker_result await_stable(struct reader *r, int32_t partition, int64_t high,
                                       struct broker_error *ret_error)
{
    for (;;) {
        int64_t stable;
        rd_kafka_resp_err_t err =
            ask_place(r, r->committed, partition, RD_KAFKA_OFFSET_END, &stable);
        if (err)
            return failed(r, err, "last stable offset", ret_error);
        if (stable >= high)
            return BROKER_OK;
        if (clock_mono_us() >= r->stable_deadline)
            return hidden(r, partition, stable, ret_error);
        if (clock_mono_us() >= ending_cap(r->deadline))
            return failed(r, RD_KAFKA_RESP_ERR__TIMED_OUT, "last stable offset", ret_error);
        (void)rd_kafka_poll(r->committed, LOOK_AGAIN_MS);
    }
}

/* Low and high watermark, once the last stable offset has reached the high one. */
static enum broker_result stable_range(struct reader *r, int32_t partition, int64_t *ret_low,
                                       int64_t *ret_high, struct broker_error *ret_error)
{
    enum broker_result result = watermarks(r, partition, ret_low, ret_high, ret_error);
    return result == BROKER_OK ? await_stable(r, partition, *ret_high, ret_error) : result;
}

/* Whether nothing before `high` can follow this record or end-of-partition event. The latter tells
 * only where the answering replica ends. */
static bool reaches(const rd_kafka_message_t *m, int64_t high)
{
    return m->offset >= (m->err == RD_KAFKA_RESP_ERR__PARTITION_EOF ? high : high - 1);
}

/* ---- The last record of a partition ---- */

/* The last record in [from, high), or NULL. The aborted records by which a forgotten transaction
 * was ended (broker_txn_end_forgotten) are tombstones, and are there for an uncommitted read. */
static enum broker_result last_between(struct reader *r, int32_t partition, int64_t from,
                                       int64_t high, bool tombstones,
                                       struct broker_owned_record **ret,
                                       struct broker_error *ret_error)
{
    struct broker_owned_record *last = NULL;
    enum broker_result result = BROKER_OK;

    if (rd_kafka_consume_start(r->topic, partition, from) == -1)
        return failed(r, rd_kafka_last_error(), "read", ret_error);
    for (bool end = false; !end && result == BROKER_OK;) {
        rd_kafka_message_t *m = rd_kafka_consume(r->topic, partition, clock_poll_ms(r->deadline));
        if (!m) {
            result = failed(r, RD_KAFKA_RESP_ERR__TIMED_OUT, "read", ret_error);
        } else if (m->err == RD_KAFKA_RESP_ERR__PARTITION_EOF) {
            end = reaches(m, high);
        } else if (m->err) {
            result = failed(r, m->err, "read", ret_error);
        } else {
            end = reaches(m, high);
            if (m->offset < high && (m->payload || tombstones)) {
                broker_record_free(last ? &last->record : NULL);
                last = broker_record_of(m);
            }
        }
        if (m)
            rd_kafka_message_destroy(m);
    }
    (void)rd_kafka_consume_stop(r->topic, partition);
    if (result == BROKER_OK)
        *ret = last;
    else
        broker_record_free(last ? &last->record : NULL);
    return result;
}

/* Aborted batches, markers and compacted offsets hold no record: step further back each time. */
static enum broker_result last_before(struct reader *r, int32_t partition, int64_t low,
                                      int64_t high, struct broker_record **ret,
                                      struct broker_error *ret_error)
{
    struct broker_owned_record *found = NULL;
    enum broker_result result = BROKER_OK;
    int64_t from = high;

    for (int64_t step = FIRST_STEP_BACK; result == BROKER_OK && !found && from > low; step *= 8) {
        from = high - step > low ? high - step : low;
        result = last_between(r, partition, from, high, false, &found, ret_error);
    }
    if (result == BROKER_OK)
        *ret = found ? &found->record : NULL;
    return result;
}

enum broker_result broker_last_of_partition(struct broker *broker, const char *topic,
                                            int32_t partition, int timeout_ms,
                                            struct broker_record **ret,
                                            struct broker_error *ret_error)
{
    struct reader r CLEANUP(reader_close) = {0};
    int64_t low, high;
    enum broker_result result =
        reader_open(&r, broker, topic, timeout_ms, OWN_STABLE_MS, ret_error);

    if (result == BROKER_OK)
        result = stable_range(&r, partition, &low, &high, ret_error);
    return result == BROKER_OK ? last_before(&r, partition, low, high, ret, ret_error) : result;
}

enum broker_result broker_last_written(struct broker *broker, const char *topic, int32_t partition,
                                       int timeout_ms, struct broker_record **ret,
                                       struct broker_error *ret_error)
{
    struct reader r CLEANUP(reader_close) = {0};
    int64_t low, high;
    enum broker_result result =
        reader_open(&r, broker, topic, timeout_ms, OWN_STABLE_MS, ret_error);

    if (result != BROKER_OK)
        return result;
    read_uncommitted(&r);
    result = watermarks(&r, partition, &low, &high, ret_error);
    return result == BROKER_OK ? last_before(&r, partition, low, high, ret, ret_error) : result;
}

enum broker_result broker_record_at(struct broker *broker, const char *topic, int32_t partition,
                                    int64_t offset, int timeout_ms, struct broker_record **ret,
                                    struct broker_error *ret_error)
{
    struct reader r CLEANUP(reader_close) = {0};
    struct broker_owned_record *found = NULL;
    int32_t count = 0;
    int64_t low = 0, high = 0;
    enum broker_result result = reader_open(&r, broker, topic, timeout_ms, 0, ret_error);

    if (result != BROKER_OK)
        return result;
    read_uncommitted(&r);
    rd_kafka_resp_err_t err =
        broker_count_partitions(r.uncommitted, topic, clock_poll_ms(r.deadline), &count);
    if (err)
        return failed(&r, err, "metadata", ret_error);
    if (partition < count)
        result = watermarks(&r, partition, &low, &high, ret_error);
    if (result == BROKER_OK && offset >= low && offset < high)
        result = last_between(&r, partition, offset, offset + 1, true, &found, ret_error);
    if (result == BROKER_OK)
        *ret = found ? &found->record : NULL;
    return result;
}

enum broker_result broker_has_one_marker(struct broker *broker, const char *topic,
                                         int32_t partition, int64_t offset, int timeout_ms,
                                         bool *ret, struct broker_error *ret_error)
{
    struct reader r CLEANUP(reader_close) = {0};
    struct broker_owned_record *next = NULL;
    int64_t low = 0, high = 0, behind = offset + 2;
    enum broker_result result = reader_open(&r, broker, topic, timeout_ms, 0, ret_error);

    if (result != BROKER_OK)
        return result;
    read_uncommitted(&r);
    result = watermarks(&r, partition, &low, &high, ret_error);
    if (result == BROKER_OK && behind < high)
        result = last_between(&r, partition, behind, behind + 1, false, &next, ret_error);
    *ret = result == BROKER_OK && (behind == high || next != NULL);
    broker_record_free(next ? &next->record : NULL);
    return result;
}

/* ---- The end of a batch that cannot be decompressed ---- */

/* A read from any offset of the batch fails with the offset of its first record. */
static enum broker_result is_in_batch(struct reader *r, int32_t partition, int64_t first,
                                      int64_t offset, bool *ret, struct broker_error *ret_error)
{
    if (rd_kafka_consume_start(r->topic, partition, offset) == -1)
        return failed(r, rd_kafka_last_error(), "read", ret_error);
    rd_kafka_message_t *m = rd_kafka_consume(r->topic, partition, clock_poll_ms(r->deadline));
    rd_kafka_resp_err_t err = m ? m->err : RD_KAFKA_RESP_ERR__TIMED_OUT;
    *ret = err == RD_KAFKA_RESP_ERR__BAD_COMPRESSION && m->offset == first;
    if (m)
        rd_kafka_message_destroy(m);
    (void)rd_kafka_consume_stop(r->topic, partition);
    bool answered = !err || err == RD_KAFKA_RESP_ERR__PARTITION_EOF ||
                    err == RD_KAFKA_RESP_ERR__BAD_COMPRESSION;
    return answered ? BROKER_OK : failed(r, err, "read", ret_error);
}

enum broker_result broker_unreadable_end(struct broker *broker, const char *topic,
                                         int32_t partition, int64_t first, int timeout_ms,
                                         int64_t *ret, struct broker_error *ret_error)
{
    struct reader r CLEANUP(reader_close) = {0};
    int64_t low = 0, inside = first, outside = 0;
    enum broker_result result = reader_open(&r, broker, topic, timeout_ms, 0, ret_error);

    if (result != BROKER_OK)
        return result;
    read_uncommitted(&r);
    result = watermarks(&r, partition, &low, &outside, ret_error);
    /* Most batches are short: the steps grow until one leaves it, and then bisect. */
    for (int64_t step = 1; result == BROKER_OK && outside - inside > 1;) {
        int64_t half = (outside - inside) / 2, offset = inside + (step < half ? step : half);
        bool in_batch = false;
        result = is_in_batch(&r, partition, first, offset, &in_batch, ret_error);
        *(in_batch ? &inside : &outside) = offset;
        step = step < half ? step * 8 : step;
    }
    if (result == BROKER_OK)
        *ret = inside + 1;
    return result;
}

/* ---- Everything since a time ---- */

struct scan {
    struct reader r;
    int32_t count; /* partitions of the topic */
    int64_t *high; /* by partition; 0: nothing to read */
    int32_t begun; /* of them, the first so many: what scan_close must stop */
    int32_t open;
    rd_kafka_queue_t *queue;
    int64_t last; /* if not 0, read only so many offsets of each partition */
    bool skipped; /* `last` has left some out */
};

static void scan_close(struct scan *s)
{
    for (int32_t p = 0; p < s->begun; p++)
        if (s->high[p])
            (void)rd_kafka_consume_stop(s->r.topic, p);
    if (s->queue)
        rd_kafka_queue_destroy(s->queue);
    free(s->high);
    reader_close(&s->r);
}

static enum broker_result count_partitions(struct scan *s, struct broker_error *ret_error)
{
    rd_kafka_resp_err_t err =
        broker_count_partitions(s->r.committed, s->r.name, clock_poll_ms(s->r.deadline), &s->count);

    s->high = memory_new((size_t)s->count + 1, sizeof *s->high);
    return err ? failed(&s->r, err, "metadata", ret_error) : BROKER_OK;
}

/* The offsets of all partitions at a time, or at RD_KAFKA_OFFSET_BEGINNING or _END. */
static enum broker_result offsets_at(struct scan *s, rd_kafka_t *client, int64_t place,
                                     int64_t *ret, struct broker_error *ret_error)
{
    rd_kafka_resp_err_t err = broker_ask_topic(client, s->r.name, s->count, place,
                                               clock_poll_ms(ending_cap(s->r.deadline)), ret);
    return err ? failed(&s->r, err, "offsets", ret_error) : BROKER_OK;
}

/* The watermarks of all partitions before any of them is waited for. */
static enum broker_result find_ends(struct scan *s, struct broker_ends *ends,
                                    struct broker_error *ret_error)
{
    if (ends->partitions == s->count)
        return BROKER_OK; /* found by an earlier try */
    broker_ends_clear(ends);
    ends->high = memory_new((size_t)s->count + 1, sizeof *ends->high);
    ends->next = memory_new((size_t)s->count + 1, sizeof *ends->next);
    enum broker_result result =
        offsets_at(s, s->r.uncommitted, RD_KAFKA_OFFSET_END, ends->high, ret_error);
    if (result == BROKER_OK)
        ends->partitions = s->count;
    else
        broker_ends_clear(ends);
    return result;
}

static enum broker_result await_all_stable(struct scan *s, const int64_t *high,
                                           struct broker_error *ret_error)
{
    int64_t *stable CLEANUP(memory_drop) = memory_new((size_t)s->count + 1, sizeof *stable);

    for (;;) {
        enum broker_result result =
            offsets_at(s, s->r.committed, RD_KAFKA_OFFSET_END, stable, ret_error);
        int32_t p = 0;
        while (result == BROKER_OK && p < s->count && stable[p] >= high[p])
            p++;
        if (result != BROKER_OK || p == s->count)
            return result;
        if (clock_mono_us() >= ending_cap(s->r.stable_deadline))
            return hidden(&s->r, p, stable[p], ret_error);
        (void)rd_kafka_poll(s->r.committed, LOOK_AGAIN_MS);
    }
}

/* Sets s->high to the ends of the first try. A topic that was cut off since ends where it ends now.
 */
static enum broker_result find_highs(struct scan *s, struct broker_ends *ends,
                                     struct broker_error *ret_error)
{
    enum broker_result result = find_ends(s, ends, ret_error);

    if (result == BROKER_OK)
        result = offsets_at(s, s->r.uncommitted, RD_KAFKA_OFFSET_END, s->high, ret_error);
    for (int32_t p = 0; p < s->count && result == BROKER_OK; p++)
        s->high[p] = ends->high[p] < s->high[p] ? ends->high[p] : s->high[p];
    return result;
}

static enum broker_result find_starts(struct scan *s, const struct broker_range *range,
                                      struct broker_ends *ends, int64_t *starts,
                                      struct broker_error *ret_error)
{
    int64_t *low CLEANUP(memory_drop) = memory_new((size_t)s->count + 1, sizeof *low);
    enum broker_result result =
        offsets_at(s, s->r.uncommitted, RD_KAFKA_OFFSET_BEGINNING, low, ret_error);

    if (result == BROKER_OK && !range->by_offsets && range->since_ms > 0)
        result = offsets_at(s, s->r.uncommitted, range->since_ms, starts, ret_error);
    for (int32_t p = 0; p < s->count && result == BROKER_OK; p++) {
        int64_t stored = p < range->partitions ? range->offsets[p] : 0, high = s->high[p];
        int64_t from = starts[p] < 0 ? high : starts[p]; /* negative: nothing as young as that */
        if (range->by_offsets) /* beyond the end if the log was cut off */
            from = stored <= high ? stored : 0;
        ends->removed |= from <= low[p] && stored < low[p];
        from = from > low[p] ? from : low[p];
        from = from > ends->next[p] ? from : ends->next[p];
        if (s->last > 0 && from < high - s->last) {
            from = high - s->last;
            s->skipped = true;
        }
        starts[p] = from;
        s->high[p] = from < high ? high : 0;
    }
    return result;
}

static enum broker_result scan_start(struct scan *s, const struct broker_range *range,
                                     struct broker_ends *ends, struct broker_error *ret_error)
{
    enum broker_result result = count_partitions(s, ret_error);
    int64_t *starts CLEANUP(memory_drop) = memory_new((size_t)s->count + 1, sizeof *starts);

    if (result == BROKER_OK)
        result = find_highs(s, ends, ret_error);
    if (result == BROKER_OK && !range->uncommitted)
        result = await_all_stable(s, s->high, ret_error);
    if (result == BROKER_OK)
        result = find_starts(s, range, ends, starts, ret_error);
    if (range->uncommitted)
        read_uncommitted(&s->r);
    s->queue = rd_kafka_queue_new(range->uncommitted ? s->r.uncommitted : s->r.committed);
    /* Only now: an offset query would wait behind the long poll of a partition being read. */
    for (int32_t p = 0; p < s->count && result == BROKER_OK; p++) {
        if (s->high[p] == 0)
            continue;
        if (rd_kafka_consume_start_queue(s->r.topic, p, starts[p], s->queue) == -1)
            return failed(&s->r, rd_kafka_last_error(), "read", ret_error);
        s->begun = p + 1;
        s->open++;
    }
    return result;
}

/* False: the function has seen enough. */
static bool scan_message(struct scan *s, const rd_kafka_message_t *m, bool *closed, int64_t *next,
                         broker_scan_fn *each, void *opaque)
{
    int64_t high = s->high[m->partition];
    bool more = true;

    if (!m->err && m->offset < high) {
        struct broker_owned_record *owned = broker_record_of(m);
        more = each(opaque, &owned->record);
        broker_record_free(&owned->record);
        next[m->partition] = m->offset + 1;
    }
    /* At its end the partition has no more: the last stable offset was beyond `high` already. */
    if (!closed[m->partition] && reaches(m, high)) {
        closed[m->partition] = true;
        next[m->partition] = high;
        s->open--;
    }
    return more;
}

static enum broker_result scan_records(struct scan *s, const struct broker_range *range,
                                       struct broker_ends *ends, broker_scan_fn *each, void *opaque,
                                       struct broker_error *ret_error)
{
    enum broker_result result = scan_start(s, range, ends, ret_error);
    bool *closed CLEANUP(memory_drop) = memory_new((size_t)s->count + 1, sizeof *closed);
    bool more = true;
    while (result == BROKER_OK && more && s->open > 0) {
        int64_t deadline = ending_cap(s->r.deadline); /* a long scan hears of the end meanwhile */
        rd_kafka_message_t *m = rd_kafka_consume_queue(s->queue, LOOK_AGAIN_MS);
        if (!m && clock_mono_us() < deadline)
            continue;
        if (!m) {
            result = failed(&s->r, RD_KAFKA_RESP_ERR__TIMED_OUT, "read", ret_error);
            break;
        }
        if (m->err && m->err != RD_KAFKA_RESP_ERR__PARTITION_EOF)
            result = failed(&s->r, m->err, "read", ret_error);
        else
            more = scan_message(s, m, closed, ends->next, each, opaque);
        rd_kafka_message_destroy(m);
    }
    return result;
}

static enum broker_result read_range(struct broker *broker, const char *topic,
                                     const struct broker_range *range, int timeout_ms,
                                     int stable_ms, struct broker_ends *ends,
                                     broker_scan_fn *each, void *opaque,
                                     struct broker_error *ret_error)
{
    struct scan s CLEANUP(scan_close) = {0};
    enum broker_result result = reader_open(&s.r, broker, topic, timeout_ms, stable_ms, ret_error);

    return result == BROKER_OK ? scan_records(&s, range, ends, each, opaque, ret_error) : result;
}

enum broker_result broker_read_last(struct broker *broker, const char *topic, int64_t offsets,
                                    int timeout_ms, broker_scan_fn *each, void *opaque,
                                    bool *ret_more, struct broker_error *ret_error)
{
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    struct scan s CLEANUP(scan_close) = {.last = offsets};
    enum broker_result result =
        reader_open(&s.r, broker, topic, timeout_ms, TRY_STABLE_MS, ret_error);

    if (result == BROKER_OK)
        result = scan_records(&s, &(struct broker_range){0}, &ends, each, opaque, ret_error);
    *ret_more = s.skipped;
    return result;
}

void broker_ends_clear(struct broker_ends *ends)
{
    free(ends->high);
    free(ends->next);
    *ends = (struct broker_ends){0};
}

enum broker_result broker_read_since(struct broker *broker, const char *topic, int64_t since_ms,
                                     int timeout_ms, broker_scan_fn *each, void *opaque,
                                     struct broker_error *ret_error)
{
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    const struct broker_range range = {.since_ms = since_ms};
    return read_range(broker, topic, &range, timeout_ms, SHARED_STABLE_MS, &ends, each, opaque,
                      ret_error);
}

enum broker_result broker_try_read(struct broker *broker, const char *topic,
                                   const struct broker_range *range, int timeout_ms,
                                   struct broker_ends *ends, broker_scan_fn *each, void *opaque,
                                   struct broker_error *ret_error)
{
    return read_range(broker, topic, range, timeout_ms, TRY_STABLE_MS, ends, each, opaque,
                      ret_error);
}

/* ---- Is there anything that nobody can read? ---- */

enum broker_result broker_all_readable(struct broker *broker, const char *topic, int timeout_ms,
                                       struct broker_ends *ends, struct broker_error *ret_error)
{
    struct scan s CLEANUP(scan_close) = {0};
    enum broker_result result =
        reader_open(&s.r, broker, topic, timeout_ms + ANSWER_MS, timeout_ms, ret_error);

    if (result == BROKER_OK)
        result = count_partitions(&s, ret_error);
    if (result == BROKER_OK)
        result = find_ends(&s, ends, ret_error);
    return result == BROKER_OK ? await_all_stable(&s, ends->high, ret_error) : result;
}

/* ---- Lag ---- */

enum broker_result broker_group_position(struct broker *broker, const char *group,
                                         const char *topic, int timeout_ms,
                                         struct broker_group_position *ret,
                                         struct broker_error *ret_error)
{
    const struct broker_setting fixed[] = {
        {"group.id", group}, {"isolation.level", "read_uncommitted"}, {NULL, NULL}};
    struct scan s CLEANUP(scan_close) = {0};
    enum broker_result result =
        reader_open(&s.r, broker, topic, timeout_ms, SHARED_STABLE_MS, ret_error);
    struct broker_client client = {0};
    rd_kafka_t *member = NULL;
    struct broker_group_position sum = {0};

    if (result == BROKER_OK)
        result = count_partitions(&s, ret_error);
    if (result == BROKER_OK)
        result =
            broker_client_new(broker, RD_KAFKA_CONSUMER, fixed, NULL, &client, &member, ret_error);
    if (result != BROKER_OK)
        return result;
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(s.count);
    for (int32_t p = 0; p < s.count; p++)
        rd_kafka_topic_partition_list_add(list, topic, p);
    rd_kafka_resp_err_t err = rd_kafka_committed(member, list, clock_poll_ms(s.r.deadline));
    for (int32_t p = 0; p < s.count && !err; p++) {
        int64_t low, high;
        err = ask_place(&s.r, s.r.uncommitted, p, RD_KAFKA_OFFSET_BEGINNING, &low);
        if (!err)
            err = ask_place(&s.r, s.r.uncommitted, p, RD_KAFKA_OFFSET_END, &high);
        if (err)
            break;
        int64_t committed = list->elems[p].offset;
        sum.lag += high - (committed < low ? low : committed);
        if (committed < 0)
            sum.maybe_lost += low;
        else if (committed < low)
            sum.lost += low - committed;
    }
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_destroy(member);
    if (err)
        return failed(&s.r, err, "lag", ret_error);
    *ret = sum;
    return BROKER_OK;
}

enum broker_result broker_group_lag(struct broker *broker, const char *group, const char *topic,
                                    int timeout_ms, int64_t *ret_lag,
                                    struct broker_error *ret_error)
{
    struct broker_group_position position = {0};
    enum broker_result result =
        broker_group_position(broker, group, topic, timeout_ms, &position, ret_error);
    if (result == BROKER_OK)
        *ret_lag = position.lag;
    return result;
}
