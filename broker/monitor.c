/* Lag, stalls, lost records and recreated topics; see monitor_int.h. */
#include "broker/monitor_int.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/outage.h"
#include "broker/losses.h"
#include "broker/offsets_int.h"
#include "broker/sampler_int.h"
#include "broker/throttle_int.h"

enum { LAG_INTERVAL_MS = 5000, LAG_TIMEOUT_MS = 1000, STALL_CHECKS = 6, STALL_DOUBLINGS_MAX = 6 };

/* Offsets are negative while unknown. */
struct partition {
    bool assigned, recreated;
    bool expects_offset; /* an offset was committed before the running verification began */
    bool verified;       /* `committed` was fetched during this assignment */
    bool resumed;        /* since the last check for stalls */
    int silent_checks;   /* since the last record; those at which one should have arrived */
    int64_t committed;
    int64_t next;      /* follows the last record received in this assignment */
    int64_t log_start; /* at this assignment's first fetch, until compared with `committed` */
};

struct topic {
    char *name;
    struct partition *partitions; /* indexed by partition number */
    int32_t count;
};

struct broker_monitor {
    struct broker_client *client;
    rd_kafka_t *rk;
    void (*commit)(struct broker_client *client);
    int64_t interval_us;
    char *group;
    struct broker_sampler *sampler; /* may be NULL */
    struct broker_offsets *offsets;
    bool topic_denied, logged_overlap;
    atomic_bool drained; /* since the last check for stalls */
    pthread_t thread;
    struct lock lock; /* guards the fields below; never held during a request */
    struct condition changed;
    bool stopping;
    int64_t next_commit_us; /* 0: at once */
    struct topic *topics;
    size_t topic_count;
};

/* Adds the topic if it is new. Needs: lock. */
static struct topic *topic_of(struct broker_monitor *m, const char *name)
{
    for (size_t i = 0; i < m->topic_count; i++)
        if (strcmp(m->topics[i].name, name) == 0)
            return &m->topics[i];
    metric_add(METRIC_KAFKA_RECORDS_LOST, LABELS(name), 0);
    m->topics = memory_resize(m->topics, m->topic_count + 1, sizeof *m->topics);
    m->topics[m->topic_count] = (struct topic){.name = memory_copy_text(name)};
    return &m->topics[m->topic_count++];
}

/* The result is valid until the next call. Needs: lock. */
static struct partition *partition_of(struct broker_monitor *m, const char *name, int32_t number)
{
    struct topic *t = topic_of(m, name);
    CHECK(number >= 0);
    if (number >= t->count)
        t->partitions = memory_resize(t->partitions, (size_t)number + 1, sizeof *t->partitions);
    while (t->count <= number)
        t->partitions[t->count++] = (struct partition){
            .committed = OFFSET_NONE, .next = OFFSET_NONE, .log_start = OFFSET_NONE};
    return &t->partitions[number];
}

static void list_drop(rd_kafka_topic_partition_list_t **list)
{
    if (*list)
        rd_kafka_topic_partition_list_destroy(*list);
}

static rd_kafka_topic_partition_list_t *assignment(struct broker_monitor *m)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(8);
    LOCK_SCOPE(&m->lock);
    for (size_t i = 0; i < m->topic_count; i++)
        for (int32_t p = 0; p < m->topics[i].count; p++)
            if (m->topics[i].partitions[p].assigned)
                rd_kafka_topic_partition_list_add(list, m->topics[i].name, p);
    return list;
}

void broker_monitor_assigned(struct broker_monitor *m, const rd_kafka_topic_partition_list_t *list,
                             bool assigned)
{
    LOCK_SCOPE(&m->lock);
    for (int i = 0; i < list->cnt; i++) {
        struct partition *p = partition_of(m, list->elems[i].topic, list->elems[i].partition);
        p->assigned = assigned;
        p->verified = false;
        p->silent_checks = 0;
        p->next = p->log_start = OFFSET_NONE;
    }
}

