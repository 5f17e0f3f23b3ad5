/* ingest: polls Kafka and decodes; never waits for anything else. */
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/startup.h"
#include "base/stop_point.h"
#include "pool/ingest/held_int.h"
#include "pool/ingest/ingest.h"
#include "pool/ingest/peers_int.h"
#include "pool/ingest/progress_int.h"
#include "pool/ingest/record_int.h"
#include "pool/ingest/registry.h"
#include "pool/ingest/replay_int.h"
#include "pool/ingest/resume_int.h"
#include "pool/ingest/throttle_int.h"
#include "pool/pool_int.h"
#include "schemas/messages/reply.h"
#include "schemas/messages/source.h"
#include "schemas/protect/seal_text.h"

enum {
    POLL_MS = 50,
    POLL_PAUSED_MS = 100,
    AWAY_MS = 30000, /* without PostgreSQL for this long, the pod leaves its partitions to others */
    POLL_REGISTRY_MS = 10, /* this thread also drives the requests to the Schema Registry */
    POLL_IDLE_MS = 200, /* a record ends the wait at once */
    CLUSTER_ID_SIZE = 128,
    POLL_MANY = 256,
    ROOM_WAIT_MS = 500,
    ROOM_STEP_MS = 10,
    DOUBT_AGAIN_MS = 5000,
};

/* What ingest takes. Slow: at least one topic is throttled for its backlog. */
enum intake { INTAKE_OPEN, INTAKE_SLOW, INTAKE_SHUT };

struct ingest {
    int64_t stored_us; /* when records could last be stored */
    struct pool *pool;
    struct broker_consumer *consumer;
    struct registry *registry;
    struct held held;
    struct resume *resume; /* may be NULL */
    bool replaces_failed;  /* the last consumer failed, perhaps because a topic was recreated */
    char cluster[CLUSTER_ID_SIZE];
    uint64_t generation; /* of the consumer; see replay_int.h */
    enum intake intake;
    int64_t letters_us; /* when refused letters are offered again */
};

/* ---- topics that belong to a tenant: ingest.tenants = "topic=tenant, topic=tenant" ---- */

struct span tenant_of(const struct config *cfg, struct span topic)
{
    struct span tenant = config_pair_value(cfg->ingest.tenants, topic);
    return span_is_null(tenant) ? config_pair_value(cfg->ingest.control_tenants, topic) : tenant;
}

static void add_topic(const char *topics[INGEST_TOPICS_MAX], size_t *n, const char *topic)
{
    for (size_t i = 0; i < *n; i++)
        if (strcmp(topics[i], topic) == 0)
            return;
    if (*n < INGEST_TOPICS_MAX)
        topics[(*n)++] = topic;
}

size_t ingest_topics(const struct config *cfg, const char *ret[INGEST_TOPICS_MAX],
                     struct arena *arena)
{
    const char *lists[] = {cfg->ingest.tenants, cfg->ingest.control_tenants};
    struct span name, tenant;
    size_t n = 0;
    ret[n++] = arena_printf(arena, "%stasks", cfg->topics.prefix);
    if (cfg->ingest.control_topic[0] != '\0')
        ret[n++] = cfg->ingest.control_topic;
    for (size_t i = 0; i < cfg->n_sources; i++)
        add_topic(ret, &n, cfg->sources[i].topic);
    for (size_t i = 0; i < COUNT_OF(lists); i++)
        while (config_next_pair(&lists[i], &name, &tenant))
            if (!span_is_null(tenant))
                add_topic(ret, &n, arena_dup_text(arena, name));
    return n;
}

/* ---- decoding ---- */

/* Control may have a topic of its own, so that Kafka's ACLs separate who may submit from who may
 * cancel. */
