/* The transactional producer. A commit is clear only where Kafka said so: once the commit itself
 * may have been sent, anything but its success is unknown, and the read-back decides. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/ending.h"
#include "base/memory.h"
#include "base/outage.h"
#include "base/stop_point.h"
#include "broker/broker_int.h"
#include "broker/throttle_int.h"

#define ABORT_WAIT_MS 10000
#define FULL_QUEUE_WAIT_MS 100
#define LOOK_FIRST_MS 1
#define LOOK_LONGEST_MS 50
#define ANSWER_MS 1000

/* Where the records of a transaction begin in a partition. */
struct begin {
    char *topic;
    int32_t partition;
    int64_t first;
    uint64_t tag; /* of the record there */
};

struct broker_txn {
    struct broker_client client;
    rd_kafka_t *rk;
    char *id;
    int transaction_timeout_ms;
    size_t batch_bytes; /* before compression; a larger message is sent in a batch of its own */
    atomic_bool end_unanswered; /* set by the client's threads; see confirm_end() */
    /* Of the transaction under way, from the delivery reports. */
    size_t undelivered;
    bool refused;
    uint64_t refused_tag;
    bool refused_alone;
    rd_kafka_resp_err_t failure;
    struct begin *begins;
    size_t begins_n, begins_room;
};

static void forget_begins(struct broker_txn *t)
{
    while (t->begins_n > 0)
        free(t->begins[--t->begins_n].topic);
}

static void note_begin(struct broker_txn *t, const rd_kafka_message_t *message)
{
    const char *topic = rd_kafka_topic_name(message->rkt);
    uint64_t tag = (uint64_t)(uintptr_t)message->_private;

    for (size_t i = 0; i < t->begins_n; i++) {
        struct begin *b = &t->begins[i];
        if (b->partition == message->partition && strcmp(b->topic, topic) == 0) {
            if (message->offset < b->first)
                *b = (struct begin){b->topic, b->partition, message->offset, tag};
            return;
        }
    }
    if (t->begins_n == t->begins_room) {
        t->begins_room = t->begins_room ? t->begins_room * 2 : 16;
        t->begins = memory_resize(t->begins, t->begins_room, sizeof *t->begins);
    }
    t->begins[t->begins_n++] =
        (struct begin){memory_copy_text(topic), message->partition, message->offset, tag};
}

static void on_delivered(rd_kafka_t *rk, const rd_kafka_message_t *message, void *opaque)
{
    broker_note_denial(rk, message->err);
    struct broker_txn *t = opaque;
    enum broker_result result =
        broker_message_result(message->err, rd_kafka_message_status(message), message->offset);

    if (result == BROKER_OK) {
        note_begin(t, message);
        return;
    }
    t->undelivered++;
    if (!t->failure || t->failure == RD_KAFKA_RESP_ERR__PURGE_QUEUE) /* an effect, not the cause */
        t->failure = message->err ? message->err : RD_KAFKA_RESP_ERR__NO_OFFSET;
    if (result == BROKER_REFUSED && !t->refused) {
        t->refused = true;
        t->refused_alone = message->key_len + message->len > t->batch_bytes;
        t->refused_tag = (uint64_t)(uintptr_t)message->_private;
        t->failure = message->err;
    }
}

static rd_kafka_resp_err_t on_response(rd_kafka_t *rk, int fd, const char *broker_name,
                                       int32_t broker_id, int16_t api_key, int16_t api_version,
                                       int32_t correlation_id, size_t size, int64_t rtt,
                                       rd_kafka_resp_err_t err, void *opaque)
{
    enum { API_END_TXN = 26 };
    struct broker_txn *t = opaque;

    (void)rk, (void)fd, (void)broker_name, (void)broker_id, (void)api_version;
    (void)correlation_id, (void)size, (void)rtt;
    /* err is a timeout or a lost connection. A refusal by the broker is a response. */
    if (api_key == API_END_TXN && err)
        atomic_store(&t->end_unanswered, true);
    return RD_KAFKA_RESP_ERR_NO_ERROR;
}

