/* The idempotent producer, and what is common to both producers: enqueueing, and errors in words.
 */
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/memory.h"
#include "broker/broker_int.h"
#include "broker/throttle_int.h"

#define CLOSE_WAIT_MS 5000
#define AGAIN_US CLOCK_SECOND

/* One client of librdkafka. After a fatal error it takes nothing any more; whoever lets it go last
 * ends it. */
struct live {
    struct broker_client client; /* first: its opaque */
    rd_kafka_t *rk;
    _Atomic int holders;
    void (*watcher)(void *);
    void *watcher_opaque;
};

struct broker_producer {
    struct broker *broker;
    bool lingers;
    struct lock lock; /* over the two below */
    struct live *live;
    int64_t again_us; /* when a failed client may be replaced */
    void (*watcher)(void *);
    void *watcher_opaque;
};

struct delivery {
    broker_delivered *delivered;
    void *opaque;
};

/* ---- What errors mean ---- */

/* A time that Kafka refuses is about this machine's clock: another pod's would be taken. */
static bool is_about_the_message(rd_kafka_resp_err_t err)
{
    return err == RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE ||
           err == RD_KAFKA_RESP_ERR_INVALID_MSG_SIZE ||
           err == RD_KAFKA_RESP_ERR_RECORD_LIST_TOO_LARGE || err == RD_KAFKA_RESP_ERR_INVALID_MSG ||
           err == RD_KAFKA_RESP_ERR_INVALID_RECORD || err == RD_KAFKA_RESP_ERR__INVALID_ARG;
}

bool broker_is_for_a_person(rd_kafka_resp_err_t err)
{
    return err == RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED ||
           err == RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED ||
           err == RD_KAFKA_RESP_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED ||
           err == RD_KAFKA_RESP_ERR_TOPIC_EXCEPTION ||
           err == RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART ||
           err == RD_KAFKA_RESP_ERR__UNKNOWN_TOPIC || err == RD_KAFKA_RESP_ERR__UNKNOWN_PARTITION;
}

enum broker_cause broker_cause_of(const char *text)
{
    if (strstr(text, rd_kafka_err2str(RD_KAFKA_RESP_ERR_INVALID_TIMESTAMP)))
        return BROKER_CAUSE_TIMESTAMP;
    /* The text of INVALID_MSG is the beginning of this one. */
    if (strstr(text, rd_kafka_err2str(RD_KAFKA_RESP_ERR_INVALID_MSG_SIZE)))
        return BROKER_CAUSE_OTHER;
    return strstr(text, rd_kafka_err2str(RD_KAFKA_RESP_ERR_INVALID_MSG)) ? BROKER_CAUSE_CORRUPT
                                                                         : BROKER_CAUSE_OTHER;
}

enum broker_result broker_message_result(rd_kafka_resp_err_t err, rd_kafka_msg_status_t status,
                                         int64_t offset)
{
    /* Without an offset, the client has only inferred the success from that of a later request. */
    if (!err || status == RD_KAFKA_MSG_STATUS_PERSISTED)
        return offset >= 0 ? BROKER_OK : BROKER_UNKNOWN;
    if (status == RD_KAFKA_MSG_STATUS_POSSIBLY_PERSISTED)
        return BROKER_UNKNOWN;
    return is_about_the_message(err) ? BROKER_REFUSED : BROKER_RETRY;
}

enum broker_result broker_produce_result(rd_kafka_resp_err_t err)
{
    if (!err)
        return BROKER_OK;
    return is_about_the_message(err) ? BROKER_REFUSED : BROKER_RETRY;
}

/* ---- Enqueueing ---- */

