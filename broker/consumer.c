/* A consumer of a group: cooperative, committing only what is done, losing nothing when partitions
 * move. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/memory.h"
#include "base/metric.h"
#include "broker/broker_int.h"
#include "broker/monitor_int.h"
#include "broker/offsets_int.h"
#include "broker/oversize_int.h"
#include "broker/throttle_int.h"
#include "broker/topic_queues_int.h"

#define REVOKE_WAIT_MS 500
#define COMMIT_INTERVAL_MS 1000
#define COMMIT_ANSWER_MS                                                                           \
    5000 /* a last commit is waited for that long; without it the records come again */
#define JOIN_WAIT_MS 5000 /* closing waits that long for the assignment of a group joined */
#define ASK_WAIT_MS 1000  /* and that long for the answer to its request to join */
#define VERIFY_MS 2000
#define JOIN_POLL_MS 20
#define LEAVE_WAIT_MS 2000 /* closing waits that long until nothing is assigned any more */
#define CLOSE_WAIT_MS 5000 /* and that long for the client to leave its group */

struct broker_consumer {
    struct broker_client client;
    rd_kafka_t *rk;
    char *group;
    bool monitored;
    struct broker_offsets *offsets;
    struct topic_queues *queues; /* NULL without `by_topic` */
    struct broker_consumer_callbacks callbacks;
    int64_t revoke_wait_us, commit_interval_us;
    int64_t next_commit_us;
    struct broker_monitor *monitor; /* NULL: the polling thread commits, unverified */
    struct lock commit_lock;        /* keeps revocations out between verifying and committing */
    atomic_bool commit_under_way;   /* at most one asynchronous commit at a time */
    atomic_bool sent_join, sent_sync;
    atomic_bool woken;
    bool assigned;                /* the group has given it partitions, or none, at least once */
    bool closing;                 /* nothing that the group says changes anything any more */
    rd_kafka_queue_t *left_queue; /* of a close that was given up; stays with the client */
    struct lock pause_lock;       /* a pause flag and what the client was told change together */
    size_t waiting;               /* partitions that wait for one of their records */
    struct stuck_batches stuck;
};

static struct broker_consumer *consumer_of(void *opaque)
{
    return opaque; /* the client is the first member */
}

/* Thread: the one that polls. */
static void set_denied(struct broker_consumer *c, bool denied)
{
    metric_set(METRIC_KAFKA_GROUP_DENIED, LABELS(c->group), denied);
    if (atomic_exchange(&c->client.denied, denied) == denied || !c->monitored)
        return;
    atomic_fetch_add(&c->client.broker->denied, denied ? 1 : -1);
    if (denied)
        metric_forget(METRIC_KAFKA_LAG); /* unknown, which is not 0 */
}

/* ---- Commits ---- */

static void add_offset(void *opaque, const char *topic, int32_t partition, int64_t offset)
{
    rd_kafka_topic_partition_list_t *list = opaque;
    rd_kafka_topic_partition_list_add(list, topic, partition)->offset = offset;
}

static void on_commit(rd_kafka_t *rk, rd_kafka_resp_err_t err,
                      rd_kafka_topic_partition_list_t *list, void *opaque)
{
    (void)rk;
    struct broker_consumer *c = consumer_of(opaque);

    c->commit_under_way = false;
    if (c->monitor && list && !err)
        broker_monitor_committed(c->monitor, list);
    if (err && err != RD_KAFKA_RESP_ERR__NO_OFFSET)
        broker_add(c->client.broker, COUNT_COMMIT_FAILURES);
    for (int i = 0; list && !err && i < list->cnt; i++) {
        const rd_kafka_topic_partition_t *p = &list->elems[i];
        if (!p->err)
            broker_offsets_committed(c->offsets, p->topic, p->partition, p->offset);
    }
}

/* What is done and not committed, or NULL. */
static rd_kafka_topic_partition_list_t *dirty_list(struct broker_consumer *c)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(8);

    if (broker_offsets_dirty(c->offsets, add_offset, list)) {
        for (int i = 0; i < list->cnt && !c->monitored; i++) /* a monitor attaches receipts */
            broker_attach_owner(c->client.broker, &list->elems[i]);
        return list;
    }
    rd_kafka_topic_partition_list_destroy(list);
    return NULL;
}