void broker_monitor_committed(struct broker_monitor *m, const rd_kafka_topic_partition_list_t *list)
{
    LOCK_SCOPE(&m->lock);
    for (int i = 0; i < list->cnt; i++)
        if (!list->elems[i].err)
            partition_of(m, list->elems[i].topic, list->elems[i].partition)->committed =
                list->elems[i].offset;
}

/* ---- Lost records ---- */

static void report_gap(const struct broker_monitor *m, const char *topic, int32_t partition,
                       int64_t expected, int64_t log_start)
{
    if (log_start <= expected)
        return;
    log_event(LOG_ERROR, "kafka.records_lost", LOG_TEXT("topic", topic),
              LOG_INT("partition", partition), LOG_INT("offset", expected),
              LOG_INT("count", log_start - expected),
              LOG_TEXT("detail", "Kafka removed records before they were read; send them again and "
                                 "raise the topic's retention"));
    metric_add(METRIC_KAFKA_RECORDS_LOST, LABELS(topic), (uint64_t)(log_start - expected));
    broker_note_loss(m->client->broker, topic, partition, expected, log_start - expected);
}

void broker_monitor_received(struct broker_monitor *m, const rd_kafka_message_t *message)
{
    const char *topic = rd_kafka_topic_name(message->rkt);
    LOCK_SCOPE(&m->lock);
    struct partition *p = partition_of(m, topic, message->partition);

    if (message->offset > p->next) {
        /* Transactions and compaction also leave gaps, but not below the start of the log. */
        int64_t low = OFFSET_NONE, high;
        (void)rd_kafka_get_watermark_offsets(m->rk, topic, message->partition, &low, &high);
        if (low > message->offset)
            low = message->offset;
        if (p->next >= 0) {
            report_gap(m, topic, message->partition, p->next, low);
        } else {
            p->log_start = low;
            m->next_commit_us = 0;
            condition_signal(&m->changed);
        }
    }
    p->silent_checks = 0;
    p->next = message->offset + (message->err == RD_KAFKA_RESP_ERR__PARTITION_EOF ? 0 : 1);
}

/* ---- Verifying commits ---- */

/* Needs: lock. */
static void check_owner(struct broker_monitor *m, const rd_kafka_topic_partition_t *stored)
{
    if (m->logged_overlap || !broker_has_other_owner(m->client->broker, stored))
        return;
    m->logged_overlap = true;
    log_event(LOG_ERROR, "pod.overlap", LOG_TEXT("topic", stored->topic),
              LOG_TEXT("group", m->group), LOG_SPAN("installation", broker_owner_of(stored)),
              LOG_TEXT("detail", "another installation last read this topic in this group"),
              LOG_TEXT("fix", "unless this one has just taken over, give one of them its own "
                              "topics.prefix, ingest.group and dispatch.group"));
}

/* Returns the offset to commit, negative for none. Needs: lock. */
static int64_t verify_partition(struct broker_monitor *m, const rd_kafka_topic_partition_t *stored,
                                int64_t wanted)
{
    struct partition *p = partition_of(m, stored->topic, stored->partition);

    if (stored->err || p->recreated)
        return OFFSET_NONE;
    p->verified = true;
    if (stored->offset >= 0) {
        check_owner(m, stored);
        report_gap(m, stored->topic, stored->partition, stored->offset, p->log_start);
        p->log_start = OFFSET_NONE;
        p->committed = stored->offset;
        return wanted;
    }
    if (!p->expects_offset) /* Later checks need a committed offset, even if nothing is done yet. */
        return wanted >= 0 ? wanted : p->log_start;
    log_event(LOG_WARN, "kafka.topic_recreated", LOG_TEXT("topic", stored->topic),
              LOG_INT("partition", stored->partition), LOG_INT("offset", p->committed),
              LOG_TEXT("detail", "the committed offset is gone, as when a topic is deleted; "
                                 "reading the partition from its start"));
    p->recreated = true;
    atomic_store(&m->client->failed, true);
    return OFFSET_NONE;
}

