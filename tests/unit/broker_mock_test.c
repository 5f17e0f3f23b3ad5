/* Consumer and producer on the mock cluster of librdkafka: the development broker, and faults on
 * demand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>
#include <librdkafka/rdkafka.h>
#include <librdkafka/rdkafka_mock.h>

#include "base/clock.h"
#include "base/lock.h"
#include "base/queue.h"
#include "broker/broker.h"

#define WAIT_MS 30000
#define TOPIC "holdfast.tasks"

struct world {
    struct broker_mock *mock;
    struct broker *broker;
};

static int set_up(void **state)
{
    static struct world world;
    struct broker_topic topics[BROKER_TOPIC_ROLES];

    broker_topics_of("holdfast.", 2, 8, topics);
    assert_int_equal(broker_mock_open(topics, BROKER_TOPIC_ROLES, &world.mock, NULL), BROKER_OK);
    const struct broker_property properties[] = {
        {"bootstrap.servers", broker_mock_bootstrap(world.mock), BROKER_ALL},
        {"session.timeout.ms", "6000", BROKER_CONSUMER},
    };
    assert_int_equal(broker_open(properties, 2, NULL, &world.broker, NULL), BROKER_OK);
    *state = &world;
    return 0;
}

static int tear_down(void **state)
{
    struct world *world = *state;
    broker_close(world->broker);
    broker_mock_close(world->mock);
    return 0;
}

static void produce(struct broker_producer *p, const char *key, const char *value)
{
    const struct broker_header headers[] = {{SPAN_LIT("h"), SPAN_LIT("v")},
                                            {SPAN_LIT("none"), SPAN_NULL}};
    const struct broker_message message = {TOPIC,          BROKER_BY_KEY, span_of(key),
                                           span_of(value), headers,       2, 0};
    assert_int_equal(broker_produce(p, &message, NULL, NULL, NULL), BROKER_OK);
}

static struct broker_consumer *consumer(struct world *w, const char *group)
{
    static const char *const topics[] = {TOPIC};
    const struct broker_consumer_options options = {
        .group = group, .topics = topics, .topic_count = 1, .commit_interval_ms = 50};
    struct broker_consumer *c;
    assert_int_equal(broker_consumer_open(w->broker, &options, &c, NULL), BROKER_OK);
    return c;
}

static void what_is_produced_is_consumed_whole(void **state)
{
    struct world *w = *state;
    struct broker_producer *p;
    struct broker_consumer *c = consumer(w, "whole");
    bool seen_null = false, seen_text = false;

    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    produce(p, "t1", "{}");
    produce(p, NULL, NULL);
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    for (int i = 0; i < 2; i++) {
        struct broker_record *r = broker_poll(c, WAIT_MS);
        assert_non_null(r);
        assert_string_equal(r->topic, TOPIC);
        assert_int_equal(r->header_count, 2);
        assert_true(span_eq_text(r->headers[0].name, "h"));
        assert_true(span_eq_text(r->headers[0].value, "v"));
        assert_true(span_is_null(r->headers[1].value));
        assert_true(r->timestamp_ms > 0);
        seen_null |= span_is_null(r->key) && span_is_null(r->value);
        seen_text |= span_eq_text(r->key, "t1") && span_eq_text(r->value, "{}");
        broker_done(r);
        broker_record_free(r);
    }
    assert_true(seen_null && seen_text);
    broker_producer_close(p);
    broker_consumer_close(c);
}

static void a_consumer_that_comes_back_gets_what_was_not_done(void **state)
{
    struct world *w = *state;
    struct broker_producer *p;
    int64_t lag = -1;

    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    int64_t before;
    struct broker_consumer *c = consumer(w, "back");
    assert_int_equal(broker_group_lag(w->broker, "back", TOPIC, WAIT_MS, &before, NULL), BROKER_OK);
    for (int i = 0; i < 10; i++)
        produce(p, "same-key", "x");
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    struct broker_record *kept = NULL;
    for (int64_t i = 0; i < before + 10; i++) {
        struct broker_record *r = broker_poll(c, WAIT_MS);
        assert_non_null(r);
        if (i == before + 4) {
            kept = r;
            continue;
        }
        broker_done(r);
        broker_record_free(r);
    }
    broker_consumer_close(c);
    broker_done(kept); /* its consumer is gone: ignored */
    assert_int_equal(broker_group_lag(w->broker, "back", TOPIC, WAIT_MS, &lag, NULL), BROKER_OK);
    c = consumer(w, "back");
    struct broker_record *again = broker_poll(c, WAIT_MS);
    assert_non_null(again);
    assert_int_equal(again->offset, kept->offset);
    assert_int_equal(again->partition, kept->partition);
    broker_record_free(again);
    broker_record_free(kept);
    broker_consumer_close(c);
    broker_producer_close(p);
    assert_true(lag >= 1);
}