/* Takes `list`, which may be NULL. The answer comes to on_commit, from within a poll. */
static void commit_async(struct broker_consumer *c, rd_kafka_topic_partition_list_t *list)
{
    if (!list)
        return;
    if (!atomic_exchange(&c->commit_under_way, true) && rd_kafka_commit(c->rk, list, 1))
        c->commit_under_way = false;
    rd_kafka_topic_partition_list_destroy(list);
}

/* Thread: the monitor's, because verifying blocks while the group rebalances. */
static void commit_verified(struct broker_client *client)
{
    struct broker_consumer *c = consumer_of(client);

    LOCK_SCOPE(&c->commit_lock);
    commit_async(c, broker_monitor_verify(c->monitor, dirty_list(c), VERIFY_MS));
}

static void commit_when_due(struct broker_consumer *c)
{
    if (c->commit_under_way || clock_mono_us() < c->next_commit_us)
        return;
    c->next_commit_us = clock_deadline_us(c->commit_interval_us);
    if (!c->monitor)
        commit_async(c, dirty_list(c));
}

/* With a queue of its own: rd_kafka_commit() waits without limit for a broker that does not answer.
 */
static void commit_now(struct broker_consumer *c)
{
    rd_kafka_topic_partition_list_t *list = dirty_list(c);

    if (list && c->monitor)
        list = broker_monitor_verify(c->monitor, list, COMMIT_ANSWER_MS);
    if (!list)
        return;
    rd_kafka_queue_t *queue = rd_kafka_queue_new(c->rk);
    rd_kafka_resp_err_t err = rd_kafka_commit_queue(c->rk, list, queue, NULL, NULL);
    rd_kafka_topic_partition_list_destroy(list);
    rd_kafka_event_t *event =
        err ? NULL : rd_kafka_queue_poll(queue, broker_wait_ms(COMMIT_ANSWER_MS));
    if (event && rd_kafka_event_type(event) == RD_KAFKA_EVENT_OFFSET_COMMIT &&
        !rd_kafka_event_error(event)) {
        bool under_way = c->commit_under_way;
        on_commit(c->rk, RD_KAFKA_RESP_ERR_NO_ERROR, rd_kafka_event_topic_partition_list(event), c);
        c->commit_under_way = under_way;
    } else {
        broker_add(c->client.broker, COUNT_COMMIT_FAILURES);
    }
    if (event)
        rd_kafka_event_destroy(event);
    rd_kafka_queue_destroy(queue);
}

/* ---- What is paused, as told to the client ---- */

struct pause_change {
    rd_kafka_topic_partition_list_t *paused, *resumed; /* NULL: none */
};

static void sort_out(void *opaque, const char *topic, int32_t partition, bool paused)
{
    struct pause_change *change = opaque;
    rd_kafka_topic_partition_list_t **list = paused ? &change->paused : &change->resumed;
    if (!*list)
        *list = rd_kafka_topic_partition_list_new(8);
    rd_kafka_topic_partition_list_add(*list, topic, partition);
}

/* Needs: pause_lock. */
static void tell_client(struct broker_consumer *c, const struct pause_change *change)
{
    if (change->paused) {
        (void)rd_kafka_pause_partitions(c->rk, change->paused);
        rd_kafka_topic_partition_list_destroy(change->paused);
    }
    if (change->resumed) {
        if (c->monitor)
            broker_monitor_resumed(c->monitor, change->resumed);
        (void)rd_kafka_resume_partitions(c->rk, change->resumed);
        rd_kafka_topic_partition_list_destroy(change->resumed);
    }
}

static void count_waiting(struct broker_consumer *c, size_t waiting)
{
    atomic_fetch_add(&c->client.broker->waiting, waiting - c->waiting); /* wraps, and fits again */
    c->waiting = waiting;
}

static void bound_memory(struct broker_consumer *c)
{
    struct pause_change change = {NULL, NULL};

    LOCK_SCOPE(&c->pause_lock);
    count_waiting(c, broker_offsets_bound(c->offsets, sort_out, &change));
    tell_client(c, &change);
}

/* ---- Rebalance: on the polling thread, from within a poll or close ---- */