rd_kafka_topic_partition_list_t *broker_monitor_verify(struct broker_monitor *m,
                                                       rd_kafka_topic_partition_list_t *wanted,
                                                       int timeout_ms)
{
    rd_kafka_topic_partition_list_t *owned CLEANUP(list_drop) = wanted;
    rd_kafka_topic_partition_list_t *stored CLEANUP(list_drop) = assignment(m);
    rd_kafka_topic_partition_list_t *safe = NULL;

    if (stored->cnt == 0)
        return NULL;
    lock_take(&m->lock);
    for (int i = 0; i < stored->cnt; i++) {
        struct partition *p = partition_of(m, stored->elems[i].topic, stored->elems[i].partition);
        p->expects_offset = p->committed >= 0;
    }
    lock_drop(&m->lock);
    if (rd_kafka_committed(m->rk, stored, broker_wait_ms(timeout_ms))) {
        if (owned)
            broker_add(m->client->broker, COUNT_COMMIT_FAILURES);
        return NULL;
    }
    LOCK_SCOPE(&m->lock);
    for (int i = 0; i < stored->cnt; i++) {
        const rd_kafka_topic_partition_t *s = &stored->elems[i];
        const rd_kafka_topic_partition_t *w =
            owned ? rd_kafka_topic_partition_list_find(owned, s->topic, s->partition) : NULL;
        int64_t offset = verify_partition(m, s, w ? w->offset : OFFSET_NONE);
        if (offset < 0)
            continue;
        if (!safe)
            safe = rd_kafka_topic_partition_list_new(stored->cnt);
        rd_kafka_topic_partition_list_add(safe, s->topic, s->partition)->offset = offset;
        broker_attach_receipt(m->client->broker, &safe->elems[safe->cnt - 1]);
    }
    return safe;
}

/* ---- Stalls ---- */

void broker_monitor_resumed(struct broker_monitor *m, const rd_kafka_topic_partition_list_t *list)
{
    LOCK_SCOPE(&m->lock);
    for (int i = 0; i < list->cnt; i++)
        partition_of(m, list->elems[i].topic, list->elems[i].partition)->resumed = true;
}

void broker_monitor_responded(struct broker_monitor *m, const rd_kafka_message_t *error)
{
    LOCK_SCOPE(&m->lock);
    partition_of(m, rd_kafka_topic_name(error->rkt), error->partition)->silent_checks = 0;
}

void broker_monitor_drained(struct broker_monitor *m)
{
    atomic_store(&m->drained, true);
}

/* Returns how many checks have found records that the partition could have delivered. */
static int count_silence(struct broker_monitor *m, const rd_kafka_topic_partition_t *end)
{
    const struct broker_part *part = broker_offsets_find(m->offsets, end->topic, end->partition);
    if (!part || broker_offsets_is_paused(m->offsets, part))
        return 0;
    LOCK_SCOPE(&m->lock);
    struct partition *p = partition_of(m, end->topic, end->partition);
    p->silent_checks += !p->resumed && p->next < end->offset;
    p->resumed = false;
    return p->silent_checks;
}

/* If a pause or resume races with a rebalance, librdkafka can discard either operation without an
 * error, and never fetch the partition again. The limit doubles with each stall, so that a fetch
 * that is only slow can finish. */