static void records_outlive_their_consumer(void **state)
{
    struct world *w = *state;
    struct broker_producer *p;
    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    produce(p, "k", "outlives");
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    broker_producer_close(p);
    struct broker_consumer *c = consumer(w, "outlive");
    struct broker_record *r = broker_poll(c, WAIT_MS);
    assert_non_null(r);
    broker_consumer_close(c);
    assert_string_equal(r->topic, TOPIC);
    broker_done(r);
    broker_record_free(r);
}

struct told {
    enum broker_result result;
    int calls;
};

static void hear(void *opaque, enum broker_result result, int32_t partition, int64_t offset,
                 const char *text)
{
    struct told *told = opaque;
    (void)partition;
    (void)offset;
    (void)text;
    told->result = result;
    told->calls++;
}

static void a_message_too_large_is_refused_at_once(void **state)
{
    struct world *w = *state;
    struct broker_producer *p;
    static char body[2 * 1000 * 1000];
    struct broker_error error = {.text = ""};
    struct told told = {BROKER_UNKNOWN, 0};

    memset(body, 'x', sizeof body);
    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    const struct broker_message message = {
        .topic = TOPIC, .partition = BROKER_BY_KEY, .value = {body, sizeof body}};
    assert_int_equal(broker_produce(p, &message, hear, &told, &error), BROKER_REFUSED);
    assert_non_null(strstr(error.text, TOPIC));
    assert_int_equal(told.calls, 0);
    const struct broker_message small = {
        .topic = TOPIC, .partition = BROKER_BY_KEY, .value = {body, 10}};
    assert_int_equal(broker_produce(p, &small, hear, &told, &error), BROKER_OK);
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    assert_int_equal(told.calls, 1);
    assert_int_equal(told.result, BROKER_OK);
    broker_producer_close(p);
}

/* A cluster that refuses the first clients the right to write without repetition: fatal to them. */
#define INIT_PRODUCER_ID 22

static void a_producer_that_failed_for_good_is_opened_again(void **state)
{
    (void)state;
    char text[256];
    rd_kafka_t *rk = rd_kafka_new(RD_KAFKA_PRODUCER, rd_kafka_conf_new(), text, sizeof text);
    assert_non_null(rk);
    rd_kafka_mock_cluster_t *cluster = rd_kafka_mock_cluster_new(rk, 1);
    assert_non_null(cluster);
    assert_false(rd_kafka_mock_topic_create(cluster, TOPIC, 1, 1));
    rd_kafka_mock_push_request_errors(cluster, INIT_PRODUCER_ID, 2,
                                      RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED,
                                      RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED);
    const struct broker_property properties[] = {
        {"bootstrap.servers", rd_kafka_mock_cluster_bootstraps(cluster), BROKER_ALL}};
    const struct broker_message message = {
        .topic = TOPIC, .partition = BROKER_BY_KEY, .value = SPAN_LIT("x")};
    struct broker *broker;
    struct broker_producer *p;
    struct told told = {BROKER_UNKNOWN, 0};
    int taken = 0;
    int64_t deadline = clock_deadline_us(WAIT_MS * CLOCK_MS);

    assert_int_equal(broker_open(properties, 1, NULL, &broker, NULL), BROKER_OK);
    assert_int_equal(broker_producer_open(broker, &p, NULL), BROKER_OK);
    while (told.result != BROKER_OK && clock_mono_us() < deadline) {
        if (taken == told.calls && broker_produce(p, &message, hear, &told, NULL) == BROKER_OK)
            taken++;
        broker_producer_poll(p, 10);
    }
    assert_int_equal(told.result, BROKER_OK);
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    assert_int_equal(told.calls, taken); /* nobody's callback was lost with a client */
    broker_producer_close(p);
    broker_close(broker);
    rd_kafka_mock_cluster_destroy(cluster);
    rd_kafka_destroy(rk);
}