static void check_topic(const struct pool *p, struct task_record *r)
{
    bool belongs = r->message.type == MESSAGE_SUBMIT
                       ? config_topic_takes_tasks(p->cfg, r->origin.topic)
                       : config_topic_takes_controls(p->cfg, r->origin.topic);
    if (!belongs && span_is_null(r->reject))
        record_reject(r, REJECT_NOT_SUPPORTED, SPAN_LIT("/type"),
                      span_of(arena_printf(r->arena, "\"%s\" records do not belong on topic %s",
                                           message_type_word(r->message.type), r->raw->topic)));
}

static void note_reply(const struct pool *p, struct task_record *r, const struct reject *reject)
{
    const struct message *m = &r->message;
    struct reply reply = {.request_id = m->request_id,
                          .record_type =
                              reject != NULL ? reject->record_type : message_type_word(m->type)};
    bool fits = reply_select_headers(p->cfg, &r->origin, r->arena, &reply.headers);
    if (!fits && message_is_answered(m->type) && reject == NULL && span_is_null(r->reject))
        record_reject(r, REJECT_TOO_LARGE, SPAN_LIT(""), SPAN_LIT(REPLY_TOO_LARGE));
    reply.headers = seal_text(fence_seal(p->submit_fence), reply.headers, r->arena);
    r->reply = reply_describe(&reply, r->arena);
}

/* To submit, or, if it is unusable, on its way as a dead letter. `reject` is NULL if it is valid.
 */
static void pass_on(struct ingest *in, struct task_record *r, const struct reject *reject)
{
    struct pool *p = in->pool;
    if (config_includes_details(p->cfg) && (reject == NULL || reject->has_task))
        note_reply(p, r, reject);
    record_count(r, &p->record_bytes);
    if (reject != NULL && reject->has_task) {
        r->reject = reject_json(reject, r->arena);
        r->dead_reason = dead_reason_of(reject->reason);
        r->dead_detail = reject->detail;
    } else if (reject != NULL) {
        dead_send(p->dead, r, dead_reason_of(reject->reason), reject->detail);
        dead_hold_back(p->dead, in->consumer); /* at once: the next may be as large */
        return;
    }
    r->run_id = reject == NULL ? replay_run_id(p->replay, r) : uuid_v7();
    r->generation = in->generation;
    /* there is room, but for one that slipped through a pause */
    if (!queue_force_push(p->records, r))
        record_free(r);
}

static bool take_event(struct ingest *in, struct task_record *r)
{
    const struct schema_lookup schemas = registry_lookup(in->registry);
    struct source_requests requests;
    if (!peers_decode(in->pool->peers, &schemas, &r->origin, r->arena, &requests)) {
        r->raw = NULL;
        record_free(r);
        return false;
    }
    metric_add(METRIC_RECORDS, LABELS(r->raw->topic), 1);
    if (requests.n == 0) {
        metric_add(METRIC_SOURCE_SKIPPED, LABELS(r->raw->topic), 1);
        record_done(r);
        return true;
    }
    struct task_record *rest = record_split(r, requests.n);
    while (rest != NULL) {
        /* A copy, because passing on the last record can free the list. */
        const struct source_request request = *requests.first;
        requests.first = request.next;
        r = rest;
        rest = r->next;
        r->next = NULL;
        r->message = request.message;
        r->source.name = span_of(request.fan_out ? SOURCE_FAN_OUT_HEADER : SOURCE_HEADER);
        r->source.value = span_of(request.source);
        pass_on(in, r, request.accepted ? NULL : &request.reject);
    }
    return true;
}

static bool has_returned_header(const struct config *cfg, const struct raw_record *record)
{
    for (size_t i = 0; i < record->n_headers; i++)
        if (config_includes_header(cfg, record->headers[i].name))
            return true;
    return false;
}