static rd_kafka_resp_err_t on_new(rd_kafka_t *rk, const rd_kafka_conf_t *conf, void *opaque,
                                  char *error, size_t error_size)
{
    (void)conf, (void)opaque, (void)error, (void)error_size;
    return rd_kafka_interceptor_add_on_response_received(rk, "transactions", on_response,
                                                         rd_kafka_opaque(rk));
}

static void set_delivery(rd_kafka_conf_t *conf)
{
    CHECK(!rd_kafka_conf_interceptor_add_on_new(conf, "transactions", on_new, NULL));
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivered);
    broker_throttle_use(conf);
}

/* init_transactions and commit are asked once, with all the time there is. Asked again after
 * a time-out in its first phase, the client (2.0.2) takes the late answer of that phase for one of
 * a later phase: _STATE, an assertion, or success without a commit. A time-out is unknown instead;
 * the next open settles it. */

/* Takes the error. Fatal: another producer with this id, or the coordinator gave the transaction
 * up. */
static enum broker_result judge(struct broker_txn *t, rd_kafka_error_t *error,
                                enum broker_result otherwise, const char *what,
                                struct broker_error *ret_error)
{
    rd_kafka_resp_err_t code = rd_kafka_error_code(error);
    enum broker_result result = otherwise;
    char text[256];

    (void)snprintf(text, sizeof text, "%s", rd_kafka_error_string(error));
    if (rd_kafka_error_is_fatal(error) || code == RD_KAFKA_RESP_ERR__FATAL) {
        atomic_store(&t->client.failed, true);
        result = BROKER_UNKNOWN;
        rd_kafka_resp_err_t first = rd_kafka_fatal_error(t->rk, text, sizeof text);
        code = first ? first : code;
    }
    if (code == RD_KAFKA_RESP_ERR_PRODUCER_FENCED || code == RD_KAFKA_RESP_ERR__FENCED ||
        code == RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH)
        result = BROKER_FENCED;
    rd_kafka_error_destroy(error);
    broker_note_denial(t->rk, code);
    (void)broker_fail(ret_error, result, "%s: %s (%s)", what, text, rd_kafka_err2name(code));
    if (ret_error)
        ret_error->for_a_person = broker_is_for_a_person(code);
    return result;
}

bool broker_exceeds_limit(const struct broker *broker, const struct broker_message *message,
                          int32_t max_bytes)
{
    enum { BATCH_HEADER = 61, RECORD_HEADER = 7 }; /* the latter at least */
    size_t bytes = BATCH_HEADER + RECORD_HEADER + message->key.n + message->value.n;
    for (size_t i = 0; i < message->header_count; i++)
        bytes += 2 + message->headers[i].name.n + message->headers[i].value.n;
    if (max_bytes <= 0 || bytes <= (size_t)max_bytes)
        return false;
    char codec[16] = "";
    (void)rd_kafka_conf_get(broker->producer_conf, "compression.codec", codec,
                            &(size_t){sizeof codec});
    return strcmp(codec, "none") == 0;
}

static enum broker_result new_client(struct broker_txn *t, struct broker *broker, rd_kafka_t **ret,
                                     struct broker_error *ret_error)
{
    char batch_text[24], timeout_text[16];
    (void)snprintf(batch_text, sizeof batch_text, "%zu", t->batch_bytes);
    (void)snprintf(timeout_text, sizeof timeout_text, "%d", t->transaction_timeout_ms);
    const struct broker_setting fixed[] = {
        {"transactional.id", t->id},
        {"batch.size", batch_text},
        {"allow.auto.create.topics", "false"}, /* asking for its ends must not recreate a topic */
        {"transaction.timeout.ms", timeout_text},
        /* A message that outlives its transaction is of no use; the client asks for this order,
           too. */
        {"message.timeout.ms", timeout_text},
        {NULL, NULL},
    };
    return broker_client_new(broker, RD_KAFKA_PRODUCER, fixed, set_delivery, &t->client, ret,
                             ret_error);
}