static void key_value_and_headers_arrive_as_they_were_sent(void **state)
{
    struct world *w = *state;
    struct broker_producer *p;
    struct broker_consumer *c = consumer(w, "dead");
    static const char *const letters[] = {"holdfast.dead-letters"};
    const struct broker_consumer_options options = {
        .group = "letters", .topics = letters, .topic_count = 1};
    struct broker_consumer *reader;

    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    produce(p, "poison", "\x01\x02");
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    struct broker_record *r = broker_poll(c, WAIT_MS);
    while (r && !span_eq_text(r->key, "poison")) {
        broker_record_free(r);
        r = broker_poll(c, WAIT_MS);
    }
    assert_non_null(r);
    const struct broker_header headers[] = {
        r->headers[0], r->headers[1], {SPAN_LIT("reason"), SPAN_LIT("unknown_field")}};
    const struct broker_message message = {.topic = letters[0],
                                           .partition = BROKER_BY_KEY,
                                           .key = r->key,
                                           .value = r->value,
                                           .headers = headers,
                                           .header_count = 3};
    assert_int_equal(broker_produce(p, &message, NULL, NULL, NULL), BROKER_OK);
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    assert_int_equal(broker_consumer_open(w->broker, &options, &reader, NULL), BROKER_OK);
    struct broker_record *letter = broker_poll(reader, WAIT_MS);
    assert_non_null(letter);
    assert_true(span_eq(letter->key, r->key));
    assert_true(span_eq(letter->value, r->value));
    assert_int_equal(letter->header_count, 3);
    assert_true(span_eq_text(letter->headers[2].value, "unknown_field"));
    broker_record_free(letter);
    broker_record_free(r);
    broker_consumer_close(reader);
    broker_consumer_close(c);
    broker_producer_close(p);
}

/* ---- One thread polls, others say done, another pauses: as in a pod ---- */

enum { FLOOD = 4000, HELPERS = 3 };

struct crew {
    struct queue *queue;
    struct broker_consumer *consumer;
    struct broker *broker;
    _Atomic int done;
};

static void *finish_records(void *argument)
{
    struct crew *crew = argument;
    void *batch[64];
    size_t n;

    while ((n = queue_pop_many(crew->queue, batch, 64, CLOCK_FOREVER)) > 0) {
        for (size_t i = 0; i < n; i++) {
            broker_done(batch[i]);
            broker_record_free(batch[i]);
        }
        atomic_fetch_add(&crew->done, (int)n);
    }
    return NULL;
}

/* A pause throws away what was fetched ahead: each round waits for some progress, or there would be
 * none. */
static void *pause_and_resume(void *argument)
{
    struct crew *crew = argument;
    const struct timespec moment = {0, 1000 * 1000};

    for (int round = 0; round < 3; round++) {
        broker_pause_all(crew->consumer);
        broker_pause(crew->consumer, TOPIC, 0);
        broker_resume(crew->consumer, TOPIC, 0);
        broker_resume_all(crew->consumer);
        (void)broker_outstanding(crew->consumer);
        int before = atomic_load(&crew->done);
        while (atomic_load(&crew->done) < before + FLOOD / 20 && !queue_is_closed(crew->queue))
            (void)nanosleep(&moment, NULL);
    }
    return NULL;
}

static void *flood(void *argument)
{
    struct crew *crew = argument;
    struct broker_producer *p;
    char key[32];

    CHECK(broker_producer_open(crew->broker, &p, NULL) == BROKER_OK);
    for (int i = 0; i < FLOOD; i++) {
        (void)snprintf(key, sizeof key, "flood-%d", i);
        produce(p, key, "x");
    }
    CHECK(broker_flush(p, WAIT_MS) == BROKER_OK);
    broker_producer_close(p);
    return NULL;
}

/* A pause from another thread can bring the last record again: each counts once. */
static bool is_new(const struct broker_record *r, bool had[FLOOD])
{
    char key[32];
    int number;

    (void)snprintf(key, sizeof key, "%.*s", SPAN_ARG(r->key));
    if (sscanf(key, "flood-%d", &number) != 1 || had[number])
        return false;
    return had[number] = true;
}