static void assign(struct broker_consumer *c, rd_kafka_topic_partition_list_t *list)
{
    struct pause_change change = {NULL, NULL};

    /* The client remembers a pause from an earlier assignment. A resume after the assignment could
     * make it discard the start of the partition. The copy receives the per-partition errors. */
    rd_kafka_topic_partition_list_t *copy = rd_kafka_topic_partition_list_copy(list);
    (void)rd_kafka_resume_partitions(c->rk, copy);
    rd_kafka_topic_partition_list_destroy(copy);
    copy = rd_kafka_topic_partition_list_copy(list);
    for (int i = 0; i < copy->cnt && c->callbacks.start; i++) {
        rd_kafka_topic_partition_t *p = &copy->elems[i];
        int64_t offset = c->callbacks.start(c->callbacks.opaque, p->topic, p->partition);
        p->offset = offset >= 0 ? offset : RD_KAFKA_OFFSET_INVALID;
    }
    rd_kafka_error_t *error =
        c->queues ? topic_queues_assign(c->queues, copy) : rd_kafka_incremental_assign(c->rk, copy);
    if (error)
        rd_kafka_error_destroy(error); /* reported through on_error; the group rebalances again */
    LOCK_SCOPE(&c->pause_lock);
    for (int i = 0; i < list->cnt; i++) {
        const rd_kafka_topic_partition_t *p = &copy->elems[i];
        struct broker_part *part = broker_offsets_assign(c->offsets, p->topic, p->partition);
        if (c->callbacks.start && p->offset >= 0) /* which also moves the group's offset there */
            broker_offsets_end(c->offsets, part, p->offset);
        if (broker_offsets_is_paused(c->offsets, part))
            sort_out(&change, p->topic, p->partition, true);
    }
    tell_client(c, &change);
    rd_kafka_topic_partition_list_destroy(copy);
}

static void take_over(struct broker_consumer *c, rd_kafka_topic_partition_list_t *list)
{
    if (c->monitor)
        broker_monitor_assigned(c->monitor, list, true);
    assign(c, list);
    for (int i = 0; i < list->cnt && c->callbacks.assigned; i++)
        c->callbacks.assigned(c->callbacks.opaque, list->elems[i].topic, list->elems[i].partition);
}

static void revoke(struct broker_consumer *c, rd_kafka_topic_partition_list_t *list)
{
    bool lost = rd_kafka_assignment_lost(c->rk) != 0;
    struct broker_part **parts CLEANUP(memory_drop) =
        memory_new((size_t)list->cnt + 1, sizeof(struct broker_part *));
    size_t n = 0;

    for (int i = 0; i < list->cnt; i++) {
        const rd_kafka_topic_partition_t *p = &list->elems[i];
        struct broker_part *part = broker_offsets_find(c->offsets, p->topic, p->partition);
        if (!part)
            continue;
        parts[n++] = part;
        if (c->callbacks.revoked)
            c->callbacks.revoked(c->callbacks.opaque, p->topic, p->partition, lost);
    }
    LOCK_SCOPE(&c->commit_lock);
    if (!lost) {
        (void)broker_offsets_wait_done(c->offsets, parts, n, clock_deadline_us(c->revoke_wait_us));
        commit_now(c);
    }
    for (size_t i = 0; i < n; i++)
        broker_offsets_revoke(c->offsets, parts[i]);
    if (c->monitor)
        broker_monitor_assigned(c->monitor, list, false);
    rd_kafka_error_t *error = rd_kafka_incremental_unassign(c->rk, list);
    if (error)
        rd_kafka_error_destroy(error);
}

static void on_rebalance(rd_kafka_t *rk, rd_kafka_resp_err_t err,
                         rd_kafka_topic_partition_list_t *list, void *opaque)
{
    struct broker_consumer *c = consumer_of(opaque);

    if (c->closing)
        return; /* the client may not answer any more: to apply it could wait for ever */
    broker_add(c->client.broker, COUNT_REBALANCES);
    if (err == RD_KAFKA_RESP_ERR__ASSIGN_PARTITIONS) {
        c->assigned = true;
        set_denied(c, false);
        take_over(c, list);
    } else if (err == RD_KAFKA_RESP_ERR__REVOKE_PARTITIONS) {
        revoke(c, list);
    } else {
        (void)rd_kafka_assign(rk, NULL);
    }
}