/* See held_take_fn. */
static bool take(void *opaque, struct broker_record *raw)
{
    struct ingest *in = opaque;
    struct pool *p = in->pool;
    struct task_record *r = record_new(raw);
    r->origin = record_raw(raw, span_of(in->cluster), r->arena);
    if (raw->omitted != NULL) {
        const struct reject oversize = {
            .reason = REJECT_TOO_LARGE,
            .detail = SPAN_LIT("the record exceeds 16 MiB, or cannot be decompressed")};
        metric_add(METRIC_RECORDS, LABELS(raw->topic), 1);
        pass_on(in, r, &oversize);
        return true;
    }
    if (config_first_source(p->cfg, r->origin.topic) != NULL)
        return take_event(in, r);
    struct message_limits limits = {.tenant = tenant_of(p->cfg, r->origin.topic),
                                    .ignore_unknown_fields = p->cfg->ingest.ignore_unknown_fields};
    struct reject reject;
    metric_add(METRIC_RECORDS, LABELS(raw->topic), 1);
    bool fine = message_decode(&r->origin, &limits, r->arena, &r->message, &reject);
    if (fine)
        check_topic(p, r);
    else if (!reject.has_task && has_returned_header(p->cfg, &r->origin))
        reject.has_task = message_identify(&r->origin, &limits, r->arena, &r->message, &reject);
    pass_on(in, r, fine ? NULL : &reject);
    return true;
}

/* ---- pausing ---- */

/* For one more record, whatever its size. */
static bool has_room(struct pool *p)
{
    return queue_room(p->records) > 0 && pool_has_memory(p);
}

/* For a good part of a batch, not for one record. */
static bool has_much_room(struct pool *p)
{
    return queue_len(p->records) * 2 <= (size_t)p->cfg->pool.queue &&
           atomic_load(&p->record_bytes) * 2 <= (size_t)p->cfg->ingest.max_bytes;
}

/* A pause discards what the client has prefetched, so a queue that still drains is waited for. */
static void await_room(const struct ingest *in)
{
    struct pool *p = in->pool;
    int64_t deadline_us = clock_deadline_us(ROOM_WAIT_MS * CLOCK_MS);
    while (in->intake != INTAKE_SHUT && queue_room(p->records) == 0 &&
           !atomic_load(&p->stopping) && clock_mono_us() < deadline_us)
        pool_sleep_until(p, pool_wakes(p), clock_deadline_us(ROOM_STEP_MS * CLOCK_MS));
}

static enum intake wanted(const struct ingest *in, bool backlog_full)
{
    struct pool *p = in->pool;
    if (atomic_load(&p->submit_away) || !peers_allow_reading(p->peers) ||
        !(in->intake == INTAKE_SHUT ? has_much_room(p) : has_room(p)))
        return INTAKE_SHUT;
    return backlog_full ? INTAKE_SLOW : INTAKE_OPEN;
}

static void set_intake(struct ingest *in)
{
    static const char *const events[] = {"ingest.resumed", "ingest.slowed", "ingest.paused"};
    bool backlog_full = throttle_apply(in->pool->throttle, in->consumer, false);
    enum intake next = wanted(in, backlog_full);
    if (next != in->intake) {
        in->intake = next;
        if (next == INTAKE_SHUT)
            broker_pause_all(in->consumer);
        else
            broker_resume_all(in->consumer);
        log_event(LOG_INFO, events[next],
                  LOG_BOOL("database_away", atomic_load(&in->pool->submit_away)),
                  LOG_BOOL("backlog_full", backlog_full),
                  LOG_BOOL("queue_full", !has_room(in->pool)));
    }
    metric_set(METRIC_INGEST_PAUSED, NO_LABELS, next == INTAKE_OPEN ? 0 : 1);
}

/* ---- the thread ---- */

static void assigned(void *opaque, const char *topic, int32_t partition)
{
    struct ingest *in = opaque;
    dead_assigned(in->pool->dead, topic, partition);
}

static void revoked(void *opaque, const char *topic, int32_t partition, bool lost)
{
    struct ingest *in = opaque;
    (void)lost;
    held_drop(&in->held, topic, partition);
}

static int64_t start_offset(void *opaque, const char *topic, int32_t partition)
{
    struct ingest *in = opaque;
    const struct pool *p = in->pool;
    int64_t offset = replay_start(p->replay, topic, partition,
                                  config_first_source(p->cfg, span_of(topic)) != NULL);
    return offset >= 0 ? offset : resume_start(in->resume, topic, partition);
}