static void check_stalls(struct broker_monitor *m, const rd_kafka_topic_partition_list_t *ends)
{
    if (!atomic_exchange(&m->drained, false) || m->topic_denied)
        return;
    int stalls = atomic_load(&m->client->broker->stalls);
    int limit = STALL_CHECKS << (stalls < STALL_DOUBLINGS_MAX ? stalls : STALL_DOUBLINGS_MAX);
    for (int i = 0; i < ends->cnt; i++) {
        const rd_kafka_topic_partition_t *end = &ends->elems[i];
        if (count_silence(m, end) < limit || atomic_exchange(&m->client->failed, true))
            continue;
        atomic_fetch_add(&m->client->broker->stalls, 1);
        log_event(LOG_WARN, "kafka.partition_stalled", LOG_TEXT("topic", end->topic),
                  LOG_INT("partition", end->partition),
                  LOG_TEXT("detail", "the broker responds, but the partition delivers nothing; "
                                     "reopening the consumer"));
    }
}

/* ---- Lag ---- */

/* A consumer without partitions has no other request that would show the end of an outage. */
static rd_kafka_resp_err_t probe_brokers(struct broker_monitor *m)
{
    if (!atomic_load(&m->client->unreachable))
        return RD_KAFKA_RESP_ERR_NO_ERROR;
    const struct rd_kafka_metadata *metadata = NULL;
    rd_kafka_resp_err_t err =
        rd_kafka_metadata(m->rk, 0, NULL, &metadata, broker_wait_ms(LAG_TIMEOUT_MS));
    if (!err)
        rd_kafka_metadata_destroy(metadata);
    return err;
}

/* A throttled connection answers no query, so the ends are those of the last fetch. */
static void use_cached_ends(struct broker_monitor *m, rd_kafka_topic_partition_list_t *ends)
{
    for (int i = 0; i < ends->cnt; i++) {
        rd_kafka_topic_partition_t *end = &ends->elems[i];
        int64_t low;
        if (rd_kafka_get_watermark_offsets(m->rk, end->topic, end->partition, &low, &end->offset))
            end->offset = OFFSET_NONE;
    }
}

/* Queries the brokers: the client's cached watermarks stand still while a partition is paused. */
static void measure_lag(struct broker_monitor *m)
{
    rd_kafka_topic_partition_list_t *ends CLEANUP(list_drop) = assignment(m);

    rd_kafka_resp_err_t err = ends->cnt > 0 ? broker_ask_places(m->rk, ends, RD_KAFKA_OFFSET_END,
                                                                broker_wait_ms(LAG_TIMEOUT_MS))
                                            : probe_brokers(m);
    bool throttled = broker_throttle_explains(err);
    if (throttled) {
        use_cached_ends(m, ends);
        err = RD_KAFKA_RESP_ERR_NO_ERROR;
    }
    if (err)
        outage_note(OUTAGE_KAFKA, rd_kafka_err2str(err));
    if (atomic_exchange(&m->client->unreachable, err != RD_KAFKA_RESP_ERR_NO_ERROR) && !err)
        outage_end(OUTAGE_KAFKA);
    if (err)
        return;
    if (!throttled)
        check_stalls(m, ends);
    LOCK_SCOPE(&m->lock);
    for (size_t i = 0; i < m->topic_count && !atomic_load(&m->client->denied); i++) {
        const struct topic *t = &m->topics[i];
        int64_t lag = 0;
        for (int32_t p = 0; p < t->count; p++) {
            const rd_kafka_topic_partition_t *end =
                rd_kafka_topic_partition_list_find(ends, t->name, p);
            const struct partition *part = &t->partitions[p];
            int64_t from = part->committed >= 0 ? part->committed : part->log_start;
            if (end && part->verified && end->offset > from)
                lag += end->offset - (from > 0 ? from : 0);
        }
        metric_set(METRIC_KAFKA_LAG, LABELS(t->name), (double)lag);
    }
}

static void sample_ends(struct broker_monitor *m)
{
    rd_kafka_topic_partition_list_t *list CLEANUP(list_drop) = assignment(m);

    lock_take(&m->lock);
    for (int i = 0; i < list->cnt; i++) {
        const struct partition *p = partition_of(m, list->elems[i].topic, list->elems[i].partition);
        list->elems[i].offset = p->verified && !p->recreated ? p->committed : OFFSET_NONE;
    }
    lock_drop(&m->lock);
    broker_sampler_take(m->sampler, m->rk, m->offsets, list);
}