/* Thread: librdkafka's own. */
static rd_kafka_resp_err_t on_request_sent(rd_kafka_t *rk, int fd, const char *broker_name,
                                           int32_t broker_id, int16_t api_key, int16_t api_version,
                                           int32_t correlation_id, size_t size, void *opaque)
{
    enum { API_JOIN_GROUP = 11, API_SYNC_GROUP = 14 };
    struct broker_consumer *c = consumer_of(rd_kafka_opaque(rk));

    (void)fd, (void)broker_name, (void)broker_id, (void)api_version;
    (void)correlation_id, (void)size, (void)opaque;
    if (api_key == API_JOIN_GROUP)
        atomic_store(&c->sent_join, true);
    else if (api_key == API_SYNC_GROUP)
        atomic_store(&c->sent_sync, true);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_new(rd_kafka_t *rk, const rd_kafka_conf_t *conf, void *opaque,
                                  char *error, size_t error_size)
{
    (void)conf, (void)opaque, (void)error, (void)error_size;
    return rd_kafka_interceptor_add_on_request_sent(rk, "holdfast", on_request_sent, NULL);
}

static void set_callbacks(rd_kafka_conf_t *conf)
{
    CHECK(!rd_kafka_conf_interceptor_add_on_new(conf, "holdfast", on_new, NULL));
    rd_kafka_conf_set_rebalance_cb(conf, on_rebalance);
    rd_kafka_conf_set_offset_commit_cb(conf, on_commit);
    broker_throttle_use(conf);
}

/* ---- Open, close ---- */

static enum broker_result subscribe(struct broker_consumer *c,
                                    const struct broker_consumer_options *options,
                                    struct broker_error *ret_error)
{
    rd_kafka_topic_partition_list_t *topics =
        rd_kafka_topic_partition_list_new((int)options->topic_count);

    for (size_t i = 0; i < options->topic_count; i++)
        rd_kafka_topic_partition_list_add(topics, options->topics[i], RD_KAFKA_PARTITION_UA);
    rd_kafka_resp_err_t err = rd_kafka_subscribe(c->rk, topics);
    rd_kafka_topic_partition_list_destroy(topics);
    return err ? broker_fail(ret_error, BROKER_REFUSED, "subscription: %s", rd_kafka_err2str(err))
               : BROKER_OK;
}

static void count_done(void *opaque, bool stale)
{
    broker_add(opaque, stale ? COUNT_DONE_STALE : COUNT_DONE);
}

/* The limit applies to each queue. Many topics share the memory of four, down to 1 MiB each. */
static struct broker_setting prefetch_limit(const struct broker *broker, size_t topics, char *text,
                                            size_t size)
{
    static const char name[] = "queued.max.messages.kbytes";
    CHECK(rd_kafka_conf_get(broker->consumer_conf, name, text, &(size_t){size}) == RD_KAFKA_CONF_OK);
    size_t whole = strtoul(text, NULL, 10), share = 4 * whole / topics;
    share = share < 1024 ? 1024 : share;
    (void)snprintf(text, size, "%zu", share < whole ? share : whole);
    return (struct broker_setting){name, text};
}

enum broker_result broker_consumer_open(struct broker *broker,
                                        const struct broker_consumer_options *options,
                                        struct broker_consumer **ret,
                                        struct broker_error *ret_error)
{
    struct broker_setting fixed[4] = {{"group.id", options->group}}, *next = fixed + 1;
    char kbytes[24];
    if (options->by_topic)
        *next++ = prefetch_limit(broker, options->topic_count, kbytes, sizeof(kbytes));
    if (options->long_poll && !broker->fetch_wait_configured)
        *next = (struct broker_setting){"fetch.wait.max.ms", "500"};
    struct broker_consumer *c = memory_new(1, sizeof *c);

    c->callbacks = options->callbacks;
    c->revoke_wait_us =
        (options->revoke_wait_ms ? options->revoke_wait_ms : REVOKE_WAIT_MS) * CLOCK_MS;
    c->commit_interval_us =
        (options->commit_interval_ms ? options->commit_interval_ms : COMMIT_INTERVAL_MS) * CLOCK_MS;
    enum broker_result result = broker_client_new(broker, RD_KAFKA_CONSUMER, fixed, set_callbacks,
                                                  &c->client, &c->rk, ret_error);
    if (result != BROKER_OK) {
        free(c);
        return result;
    }
    c->group = memory_copy_text(options->group);
    c->monitored = options->monitored;
    c->offsets = broker_offsets_new(count_done, broker);
    lock_init(&c->pause_lock);
    lock_init(&c->commit_lock);
    (void)rd_kafka_poll_set_consumer(
        c->rk); /* its callbacks come through the consumer's own queue */
    if (options->by_topic)
        c->queues = topic_queues_new(c->rk, options->topics, options->topic_count);
    result = options->by_topic && !c->queues
                 ? broker_fail(ret_error, BROKER_RETRY, "cannot open a file descriptor")
                 : subscribe(c, options, ret_error);
    if (result == BROKER_OK && options->monitored) {
        LOCK_SCOPE(&c->commit_lock); /* the new thread reads c->monitor */
        c->monitor = broker_monitor_start(&c->client, c->rk, options, c->offsets,
                                          c->commit_interval_us, commit_verified);
        if (!c->monitor)
            result = broker_fail(ret_error, BROKER_RETRY, "cannot start the monitor thread");
    }
    if (result != BROKER_OK) {
        broker_consumer_close(c);
        return result;
    }
    *ret = c;
    return BROKER_OK;
}

/* librdkafka 2.0 aborts (an assertion on the sticky assignor's state) when a client is destroyed
 * between a JoinGroup response and its first assignment. The response can arrive during the close
 * and errors reset the generation, so only a client that never sent JoinGroup is known to be safe.
 * The result is final once the client is closed. */
static bool can_destroy(struct broker_consumer *c)
{
    return c->assigned || !atomic_load(&c->sent_join);
}

static void await_assignment(struct broker_consumer *c)
{
    int64_t join_by = ending_cap(clock_deadline_us(JOIN_WAIT_MS * CLOCK_MS));
    int64_t ask_by = ending_cap(clock_deadline_us(ASK_WAIT_MS * CLOCK_MS));

    while (!can_destroy(c) && clock_mono_us() < (atomic_load(&c->sent_sync) ? join_by : ask_by))
        broker_record_free(broker_poll(c, JOIN_POLL_MS)); /* not done: it comes again elsewhere */
}

static bool holds_nothing(struct broker_consumer *c, rd_kafka_queue_t *queue)
{
    rd_kafka_topic_partition_list_t *list = NULL;
    bool nothing = rd_kafka_assignment(c->rk, &list) == RD_KAFKA_RESP_ERR_NO_ERROR &&
                   list->cnt == 0 && rd_kafka_queue_length(queue) == 0;
    if (list)
        rd_kafka_topic_partition_list_destroy(list);
    return nothing;
}

/* Gives back what is assigned, and serves what the group has said and nobody has polled. librdkafka
 * 2.0 loses its place when it is closed while an assignment lies unserved (a member that did not
 * poll while another one joined): the call that applies the revocation then never returns. */
static void leave(struct broker_consumer *c)
{
    int64_t deadline = ending_cap(clock_deadline_us(LEAVE_WAIT_MS * CLOCK_MS));
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(c->rk);

    (void)rd_kafka_unsubscribe(c->rk);
    while (!holds_nothing(c, queue) && clock_mono_us() < deadline)
        broker_record_free(broker_poll(c, JOIN_POLL_MS)); /* not done: it comes again elsewhere */
    rd_kafka_queue_destroy(queue);
}

/* rd_kafka_consumer_close() waits without limit. True: the client has left and may be destroyed. */
static bool close_client(struct broker_consumer *c)
{
    int64_t deadline = ending_cap(clock_deadline_us(CLOSE_WAIT_MS * CLOCK_MS));
    rd_kafka_queue_t *queue = rd_kafka_queue_new(c->rk);

    c->closing = true;
    rd_kafka_error_destroy(rd_kafka_consumer_close_queue(c->rk, queue));
    while (!rd_kafka_consumer_closed(c->rk) && clock_mono_us() < deadline) {
        rd_kafka_event_t *event = rd_kafka_queue_poll(queue, JOIN_POLL_MS);
        if (event)
            rd_kafka_event_destroy(event);
    }
    bool closed = rd_kafka_consumer_closed(c->rk) != 0;
    if (closed)
        rd_kafka_queue_destroy(queue);
    else
        c->left_queue = queue; /* the client still serves it */
    return closed;
}

static void tell_left_behind(const struct broker_consumer *c)
{
    const struct broker_hooks *hooks = &c->client.broker->hooks;
    if (hooks->log)
        hooks->log(hooks->opaque, 4, "CLOSE",
                   "the consumer did not leave its group in time; the group waits for its session timeout");
}

void broker_abandon_outstanding(struct broker_consumer *consumer)
{
    consumer->revoke_wait_us = 0;
}

void broker_consumer_close(struct broker_consumer *consumer)
{
    if (!consumer)
        return;
    if (consumer->monitor)
        broker_monitor_stop(consumer->monitor);
    await_assignment(consumer);
    leave(consumer); /* revokes: waits for what is being made durable and commits */
    topic_queues_free(consumer->queues);
    consumer->queues = NULL;
    bool closed = close_client(consumer);
    if (!closed)
        tell_left_behind(consumer);
    broker_offsets_close(consumer->offsets);
    count_waiting(consumer, 0);
    bool destroyed =
        broker_client_release(&consumer->client, consumer->rk, closed && can_destroy(consumer));
    broker_offsets_unref(consumer->offsets);
    broker_monitor_free(consumer->monitor);
    set_denied(consumer, false);
    free(consumer->group);
    free(consumer->stuck.items);
    lock_destroy(&consumer->commit_lock);
    lock_destroy(&consumer->pause_lock);
    if (destroyed)
        free(consumer); /* else the client still points here */
}

/* ---- Records ---- */

static struct broker_record *hand_out(struct broker_consumer *c, const rd_kafka_message_t *message)
{
    struct broker_part *part =
        broker_offsets_find(c->offsets, rd_kafka_topic_name(message->rkt), message->partition);

    if (!part)
        return NULL; /* of a partition that was given up between fetch and poll: it is another
                        consumer's */
    if (c->monitor)
        broker_monitor_received(c->monitor, message);
    if (message->err == RD_KAFKA_RESP_ERR__PARTITION_EOF) {
        broker_offsets_end(c->offsets, part, message->offset);
        return NULL;
    }
    struct broker_owned_record *owned =
        message->err ? broker_record_without_value(message, false, "unknown")
        : c->monitor ? oversize_record_of(message)
                     : broker_record_of(message);
    owned->record.generation = broker_offsets_hand_out(c->offsets, part, message->offset);
    owned->offsets = broker_offsets_ref(c->offsets);
    owned->part = part;
    broker_add(c->client.broker, COUNT_CONSUMED);
    return &owned->record;
}

static bool skips_record(struct broker_consumer *c, const rd_kafka_message_t *error)
{
    if (!c->monitor || error->err != RD_KAFKA_RESP_ERR__BAD_COMPRESSION)
        return false;
    broker_monitor_responded(c->monitor, error); /* reopening would not help */
    return oversize_skip(&c->stuck, c->client.broker, c->group, error);
}

static void report(struct broker_consumer *c, const rd_kafka_message_t *message)
{
    const struct broker_hooks *hooks = &c->client.broker->hooks;

    if (message->err == RD_KAFKA_RESP_ERR__FATAL)
        atomic_store(&c->client.failed, true);
    if (message->err == RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED) {
        set_denied(c, true);
        /* A member might recover without an assignment, which is what ends the denial. */
        if (c->assigned)
            atomic_store(&c->client.failed, true);
    }
    if (message->err == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED)
        atomic_store(&c->client.topic_refused, true);
    metric_add(METRIC_KAFKA_ERRORS, LABELS(rd_kafka_err2name(message->err)), 1);
    if (hooks->error)
        hooks->error(hooks->opaque, rd_kafka_message_errstr(message),
                     message->err == RD_KAFKA_RESP_ERR__FATAL);
}

struct broker_record *broker_poll(struct broker_consumer *consumer, int timeout_ms)
{
    int64_t deadline = clock_deadline_us(timeout_ms * CLOCK_MS);

    for (;;) {
        bound_memory(consumer);
        commit_when_due(consumer);
        /* Wakes for the next commit also when nothing arrives. */
        int64_t wake = deadline < consumer->next_commit_us ? deadline : consumer->next_commit_us;
        int wait_ms = clock_poll_ms(wake);
        if (broker_offsets_dirty(consumer->offsets, NULL, NULL) == 0 || consumer->commit_under_way)
            wait_ms = clock_poll_ms(deadline);
        bool woken = atomic_exchange(&consumer->woken, false);
        wait_ms = woken ? 0 : wait_ms;
        struct topic_queues *queues = consumer->queues;
        rd_kafka_message_t *message = queues ? topic_queues_poll(queues, wait_ms)
                                             : rd_kafka_consumer_poll(consumer->rk, wait_ms);
        struct broker_record *record = NULL;
        if (message) {
            if (!message->err || message->err == RD_KAFKA_RESP_ERR__PARTITION_EOF ||
                skips_record(consumer, message))
                record = hand_out(consumer, message);
            else
                report(consumer, message);
            rd_kafka_message_destroy(message);
        } else if (consumer->monitor && (!queues || topic_queues_are_empty(queues))) {
            broker_monitor_drained(consumer->monitor);
        }
        if (record || woken || clock_mono_us() >= deadline)
            return record;
    }
}

void broker_consumer_wake(struct broker_consumer *consumer)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(consumer->rk);

    atomic_store(&consumer->woken, true);
    rd_kafka_queue_yield(queue);
    rd_kafka_queue_destroy(queue);
}