static void records_are_done_by_other_threads_while_it_polls(void **state)
{
    struct world *w = *state;
    struct crew crew = {
        .queue = queue_new(256), .broker = w->broker, .consumer = consumer(w, "crew")};
    pthread_t threads[HELPERS + 2];
    int64_t deadline = clock_deadline_us(90 * CLOCK_SECOND), behind = -1;
    bool had[FLOOD] = {false};
    int seen = 0;

    for (int i = 0; i < HELPERS; i++)
        assert_true(thread_start(&threads[i], "finish", finish_records, &crew));
    assert_true(thread_start(&threads[HELPERS], "pause", pause_and_resume, &crew));
    assert_true(thread_start(&threads[HELPERS + 1], "flood", flood, &crew));
    while (seen < FLOOD && clock_mono_us() < deadline) {
        struct broker_record *r = broker_poll(crew.consumer, 100);
        if (!r)
            continue;
        seen += is_new(r, had);
        assert_true(queue_force_push(crew.queue, r));
    }
    assert_int_equal(seen, FLOOD);
    queue_close(crew.queue);
    for (int i = 0; i < HELPERS + 2; i++)
        thread_join(threads[i]);
    assert_int_equal(broker_outstanding(crew.consumer), 0);
    broker_consumer_close(crew.consumer);
    assert_int_equal(broker_group_lag(w->broker, "crew", TOPIC, WAIT_MS, &behind, NULL), BROKER_OK);
    assert_int_equal(behind, 0);
    queue_free(crew.queue);
}

/* ---- A record that is not done for long ---- */

enum { BOUND = 50000, BEYOND = 2000 };
#define INTENTS "holdfast.intents"

static void fill(struct broker_producer *p, int32_t partition, int n)
{
    const struct broker_message message = {
        .topic = INTENTS, .partition = partition, .value = SPAN_LIT("x")};
    for (int i = 0; i < n; i++)
        while (broker_produce(p, &message, NULL, NULL, NULL) != BROKER_OK)
            broker_producer_poll(p, 10);
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
}

static void finish_next(struct broker_consumer *c, int32_t partition, int64_t offset)
{
    struct broker_record *r = broker_poll(c, WAIT_MS);
    assert_non_null(r);
    assert_int_equal(r->partition, partition);
    assert_int_equal(r->offset, offset);
    broker_done(r);
    broker_record_free(r);
}

static void a_partition_waits_for_its_record_and_others_go_on(void **state)
{
    struct world *w = *state;
    static const char *const topics[] = {INTENTS};
    const struct broker_consumer_options options = {
        .group = "stuck", .topics = topics, .topic_count = 1};
    struct broker_producer *p;
    struct broker_consumer *c;

    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    assert_int_equal(broker_consumer_open(w->broker, &options, &c, NULL), BROKER_OK);
    fill(p, 0, BOUND + BEYOND);
    struct broker_record *stuck = broker_poll(c, WAIT_MS);
    assert_non_null(stuck);
    for (int64_t i = 1; i < BOUND; i++)
        finish_next(c, 0, i);
    assert_null(broker_poll(c, 1000));
    assert_int_equal(broker_partitions_waiting(w->broker), 1);
    fill(p, 1, 10);
    for (int64_t i = 0; i < 10; i++)
        finish_next(c, 1, i);
    broker_done(stuck);
    for (int64_t i = BOUND; i < BOUND + BEYOND; i++) /* all of them, and none again */
        finish_next(c, 0, i);
    assert_int_equal(broker_partitions_waiting(w->broker), 0);
    broker_record_free(stuck);
    broker_consumer_close(c);
    broker_producer_close(p);
}

static void the_mock_says_that_it_is_one(void **state)
{
    struct world *w = *state;
    char id[128], path[128], line[128];
    struct broker_error error;

    assert_int_equal(broker_cluster_id(w->broker, WAIT_MS, id, sizeof id, NULL), BROKER_OK);
    assert_true(broker_cluster_is_mock(id));
    assert_false(broker_cluster_is_mock("aG9sZGZhc3QtdGVzdHMwMQ"));
    (void)snprintf(path, sizeof path, "/tmp/broker-mock-test-%ld", (long)clock_mono_us());
    assert_int_equal(broker_mock_write(w->mock, path, NULL), BROKER_OK);
    FILE *in = fopen(path, "r");
    assert_non_null(in);
    assert_non_null(fgets(line, sizeof line, in));
    (void)fclose(in);
    (void)remove(path);
    line[strcspn(line, "\n")] = '\0';
    assert_string_equal(line, broker_mock_bootstrap(w->mock));
    assert_int_equal(broker_mock_write(w->mock, "/nonexistent/file", &error), BROKER_REFUSED);
}