rd_kafka_resp_err_t broker_enqueue(rd_kafka_t *client, const struct broker_message *message,
                                   void *opaque)
{
    rd_kafka_headers_t *headers =
        message->header_count ? rd_kafka_headers_new(message->header_count) : NULL;

    for (size_t i = 0; i < message->header_count; i++) {
        const struct broker_header *h = &message->headers[i];
        rd_kafka_resp_err_t err =
            rd_kafka_header_add(headers, h->name.p, (ssize_t)h->name.n, h->value.p,
                                h->value.p ? (ssize_t)h->value.n : 0);
        CHECK(!err); /* it only allocates */
    }
    /* The cast: librdkafka's interface lacks the const; with F_COPY it only reads. */
    rd_kafka_resp_err_t err = rd_kafka_producev(
        client, RD_KAFKA_V_TOPIC(message->topic),
        RD_KAFKA_V_PARTITION(message->partition == BROKER_BY_KEY ? RD_KAFKA_PARTITION_UA
                                                                 : message->partition),
        RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY), RD_KAFKA_V_TIMESTAMP(message->timestamp_ms),
        RD_KAFKA_V_KEY((void *)(uintptr_t)message->key.p, message->key.n),
        RD_KAFKA_V_VALUE((void *)(uintptr_t)message->value.p, message->value.n),
        RD_KAFKA_V_HEADERS(headers), RD_KAFKA_V_OPAQUE(opaque), RD_KAFKA_V_END);
    if (err && headers)
        rd_kafka_headers_destroy(headers); /* taken over only on success */
    broker_note_denial(client, err);
    return err;
}

/* ---- The idempotent producer ---- */

static void on_delivered(rd_kafka_t *rk, const rd_kafka_message_t *message, void *opaque)
{
    broker_note_denial(rk, message->err);
    struct broker_client *client = opaque;
    struct delivery *delivery = message->_private;
    enum broker_result result =
        broker_message_result(message->err, rd_kafka_message_status(message), message->offset);

    broker_add(client->broker, result == BROKER_OK        ? COUNT_DELIVERED
                               : result == BROKER_REFUSED ? COUNT_REFUSED
                                                          : COUNT_FAILED);
    if (!delivery)
        return;
    const char *text = result == BROKER_OK ? ""
                       : message->err      ? rd_kafka_err2str(message->err)
                                           : "Kafka reported no offset for the record";
    delivery->delivered(delivery->opaque, result, message->partition, message->offset, text);
    free(delivery);
}

static void set_delivery(rd_kafka_conf_t *conf)
{
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivered);
    broker_throttle_use(conf);
}

static enum broker_result live_open(struct broker *broker, bool lingers, struct live **ret,
                                    struct broker_error *ret_error)
{
    const struct broker_setting fixed[] = {{lingers ? "linger.ms" : NULL, "250"}, {NULL, NULL}};
    struct live *live = memory_new(1, sizeof *live);
    enum broker_result result = broker_client_new(broker, RD_KAFKA_PRODUCER, fixed, set_delivery,
                                                  &live->client, &live->rk, ret_error);

    if (result != BROKER_OK) {
        free(live);
        return result;
    }
    atomic_init(&live->holders, 1);
    *ret = live;
    return BROKER_OK;
}

static void on_queued(rd_kafka_t *rk, void *opaque)
{
    (void)rk;
    struct live *live = opaque;
    live->watcher(live->watcher_opaque);
}

/* librdkafka calls the watcher under the queue's lock, so it is never called after its removal. */
static void set_watcher(struct live *live, void (*watcher)(void *), void *opaque)
{
    rd_kafka_queue_t *queue = rd_kafka_queue_get_main(live->rk);
    rd_kafka_queue_cb_event_enable(queue, NULL, NULL);
    live->watcher = watcher;
    live->watcher_opaque = opaque;
    if (watcher)
        rd_kafka_queue_cb_event_enable(queue, on_queued, live);
    rd_kafka_queue_destroy(queue);
}

/* The callbacks that are owed are called here: what is left is given up. */
static void let_go(struct live *live)
{
    if (!live || atomic_fetch_sub(&live->holders, 1) > 1)
        return;
    (void)rd_kafka_purge(live->rk, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT);
    (void)rd_kafka_flush(live->rk, broker_wait_ms(CLOSE_WAIT_MS));
    rd_kafka_destroy(live->rk);
    free(live);
}

/* Replaces a client that has failed; at most once a second, as the reason may last. */
static struct live *reopened(struct broker_producer *p)
{
    struct live *failed = p->live;

    if (!atomic_load(&failed->client.failed) || clock_mono_us() < p->again_us)
        return NULL;
    p->again_us = clock_deadline_us(AGAIN_US);
    if (live_open(p->broker, p->lingers, &p->live, NULL) != BROKER_OK)
        return NULL;
    set_watcher(failed, NULL, NULL);
    set_watcher(p->live, p->watcher, p->watcher_opaque);
    if (p->broker->hooks.log)
        p->broker->hooks.log(p->broker->hooks.opaque, 4, "REOPEN",
                             "a failed producer was reopened");
    return failed;
}