size_t broker_poll_many(struct broker_consumer *consumer, struct broker_record **ret, size_t max,
                        int timeout_ms)
{
    size_t n = 0;

    while (n < max) {
        struct broker_record *record = broker_poll(consumer, n ? 0 : timeout_ms);
        if (!record)
            break;
        ret[n++] = record;
    }
    return n;
}

void broker_done(struct broker_record *record)
{
    struct broker_owned_record *owned = (struct broker_owned_record *)record;

    if (owned->offsets)
        (void)broker_offsets_done(owned->offsets, owned->part, record->generation, record->offset);
}

/* ---- Pause ---- */

static void pause_all(struct broker_consumer *c, bool paused)
{
    struct pause_change change = {NULL, NULL};

    LOCK_SCOPE(&c->pause_lock);
    broker_offsets_pause_all(c->offsets, paused, sort_out, &change);
    tell_client(c, &change);
}

void broker_pause_all(struct broker_consumer *consumer)
{
    pause_all(consumer, true);
}

void broker_set_pace(struct broker_consumer *consumer, const char *topic, enum broker_pace pace)
{
    struct pause_change change = {NULL, NULL};

    topic_queues_trickle(consumer->queues, topic, pace == PACE_TRICKLE);
    LOCK_SCOPE(&consumer->pause_lock);
    broker_offsets_pause_topic(consumer->offsets, topic, pace == PACE_PAUSED, sort_out, &change);
    tell_client(consumer, &change);
}

