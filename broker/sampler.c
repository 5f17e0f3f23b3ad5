/* End offsets and partition counts of a consumer's topics; see sampler.h. */
#include "broker/sampler_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "broker/offsets_int.h"

/* The monitor wakes once a second, so a sample is taken at every second turn. */
enum { SAMPLE_MS = 1500, COUNT_MS = 10000, QUERY_MS = 1000 };

struct broker_sampler {
    char **names;
    size_t topic_count;
    int64_t *counted_us; /* by topic. Thread: the monitor's */

    /* Written by the monitor's thread under the lock. */
    struct lock lock;
    int64_t at_us;
    struct broker_topic_ends *topics;
    struct broker_offsets *offsets; /* a reference, so that it can outlive its consumer */
};

static void free_topics(struct broker_topic_ends *topics, size_t n)
{
    for (size_t i = 0; i < n; i++)
        free(topics[i].ends);
    free(topics);
}

struct broker_sampler *broker_sampler_new(const char *const *topics, size_t n)
{
    struct broker_sampler *sampler = memory_new(1, sizeof(*sampler));
    sampler->topic_count = n;
    sampler->names = (char **)memory_new(n + 1, sizeof(*sampler->names));
    sampler->counted_us = memory_new(n + 1, sizeof(*sampler->counted_us));
    sampler->topics = memory_new(n + 1, sizeof(*sampler->topics));
    for (size_t i = 0; i < n; i++) {
        sampler->names[i] = memory_copy_text(topics[i]);
        sampler->topics[i].count = -1;
    }
    lock_init(&sampler->lock);
    return sampler;
}

void broker_sampler_free(struct broker_sampler *sampler)
{
    for (size_t i = 0; i < sampler->topic_count; i++)
        free(sampler->names[i]);
    free((void *)sampler->names);
    free(sampler->counted_us);
    free_topics(sampler->topics, sampler->topic_count);
    if (sampler->offsets)
        broker_offsets_unref(sampler->offsets);
    lock_destroy(&sampler->lock);
    free(sampler);
}

bool broker_sampler_due(const struct broker_sampler *sampler)
{
    return sampler->at_us == 0 || clock_mono_us() >= sampler->at_us + (SAMPLE_MS * CLOCK_MS);
}

static int32_t count_partitions(rd_kafka_t *rk, const char *name, int64_t deadline_us)
{
    const struct rd_kafka_metadata *metadata = NULL;
    int wait_ms = broker_wait_ms(clock_poll_ms(deadline_us));
    rd_kafka_topic_t *topic = wait_ms > 0 ? rd_kafka_topic_new(rk, name, NULL) : NULL;
    int32_t count = -1;

    if (!topic)
        return count;
    if (!rd_kafka_metadata(rk, 0, topic, &metadata, wait_ms)) {
        if (metadata->topic_cnt == 1 && !metadata->topics->err)
            count = metadata->topics->partition_cnt;
        else if (metadata->topic_cnt == 1 &&
                 metadata->topics->err == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART)
            count = 0;
        rd_kafka_metadata_destroy(metadata);
    }
    rd_kafka_topic_destroy(topic);
    return count;
}

/* The consumer's own query stops at an open transaction, which hides the records behind it. The
 * high watermark of the last fetch includes them. */
static int64_t end_of(rd_kafka_t *rk, const rd_kafka_topic_partition_t *answer)
{
    int64_t low = OFFSET_NONE;
    int64_t high = OFFSET_NONE;

    if (answer->err || answer->offset < 0)
        return OFFSET_NONE;
    (void)rd_kafka_get_watermark_offsets(rk, answer->topic, answer->partition, &low, &high);
    return high > answer->offset ? high : answer->offset;
}

static bool is_watched(const struct broker_sampler *sampler, const char *name)
{
    for (size_t i = 0; i < sampler->topic_count; i++)
        if (strcmp(sampler->names[i], name) == 0)
            return true;
    return false;
}

void broker_sampler_take(struct broker_sampler *sampler, rd_kafka_t *rk,
                         struct broker_offsets *offsets,
                         const rd_kafka_topic_partition_list_t *assigned)
{
    int64_t at_us = clock_mono_us();
    struct broker_topic_ends *topics = memory_new(sampler->topic_count + 1, sizeof(*topics));
    rd_kafka_topic_partition_list_t *asked = rd_kafka_topic_partition_list_new(assigned->cnt);

    for (int p = 0; p < assigned->cnt; p++)
        if (is_watched(sampler, assigned->elems[p].topic))
            rd_kafka_topic_partition_list_add(asked, assigned->elems[p].topic,
                                              assigned->elems[p].partition);
    /* After an error, the partitions without an answer keep a negative offset. */
    if (asked->cnt > 0)
        (void)broker_ask_places(rk, asked, RD_KAFKA_OFFSET_END, broker_wait_ms(QUERY_MS));
    int64_t deadline_us = clock_deadline_us(QUERY_MS * CLOCK_MS);
    for (size_t i = 0; i < sampler->topic_count; i++) {
        struct broker_topic_ends *topic = &topics[i];
        topic->count = sampler->topics[i].count;
        if (topic->count <= 0 || at_us >= sampler->counted_us[i] + (COUNT_MS * CLOCK_MS)) {
            topic->count = count_partitions(rk, sampler->names[i], deadline_us);
            sampler->counted_us[i] = at_us;
        }
        topic->ends = memory_new((size_t)assigned->cnt + 1, sizeof(*topic->ends));
        for (int p = 0; p < assigned->cnt; p++) {
            const rd_kafka_topic_partition_t *part = &assigned->elems[p];
            if (strcmp(part->topic, sampler->names[i]) != 0)
                continue;
            int64_t end =
                end_of(rk, rd_kafka_topic_partition_list_find(asked, part->topic, part->partition));
            topic->ends[topic->end_count++] =
                (struct broker_end){part->partition, end, part->offset, false, part->offset};
        }
    }
    rd_kafka_topic_partition_list_destroy(asked);

    LOCK_SCOPE(&sampler->lock);
    free_topics(sampler->topics, sampler->topic_count);
    broker_offsets_ref(offsets);
    if (sampler->offsets)
        broker_offsets_unref(sampler->offsets);
    sampler->offsets = offsets;
    sampler->topics = topics;
    sampler->at_us = at_us;
}

struct broker_topic_ends *broker_sampler_read(struct broker_sampler *sampler, struct arena *arena,
                                              int64_t *ret_at_us)
{
    struct broker_topic_ends *topics =
        arena_array(arena, sampler->topic_count + 1, sizeof(*topics));

    LOCK_SCOPE(&sampler->lock);
    for (size_t i = 0; i < sampler->topic_count; i++) {
        topics[i] = sampler->topics[i];
        topics[i].ends = arena_array(arena, topics[i].end_count + 1, sizeof(*topics[i].ends));
        for (size_t p = 0; p < topics[i].end_count; p++) {
            struct broker_end end = sampler->topics[i].ends[p];
            int64_t done =
                broker_offsets_position(sampler->offsets, sampler->names[i], end.partition);
            end.own = done != OFFSET_NONE;
            if (end.own)
                end.position = done;
            topics[i].ends[p] = end;
        }
    }
    *ret_at_us = sampler->at_us;
    return topics;
}