/* False, after a pause, if the consumer may not be opened yet. Kafka lets an operator set a group's
 * offsets only while it has no members, so a doubt keeps the pod from all its topics. */
static bool find_starts(struct ingest *in)
{
    struct pool *p = in->pool;
    if (in->replaces_failed || broker_cluster_is_mock(in->cluster))
        return true;
    resume_free(in->resume);
    in->resume = NULL;
    enum resume_result result = resume_open(p->cfg, p->broker, &in->resume);
    if (result == RESUME_READY)
        return true;
    atomic_store(&p->ingest_ready, result == RESUME_IN_DOUBT);
    int64_t pause_us = result == RESUME_IN_DOUBT ? DOUBT_AGAIN_MS * CLOCK_MS : CLOCK_SECOND;
    int64_t deadline_us = clock_deadline_us(pause_us);
    while (!atomic_load(&p->stopping) && clock_mono_us() < deadline_us) {
        broker_producer_poll(p->producer, 0);
        pool_sleep_until(p, pool_wakes(p), clock_deadline_us(POLL_MS * CLOCK_MS));
    }
    return false;
}

/* False after five seconds, so that the cluster is looked up again. A pod that waits for an operator
 * is ready, as it is behind a closed gate. */
static bool await_generation(struct ingest *in)
{
    struct pool *p = in->pool;
    int64_t deadline_us = clock_deadline_us(5 * CLOCK_SECOND);
    while ((in->generation = replay_begin(p->replay, in->cluster)) == 0) {
        if (atomic_load(&p->stopping) || clock_mono_us() > deadline_us)
            return false;
        atomic_store(&p->ingest_ready, true);
        broker_producer_poll(p->producer, 0);
        pool_sleep_until(p, pool_wakes(p), clock_deadline_us(POLL_MS * CLOCK_MS));
    }
    return true;
}

static bool cannot_store(struct ingest *in)
{
    if (in->stored_us == 0 || !atomic_load(&in->pool->submit_away))
        in->stored_us = clock_mono_us();
    return db_gave_way() || clock_mono_us() - in->stored_us > AWAY_MS * CLOCK_MS;
}

static bool open_consumer(struct ingest *in)
{
    struct pool *p = in->pool;
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    const char *topics[INGEST_TOPICS_MAX];
    struct broker_consumer_options options = {
        .group = p->cfg->ingest.group,
        .topics = topics,
        .topic_count = ingest_topics(p->cfg, topics, arena),
        .monitored = true,
        .by_topic = true,
        .sampler = progress_sampler(p->progress),
        .callbacks = {.opaque = in, .assigned = assigned, .revoked = revoked, .start = start_offset},
    };
    struct broker_error error;
    while (!atomic_load(&p->stopping) && (!peers_allow_reading(p->peers) || cannot_store(in)))
        pool_sleep_until(p, pool_wakes(p), clock_deadline_us(POLL_MS * CLOCK_MS));
    while (!atomic_load(&p->stopping)) {
        enum broker_result result =
            broker_cluster_id(p->broker, 1000, in->cluster, sizeof(in->cluster), &error);
        if (result == BROKER_OK && (!await_generation(in) || !find_starts(in)))
            continue;
        if (result == BROKER_OK)
            result = broker_consumer_open(p->broker, &options, &in->consumer, &error);
        if (result == BROKER_OK) {
            in->intake = INTAKE_OPEN;
            (void)throttle_apply(p->throttle, in->consumer, true);
            atomic_store(&p->ingest_ready, true);
            return true;
        }
        atomic_store(&p->ingest_ready, false);
        log_event(LOG_WARN, "ingest.waits_for_kafka",
                  LOG_TEXT("result", broker_result_word(result)), LOG_TEXT("detail", error.text));
        pool_sleep_until(p, pool_wakes(p), clock_deadline_us(CLOCK_SECOND));
    }
    return false;
}