/* What is under way is not waited for: the next epoch aborts it, at the latest the coordinator
 * does. */
static void drop_client(rd_kafka_t *rk)
{
    (void)rd_kafka_purge(rk, RD_KAFKA_PURGE_F_QUEUE | RD_KAFKA_PURGE_F_INFLIGHT);
    (void)rd_kafka_poll(rk, 0);
    rd_kafka_destroy(rk);
}

enum broker_result broker_txn_open(struct broker *broker, const char *transactional_id,
                                   int transaction_timeout_ms, int timeout_ms,
                                   int32_t max_bytes,
                                   struct broker_txn **ret, struct broker_error *ret_error)
{
    char batch_text[16] = "";
    (void)rd_kafka_conf_get(broker->producer_conf, "batch.size", batch_text,
                            &(size_t){sizeof batch_text});
    struct broker_txn *t = memory_new(1, sizeof *t);
    t->id = memory_copy_text(transactional_id);
    t->transaction_timeout_ms = transaction_timeout_ms;
    t->batch_bytes = strtoul(batch_text, NULL, 10);
    if (max_bytes > 0 && (size_t)max_bytes < t->batch_bytes)
        t->batch_bytes = (size_t)max_bytes;
    enum broker_result result = new_client(t, broker, &t->rk, ret_error);

    if (result != BROKER_OK) {
        free(t->id);
        free(t);
        return result;
    }
    rd_kafka_error_t *error = rd_kafka_init_transactions(t->rk, broker_wait_ms(timeout_ms));
    if (error) {
        result = judge(t, error, BROKER_RETRY, "taking over the transactional id", ret_error);
        broker_txn_close(t);
        return result == BROKER_UNKNOWN ? BROKER_RETRY : result; /* nothing was begun */
    }
    outage_end(OUTAGE_KAFKA_TRANSACTIONS);
    *ret = t;
    return BROKER_OK;
}

void broker_txn_close(struct broker_txn *txn)
{
    if (!txn)
        return;
    drop_client(txn->rk);
    forget_begins(txn);
    free(txn->begins);
    free(txn->id);
    free(txn);
}

enum broker_result broker_txn_begin(struct broker_txn *txn, struct broker_error *ret_error)
{
    forget_begins(txn);
    txn->undelivered = 0;
    txn->refused = false;
    txn->failure = RD_KAFKA_RESP_ERR_NO_ERROR;
    rd_kafka_error_t *error = rd_kafka_begin_transaction(txn->rk);
    return error ? judge(txn, error, BROKER_UNKNOWN, "begin", ret_error) : BROKER_OK;
}

enum broker_result broker_txn_produce(struct broker_txn *txn, const struct broker_message *message,
                                      uint64_t tag, struct broker_error *ret_error)
{
    int64_t deadline = clock_deadline_us(txn->transaction_timeout_ms * CLOCK_MS);
    rd_kafka_resp_err_t err;

    for (;;) {
        err = broker_enqueue(txn->rk, message, (void *)(uintptr_t)tag);
        if (err != RD_KAFKA_RESP_ERR__QUEUE_FULL || clock_mono_us() >= deadline)
            break;
        (void)rd_kafka_poll(txn->rk, FULL_QUEUE_WAIT_MS);
    }
    if (!err)
        return BROKER_OK;
    /* Fatal here is told apart by the commit or abort that must follow. */
    (void)broker_fail(ret_error, broker_produce_result(err), "%s: %s", message->topic,
                      rd_kafka_err2str(err));
    if (ret_error)
        ret_error->for_a_person = broker_is_for_a_person(err);
    return broker_produce_result(err);
}

static enum broker_result count(struct broker_txn *t, enum broker_result result)
{
    switch (result) {
    case BROKER_OK:
        broker_add(t->client.broker, COUNT_TXN_COMMITTED);
        break;
    case BROKER_RETRY:
    case BROKER_REFUSED:
        broker_add(t->client.broker, COUNT_TXN_ABORTED);
        break;
    case BROKER_UNKNOWN:
        broker_add(t->client.broker, COUNT_TXN_UNKNOWN);
        break;
    case BROKER_FENCED:
        broker_add(t->client.broker, COUNT_TXN_FENCED);
        break;
    }
    return result;
}