static struct live *hold(struct broker_producer *p)
{
    struct live *live, *failed;
    {
        LOCK_SCOPE(&p->lock);
        failed = reopened(p);
        live = p->live;
        (void)atomic_fetch_add(&live->holders, 1);
    }
    let_go(failed); /* not under the lock: callbacks may produce */
    return live;
}

static enum broker_result producer_open(struct broker *broker, bool lingers,
                                        struct broker_producer **ret,
                                        struct broker_error *ret_error)
{
    struct broker_producer *p = memory_new(1, sizeof *p);
    enum broker_result result = live_open(broker, lingers, &p->live, ret_error);

    if (result != BROKER_OK) {
        free(p);
        return result;
    }
    p->broker = broker;
    p->lingers = lingers;
    lock_init(&p->lock);
    *ret = p;
    return BROKER_OK;
}

enum broker_result broker_producer_open(struct broker *broker, struct broker_producer **ret,
                                        struct broker_error *ret_error)
{
    return producer_open(broker, false, ret, ret_error);
}

enum broker_result broker_producer_open_lingering(struct broker *broker,
                                                  struct broker_producer **ret,
                                                  struct broker_error *ret_error)
{
    return producer_open(broker, true, ret, ret_error);
}

static size_t producer_limit(const struct broker *broker, const char *name)
{
    char text[24];
    CHECK(rd_kafka_conf_get(broker->producer_conf, name, text, &(size_t){sizeof text}) ==
          RD_KAFKA_CONF_OK);
    return strtoul(text, NULL, 10);
}

size_t broker_count_fitting(const struct broker *broker, const struct broker_message *messages,
                            size_t n)
{
    enum { REQUEST_BYTES = 1024, RECORD_BYTES = 40, HEADER_BYTES = 10 }; /* framing, at most */
    size_t most = producer_limit(broker, "batch.num.messages");
    size_t batch = producer_limit(broker, "batch.size");
    size_t request = producer_limit(broker, "message.max.bytes");
    size_t bytes = REQUEST_BYTES, count = 0;

    for (; count < n && count < most; count++) {
        const struct broker_message *m = &messages[count];
        bytes += RECORD_BYTES + m->key.n + m->value.n;
        for (size_t i = 0; i < m->header_count; i++)
            bytes += HEADER_BYTES + m->headers[i].name.n + m->headers[i].value.n;
        if (count > 0 && (bytes > batch || bytes > request))
            break;
    }
    return count;
}

void broker_producer_close(struct broker_producer *producer)
{
    if (!producer)
        return;
    (void)rd_kafka_flush(producer->live->rk, broker_wait_ms(CLOSE_WAIT_MS));
    let_go(producer->live);
    lock_destroy(&producer->lock);
    free(producer);
}

enum broker_result broker_produce(struct broker_producer *producer,
                                  const struct broker_message *message, broker_delivered *delivered,
                                  void *opaque, struct broker_error *ret_error)
{
    struct live *live = hold(producer);
    struct delivery *delivery = NULL;

    if (delivered) {
        delivery = memory_new(1, sizeof *delivery);
        *delivery = (struct delivery){delivered, opaque};
    }
    rd_kafka_resp_err_t err = broker_enqueue(live->rk, message, delivery);
    if (err)
        free(delivery);
    (void)rd_kafka_poll(live->rk, 0);
    let_go(live);
    if (err)
        return broker_fail(ret_error, broker_produce_result(err), "%s: %s", message->topic,
                           rd_kafka_err2str(err));
    broker_add(producer->broker, COUNT_PRODUCED);
    return BROKER_OK;
}

void broker_producer_watch(struct broker_producer *producer, void (*watcher)(void *), void *opaque)
{
    LOCK_SCOPE(&producer->lock);
    producer->watcher = watcher;
    producer->watcher_opaque = opaque;
    set_watcher(producer->live, watcher, opaque);
}

void broker_producer_poll(struct broker_producer *producer, int timeout_ms)
{
    struct live *live = hold(producer);

    (void)rd_kafka_poll(live->rk, timeout_ms);
    let_go(live);
}

enum broker_result broker_flush(struct broker_producer *producer, int timeout_ms)
{
    struct live *live = hold(producer);
    bool flushed = rd_kafka_flush(live->rk, broker_wait_ms(timeout_ms)) == 0;

    let_go(live);
    return flushed ? BROKER_OK : BROKER_RETRY;
}