/* ---- Denied topics ---- */

static void set_topic_denied(struct broker_monitor *m, bool denied)
{
    if (m->topic_denied != denied)
        atomic_fetch_add(&m->client->broker->denied_topics, denied ? 1 : -1);
    m->topic_denied = denied;
}

/* librdkafka reports a denial once, and not its end, so the monitor asks until it has ended. */
static void check_topic_access(struct broker_monitor *m)
{
    if (atomic_exchange(&m->client->topic_refused, false))
        set_topic_denied(m, true);
    for (size_t i = 0; m->topic_denied; i++) {
        lock_take(&m->lock);
        const char *topic = i < m->topic_count ? m->topics[i].name : NULL;
        lock_drop(&m->lock);
        if (topic == NULL)
            set_topic_denied(m, false);
        else if (broker_probe_read(m->client->broker, m->group, topic,
                                   broker_wait_ms(LAG_TIMEOUT_MS)) !=
                 RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART)
            return;
    }
}

/* ---- The thread ---- */

static bool await_turn(struct broker_monitor *m)
{
    LOCK_SCOPE(&m->lock);
    /* Counted from the end of a turn, so that slow commits do not starve a revocation. */
    if (m->next_commit_us != 0)
        m->next_commit_us = clock_deadline_us(m->interval_us);
    while (!m->stopping && clock_mono_us() < m->next_commit_us)
        (void)condition_wait_until(&m->changed, &m->lock, m->next_commit_us);
    m->next_commit_us = CLOCK_FOREVER;
    return !m->stopping;
}

static void *monitor_run(void *opaque)
{
    struct broker_monitor *m = opaque;
    int64_t next_lag_us = 0;

    while (await_turn(m)) {
        m->commit(m->client);
        if (m->sampler && broker_sampler_due(m->sampler))
            sample_ends(m);
        if (clock_mono_us() >= next_lag_us) {
            measure_lag(m);
            check_topic_access(m);
            next_lag_us = clock_deadline_us(LAG_INTERVAL_MS * CLOCK_MS);
        }
    }
    set_topic_denied(m, false);
    return NULL;
}

struct broker_monitor *broker_monitor_start(struct broker_client *client, rd_kafka_t *rk,
                                            const struct broker_consumer_options *options,
                                            struct broker_offsets *offsets, int64_t interval_us,
                                            void (*commit)(struct broker_client *client))
{
    struct broker_monitor *m = memory_new(1, sizeof *m);

    *m = (struct broker_monitor){.client = client,
                                 .rk = rk,
                                 .commit = commit,
                                 .group = memory_copy_text(options->group),
                                 .sampler = options->sampler,
                                 .offsets = offsets,
                                 .interval_us = interval_us,
                                 .next_commit_us = CLOCK_FOREVER};
    lock_init(&m->lock);
    condition_init(&m->changed);
    for (size_t i = 0; i < options->topic_count; i++)
        (void)topic_of(m, options->topics[i]);
    if (thread_start(&m->thread, "kafka-monitor", monitor_run, m))
        return m;
    broker_monitor_free(m);
    return NULL;
}

void broker_monitor_stop(struct broker_monitor *m)
{
    lock_take(&m->lock);
    m->stopping = true;
    condition_signal(&m->changed);
    lock_drop(&m->lock);
    thread_join(m->thread);
}

void broker_monitor_free(struct broker_monitor *m)
{
    if (!m)
        return;
    for (size_t i = 0; i < m->topic_count; i++) {
        metric_set(METRIC_KAFKA_LAG, LABELS(m->topics[i].name), 0); /* nothing is assigned now */
        free(m->topics[i].name);
        free(m->topics[i].partitions);
    }
    free(m->topics);
    free(m->group);
    condition_destroy(&m->changed);
    lock_destroy(&m->lock);
    free(m);
}