/* The client repeats a commit that got no response, but the first request may still arrive. It
 * names only the producer's epoch, so it would end the next transaction halfway. The caller must
 * therefore open a new handle, which has a new epoch. */
static enum broker_result confirm_end(struct broker_txn *t, struct broker_error *ret_error)
{
    if (!atomic_load(&t->end_unanswered))
        return BROKER_OK;
    return broker_fail(ret_error, BROKER_UNKNOWN,
                       "commit: a request got no response and may still arrive");
}

/* The client's own abort writes its markers in the old epoch. A late Produce request could then
 * join the next transaction, and a late marker could abort half of it. Kafka refuses both once a
 * new client has taken the id, which aborts in a higher epoch. */
static enum broker_result abort_it(struct broker_txn *t, int timeout_ms,
                                   struct broker_error *ret_error)
{
    rd_kafka_t *fresh = NULL;

    /* A fenced producer must not fence its successor in turn. */
    if (rd_kafka_fatal_error(t->rk, NULL, 0))
        return judge(t, rd_kafka_error_new(RD_KAFKA_RESP_ERR__FATAL, "the producer has failed"),
                     BROKER_UNKNOWN, "abort", ret_error);
    if (new_client(t, t->client.broker, &fresh, ret_error) != BROKER_OK)
        return BROKER_UNKNOWN;
    drop_client(t->rk);
    t->rk = fresh;
    rd_kafka_error_t *error = rd_kafka_init_transactions(t->rk, broker_wait_ms(timeout_ms));
    return error ? judge(t, error, BROKER_UNKNOWN, "abort", ret_error) : BROKER_OK;
}

/* Why something was not delivered. Where the coordinator would not take a partition, the client has
 * thrown the messages away; it tells the reason to whoever asks it for what it cannot do now. */
static rd_kafka_resp_err_t first_reason(struct broker_txn *t)
{
    rd_kafka_error_t *error = rd_kafka_begin_transaction(t->rk);
    rd_kafka_resp_err_t why = rd_kafka_error_code(error);

    if (!error || why == RD_KAFKA_RESP_ERR__STATE)
        why = t->failure ? t->failure : RD_KAFKA_RESP_ERR__TIMED_OUT;
    rd_kafka_error_destroy(error);
    broker_note_denial(t->rk, why);
    return why;
}

/* Aborts what was not delivered, and says why it was not. */
static enum broker_result give_up(struct broker_txn *t, struct broker_error *ret_error)
{
    rd_kafka_resp_err_t why = first_reason(t);
    enum broker_result aborted = abort_it(t, ABORT_WAIT_MS, ret_error);
    bool for_a_person = broker_is_for_a_person(why);
    if (aborted != BROKER_OK && !for_a_person)
        return aborted;
    /* A missing privilege can make the abort fail too: the reason is still the first one. */
    (void)broker_fail(ret_error, BROKER_RETRY, "aborted: %s", rd_kafka_err2str(why));
    if (ret_error)
        ret_error->for_a_person = for_a_person;
    return aborted == BROKER_OK ? BROKER_RETRY : aborted;
}

static bool deliver(struct broker_txn *t, int timeout_ms)
{
    return rd_kafka_flush(t->rk, broker_wait_ms(timeout_ms)) == RD_KAFKA_RESP_ERR_NO_ERROR &&
           t->undelivered == 0;
}

enum broker_result broker_txn_flush(struct broker_txn *txn, int timeout_ms,
                                    struct broker_error *ret_error)
{
    if (deliver(txn, timeout_ms))
        return BROKER_OK;
    rd_kafka_resp_err_t why = first_reason(txn);
    (void)broker_fail(ret_error, BROKER_RETRY, "not delivered: %s", rd_kafka_err2str(why));
    if (ret_error)
        ret_error->for_a_person = broker_is_for_a_person(why);
    return BROKER_RETRY;
}