static void nobody_there_is_said_in_time(void **state)
{
    (void)state;
    const struct broker_property properties[] = {{"bootstrap.servers", "127.0.0.1:1", BROKER_ALL}};
    struct broker *broker;
    char id[64];
    struct broker_error error = {.text = ""};

    assert_int_equal(broker_open(properties, 1, NULL, &broker, NULL), BROKER_OK);
    assert_int_equal(broker_cluster_id(broker, 300, id, sizeof id, &error), BROKER_RETRY);
    assert_non_null(strstr(error.text, "no Kafka broker answered"));
    struct broker_record *record = NULL;
    assert_int_equal(broker_last_of_partition(broker, TOPIC, 0, 300, &record, &error),
                     BROKER_RETRY);
    broker_close(broker);
}

struct reading {
    int seen[4][1 << 13]; /* by partition and offset */
    int n, stop_after;
};

static bool read_one(void *opaque, const struct broker_record *record)
{
    struct reading *reading = opaque;
    reading->seen[record->partition][record->offset]++;
    return ++reading->n != reading->stop_after;
}

static void a_read_that_was_interrupted_goes_on_where_it_was(void **state)
{
    struct world *w = *state;
    static struct reading whole, parts;
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    struct broker_producer *p;

    assert_int_equal(broker_producer_open(w->broker, &p, NULL), BROKER_OK);
    for (int i = 0; i < 20; i++)
        produce(p, "read", "x");
    assert_int_equal(broker_flush(p, WAIT_MS), BROKER_OK);
    broker_producer_close(p);
    assert_int_equal(broker_read_since(w->broker, TOPIC, 0, WAIT_MS, read_one, &whole, NULL),
                     BROKER_OK);
    assert_true(whole.n >= 20);
    parts.stop_after = 7;
    for (int i = 0; i < 2; i++)
        assert_int_equal(
            broker_try_read(w->broker, TOPIC, &(struct broker_range){0}, WAIT_MS, &ends, read_one,
                            &parts, NULL),
            BROKER_OK);
    assert_int_equal(parts.n, whole.n);
    assert_memory_equal(parts.seen, whole.seen, sizeof whole.seen);
}

static void a_broker_is_reached_where_the_map_says(void **state)
{
    struct world *w = *state;
    const char *real = strchr(broker_mock_bootstrap(w->mock), ':');
    char map[200], id[100], mapped_id[100];
    struct broker_place places[2];
    size_t n;
    struct broker *broker;

    (void)snprintf(map, sizeof map, "Kafka-1.invalid:9=127.0.0.1%s", real);
    const struct broker_property properties[] = {
        {"bootstrap.servers", "kafka-1.invalid:9", BROKER_ALL}, {"address.map", map, BROKER_ALL}};
    assert_int_equal(broker_open(properties, 2, NULL, &broker, NULL), BROKER_OK);
    assert_int_equal(broker_cluster_id(w->broker, WAIT_MS, id, sizeof id, NULL), BROKER_OK);
    assert_int_equal(broker_cluster_id(broker, WAIT_MS, mapped_id, sizeof mapped_id, NULL),
                     BROKER_OK);
    assert_string_equal(mapped_id, id);
    assert_int_equal(broker_places(broker, WAIT_MS, places, COUNT_OF(places), &n, NULL), BROKER_OK);
    assert_int_equal(n, 1);
    assert_string_equal(places[0].host, "127.0.0.1");
    assert_string_equal(places[0].port, real + 1);
    broker_close(broker);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_produced_is_consumed_whole),
        cmocka_unit_test(a_consumer_that_comes_back_gets_what_was_not_done),
        cmocka_unit_test(records_outlive_their_consumer),
        cmocka_unit_test(a_read_that_was_interrupted_goes_on_where_it_was),
        cmocka_unit_test(a_message_too_large_is_refused_at_once),
        cmocka_unit_test(a_producer_that_failed_for_good_is_opened_again),
        cmocka_unit_test(key_value_and_headers_arrive_as_they_were_sent),
        cmocka_unit_test(records_are_done_by_other_threads_while_it_polls),
        cmocka_unit_test(a_partition_waits_for_its_record_and_others_go_on),
        cmocka_unit_test(the_mock_says_that_it_is_one),
        cmocka_unit_test(a_broker_is_reached_where_the_map_says),
        cmocka_unit_test(nobody_there_is_said_in_time),
    };
    return cmocka_run_group_tests_name("broker_mock", tests, set_up, tear_down);
}