void broker_resume_all(struct broker_consumer *consumer)
{
    pause_all(consumer, false);
}

static void pause_one(struct broker_consumer *c, const char *topic, int32_t partition, bool paused)
{
    struct pause_change change = {NULL, NULL};

    LOCK_SCOPE(&c->pause_lock);
    struct broker_part *part = broker_offsets_find(c->offsets, topic, partition);
    if (part)
        sort_out(&change, topic, partition, broker_offsets_pause(c->offsets, part, paused));
    tell_client(c, &change);
}

void broker_pause(struct broker_consumer *consumer, const char *topic, int32_t partition)
{
    pause_one(consumer, topic, partition, true);
}

void broker_resume(struct broker_consumer *consumer, const char *topic, int32_t partition)
{
    pause_one(consumer, topic, partition, false);
}

void broker_hold(struct broker_consumer *consumer, const char *topic, int32_t partition, bool held)
{
    struct pause_change change = {NULL, NULL};

    LOCK_SCOPE(&consumer->pause_lock);
    struct broker_part *part = broker_offsets_find(consumer->offsets, topic, partition);
    if (part)
        broker_offsets_hold(consumer->offsets, part, held, sort_out, &change);
    tell_client(consumer, &change);
}

size_t broker_outstanding(struct broker_consumer *consumer)
{
    return broker_offsets_outstanding(consumer->offsets);
}

bool broker_consumer_failed(struct broker_consumer *consumer)
{
    return atomic_load(&consumer->client.failed);
}