enum broker_result broker_txn_commit(struct broker_txn *txn, int timeout_ms,
                                     struct broker_error *ret_error)
{
    int64_t deadline = ending_cap(clock_deadline_us(timeout_ms * CLOCK_MS));

    /* Everything must be delivered before the commit is asked for: until then it surely was not
     * sent, and an abort is clear. (An abort after it is not proof: with a new epoch the client
     * settles by asking for a new id, which a finished commit passes as well.) */
    if (!deliver(txn, timeout_ms))
        return count(txn, give_up(txn, ret_error));
    STOP_POINT("broker.before_commit");
    rd_kafka_error_t *error = rd_kafka_commit_transaction(txn->rk, clock_poll_ms(deadline));
    if (!error)
        return count(txn, confirm_end(txn, ret_error));
    return count(txn, judge(txn, error, BROKER_UNKNOWN, "commit", ret_error));
}

enum broker_result broker_txn_abort(struct broker_txn *txn, int timeout_ms,
                                    struct broker_error *ret_error)
{
    /* The delivery reports tell what Kafka refuses, and broker_txn_end_forgotten() needs its
     * partitions in the transaction. */
    (void)rd_kafka_flush(txn->rk, broker_wait_ms(timeout_ms));
    enum broker_result result = abort_it(txn, timeout_ms, ret_error);
    (void)count(txn, result == BROKER_OK ? BROKER_RETRY : result);
    return result;
}

bool broker_txn_refused(const struct broker_txn *txn, uint64_t *ret_tag)
{
    if (txn->refused)
        *ret_tag = txn->refused_tag;
    return txn->refused;
}

bool broker_txn_refused_alone(const struct broker_txn *txn)
{
    return txn->refused && txn->refused_alone;
}

bool broker_txn_sample(const struct broker_txn *txn, const char *topic, uint64_t *ret_tag,
                       int32_t *ret_partition, int64_t *ret_offset)
{
    for (size_t i = 0; i < txn->begins_n; i++) {
        const struct begin *b = &txn->begins[i];
        if (strcmp(b->topic, topic) == 0) {
            *ret_tag = b->tag;
            *ret_partition = b->partition;
            *ret_offset = b->first;
            return true;
        }
    }
    return false;
}

enum broker_result broker_txn_topic_ends(struct broker_txn *txn, const char *topic, int timeout_ms,
                                         int64_t **ret, int32_t *ret_n,
                                         struct broker_error *ret_error)
{
    int32_t n = 0;
    rd_kafka_resp_err_t err =
        broker_count_partitions(txn->rk, topic, broker_wait_ms(timeout_ms), &n);
    int64_t *ends = memory_new((size_t)n + 1, sizeof *ends);

    if (!err)
        err = broker_ask_topic(txn->rk, topic, n, RD_KAFKA_OFFSET_END, broker_wait_ms(timeout_ms),
                               ends);
    if (err) {
        free(ends);
        return broker_fail(ret_error, BROKER_RETRY, "%s: %s", topic, rd_kafka_err2str(err));
    }
    *ret = ends;
    *ret_n = n;
    return BROKER_OK;
}

/* ---- What Kafka has forgotten to end ---- */

/* One row a partition that any of them wrote to, each topic's together, as the client's request
 * wants it. */
static rd_kafka_topic_partition_list_t *places_of(struct broker_txn *const *txns, size_t n)
{
    rd_kafka_topic_partition_list_t *places = rd_kafka_topic_partition_list_new(16);

    for (size_t i = 0; i < n; i++) {
        for (size_t k = 0; k < txns[i]->begins_n; k++) {
            const struct begin *b = &txns[i]->begins[k];
            if (!rd_kafka_topic_partition_list_find(places, b->topic, b->partition))
                rd_kafka_topic_partition_list_add(places, b->topic, b->partition);
        }
    }
    rd_kafka_topic_partition_list_sort(places, NULL, NULL);
    return places;
}