static void poll(struct ingest *in)
{
    int wait_ms = in->intake == INTAKE_SHUT ? POLL_PAUSED_MS : POLL_MS;
    if (in->intake == INTAKE_OPEN && atomic_load(&in->pool->record_bytes) == 0)
        wait_ms = POLL_IDLE_MS;
    bool fetching = registry_poll(in->registry, 0) > 0;
    if (in->held.first != NULL && in->intake != INTAKE_SHUT)
        held_retry(&in->held, in->consumer, take, in);
    if (fetching || (in->held.first != NULL && wait_ms > POLL_MS))
        wait_ms = fetching ? POLL_REGISTRY_MS : POLL_MS;
    /* polled also without room: the group must see that we live */
    struct broker_record *raw = broker_poll(in->consumer, wait_ms);
    for (size_t n = 1; raw != NULL; n++) {
        held_offer(&in->held, in->consumer, raw, take, in);
        raw = n < POLL_MANY && has_room(in->pool) ? broker_poll(in->consumer, 0) : NULL;
    }
}

static void look_around(struct ingest *in)
{
    struct pool *p = in->pool;
    broker_producer_poll(p->producer, 0);
    int64_t now_us = clock_mono_us();
    if (now_us >= in->letters_us) {
        dead_retry(p->dead);
        in->letters_us = now_us + CLOCK_SECOND;
    }
    dead_hold_back(p->dead, in->consumer);
    metric_set(METRIC_QUEUE_LENGTH, LABELS("records"), (double)queue_len(p->records));
    metric_set(METRIC_QUEUE_LENGTH, LABELS("dead-letters"), (double)dead_waiting(p->dead));
    metric_set(METRIC_INGEST_BYTES, NO_LABELS, (double)atomic_load(&p->record_bytes));
}

/* The consumer stays until everything handed out is done, so that its offsets are stored. */
static void finish(struct ingest *in)
{
    struct pool *p = in->pool;
    int64_t deadline_us = clock_deadline_us(p->cfg->pool.grace_ms * CLOCK_MS);
    broker_pause_all(in->consumer);
    queue_close(p->records);
    while (broker_outstanding(in->consumer) > 0 && clock_mono_us() < deadline_us) {
        if (atomic_load(&p->submit_over) && dead_waiting(p->dead) == 0)
            break; /* what is left was given up undone: it comes again, to another pod */
        broker_record_free(broker_poll(in->consumer, 10));
        look_around(in);
    }
    broker_abandon_outstanding(in->consumer);
    broker_consumer_close(in->consumer);
    in->consumer = NULL;
}

void *ingest_run(void *pool)
{
    startup_wait();
    struct ingest in = {.pool = pool};
    struct pool *p = in.pool;
    in.registry = registry_new(p->cfg);
    while (!atomic_load(&p->stopping) && open_consumer(&in)) {
        while (!atomic_load(&p->stopping) && !broker_consumer_failed(in.consumer) &&
               replay_generation(p->replay) == in.generation && !cannot_store(&in)) {
            STOP_POINT("ingest.before_poll");
            await_room(&in);
            set_intake(&in);
            poll(&in);
            look_around(&in);
        }
        atomic_store(&p->ingest_ready, false);
        held_drop(&in.held, NULL, 0);
        if (atomic_load(&p->stopping))
            break;
        in.replaces_failed = broker_consumer_failed(in.consumer);
        if (in.replaces_failed)
            log_event(LOG_ERROR, "ingest.consumer_failed");
        else if (cannot_store(&in))
            log_event(
                LOG_WARN, "ingest.left_group",
                LOG_TEXT("detail", "this pod cannot store records, so others get its partitions"));
        broker_consumer_close(in.consumer);
        in.consumer = NULL;
    }
    if (in.consumer != NULL)
        finish(&in);
    resume_free(in.resume);
    registry_free(in.registry);
    queue_close(p->records);
    return NULL;
}