static size_t open_ends(struct broker_txn *const *txns, size_t n,
                        const rd_kafka_topic_partition_list_t *places, struct broker_open_end **ret)
{
    size_t found = 0;

    for (size_t i = 0; i < n; i++) {
        for (size_t k = 0; k < txns[i]->begins_n; k++) {
            const struct begin *b = &txns[i]->begins[k];
            const rd_kafka_topic_partition_t *place =
                rd_kafka_topic_partition_list_find(places, b->topic, b->partition);
            if (place->offset > b->first)
                continue;
            *ret = memory_resize(*ret, found + 1, sizeof **ret);
            (*ret)[found++] =
                (struct broker_open_end){i, b->topic, b->partition, b->first, place->offset};
        }
    }
    return found;
}

enum broker_result broker_txns_await_ends(struct broker_txn *const *txns, size_t n, int wait_ms,
                                          struct broker_open_end **ret, size_t *ret_n,
                                          struct broker_error *ret_error)
{
    int64_t deadline = ending_cap(clock_deadline_us(wait_ms * CLOCK_MS));
    rd_kafka_topic_partition_list_t *places = places_of(txns, n);
    rd_kafka_resp_err_t err = RD_KAFKA_RESP_ERR_NO_ERROR;

    *ret = NULL;
    *ret_n = 0;
    for (int look_ms = LOOK_FIRST_MS; places->cnt > 0; look_ms *= 2) {
        /* A producer, too, can read what is committed: that is every client's default. */
        err =
            broker_ask_places(txns[0]->rk, places, RD_KAFKA_OFFSET_END, broker_wait_ms(ANSWER_MS));
        *ret_n = err ? 0 : open_ends(txns, n, places, ret);
        if (err || *ret_n == 0 || clock_mono_us() >= deadline)
            break;
        look_ms = look_ms < LOOK_LONGEST_MS ? look_ms : LOOK_LONGEST_MS;
        (void)rd_kafka_poll(txns[0]->rk, look_ms);
    }
    rd_kafka_topic_partition_list_destroy(places);
    return err ? broker_fail(ret_error, BROKER_RETRY, "last stable offsets: %s",
                             rd_kafka_err2str(err))
               : BROKER_OK;
}

static enum broker_result touch(struct broker_txn *t, const char *topic, int32_t partition,
                                struct broker_error *ret_error)
{
    const struct broker_message nothing = {
        .topic = topic, .partition = partition, .key = span_of("-")};
    return broker_txn_produce(t, &nothing, 0, ret_error);
}

static enum broker_result touch_all(struct broker_txn *t, const char *topic, int timeout_ms,
                                    struct broker_error *ret_error)
{
    int32_t partitions = 0;
    rd_kafka_resp_err_t err =
        broker_count_partitions(t->rk, topic, broker_wait_ms(timeout_ms), &partitions);

    if (err)
        return broker_fail(ret_error, BROKER_RETRY, "%s: %s", topic, rd_kafka_err2str(err));
    enum broker_result result = BROKER_OK;
    for (int32_t p = 0; p < partitions && result == BROKER_OK; p++)
        result = touch(t, topic, p, ret_error);
    return result;
}

enum broker_result broker_txn_end_forgotten(struct broker_txn *txn, const char *topic,
                                            int32_t partition, const char *whole_topic,
                                            int timeout_ms, struct broker_error *ret_error)
{
    enum broker_result result = broker_txn_begin(txn, ret_error);

    if (result != BROKER_OK)
        return result;
    result = touch(txn, topic, partition, ret_error);
    if (result == BROKER_OK)
        result = touch_all(txn, whole_topic, timeout_ms, ret_error);
    enum broker_result aborted =
        broker_txn_abort(txn, timeout_ms, result == BROKER_OK ? ret_error : NULL);
    if (result == BROKER_OK && aborted == BROKER_OK && txn->undelivered > 0)
        return broker_fail(ret_error, BROKER_RETRY, "not delivered: %s",
                           rd_kafka_err2str(txn->failure));
    return result == BROKER_OK ? aborted : result;
}
