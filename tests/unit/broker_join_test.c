/* A consumer that is closed while its group changes: librdkafka 2.0 ends the process when such a
 * client is destroyed between the answer to its JoinGroup and its first assignment, and never comes
 * back when it is closed while an assignment lies unserved. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>
#include <librdkafka/rdkafka.h>
#include <librdkafka/rdkafka_mock.h>

#include "base/clock.h"
#include "base/lock.h"
#include "broker/broker.h"

#define JOIN_MS 20000
#define SYNC_GROUP 14 /* the request's number in Kafka's protocol */
#define PAIRS 8  /* whether the client comes back is a race of its own: so many groups at once */
#define END_S 60 /* a close that does not come back ends the test */

struct world {
    rd_kafka_t *rk;
    rd_kafka_mock_cluster_t *cluster;
    struct broker *broker;
    atomic_bool syncs; /* a consumer's JoinGroup was answered */
};

static void on_log(void *opaque, int level, const char *facility, const char *text)
{
    struct world *w = opaque;
    (void)level, (void)facility;
    if (strstr(text, "running cooperative-sticky assignor") != NULL)
        atomic_store(&w->syncs, true);
}

static int set_up(void **state)
{
    static struct world w;
    char text[256];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    rd_kafka_conf_set_log_cb(conf, NULL);
    w.rk = rd_kafka_new(RD_KAFKA_PRODUCER, conf, text, sizeof text);
    assert_non_null(w.rk);
    w.cluster = rd_kafka_mock_cluster_new(w.rk, 1);
    assert_non_null(w.cluster);
    assert_int_equal(rd_kafka_mock_topic_create(w.cluster, "t", 2, 1), 0);
    const struct broker_property properties[] = {
        {"bootstrap.servers", rd_kafka_mock_cluster_bootstraps(w.cluster), BROKER_ALL},
        {"debug", "cgrp", BROKER_CONSUMER},
    };
    const struct broker_hooks hooks = {.opaque = &w, .log = on_log};
    assert_int_equal(broker_open(properties, 2, &hooks, &w.broker, NULL), BROKER_OK);
    atomic_store(&w.syncs, false);
    *state = &w;
    return 0;
}

static int tear_down(void **state)
{
    struct world *w = *state;
    broker_close(w->broker);
    rd_kafka_mock_cluster_destroy(w->cluster);
    rd_kafka_destroy(w->rk);
    return 0;
}

static struct broker_consumer *joining(struct world *w)
{
    static const char *const topics[] = {"t"};
    const struct broker_consumer_options options = {
        .group = "g", .topics = topics, .topic_count = 1};
    struct broker_consumer *c;
    assert_int_equal(broker_consumer_open(w->broker, &options, &c, NULL), BROKER_OK);
    int64_t until = clock_deadline_us(JOIN_MS * CLOCK_MS);
    while (!atomic_load(&w->syncs)) {
        assert_true(clock_mono_us() < until);
        assert_null(broker_poll(c, 1));
    }
    return c;
}

/* The group is rebalanced anew instead of giving the assignment, so many times. */
static void refuse_sync(struct world *w, size_t times)
{
    rd_kafka_resp_err_t errors[1000];
    assert_true(times <= sizeof errors / sizeof *errors);
    for (size_t i = 0; i < times; i++)
        errors[i] = RD_KAFKA_RESP_ERR_REBALANCE_IN_PROGRESS;
    rd_kafka_mock_push_request_errors_array(w->cluster, SYNC_GROUP, times, errors);
}

static uint64_t close_and_count_rebalances(struct world *w)
{
    struct broker_stats stats;
    broker_consumer_close(joining(w));
    broker_stats(w->broker, &stats);
    return stats.rebalances;
}

static void closing_waits_for_the_first_assignment(void **state)
{
    struct world *w = *state;
    rd_kafka_mock_broker_set_rtt(w->cluster, 1, 700); /* the answer to SyncGroup is on its way */
    assert_true(close_and_count_rebalances(w) > 0);
}

static void a_group_that_never_assigns_is_left_all_the_same(void **state)
{
    struct world *w = *state;
    refuse_sync(w, 1000);
    assert_int_equal(close_and_count_rebalances(w), 0);
}

/* This error resets the client's generation, so it looks as if it had never joined. */
static void closing_after_a_rejected_generation_does_not_abort(void **state)
{
    struct world *w = *state;
    for (int i = 0; i < 100; i++)
        rd_kafka_mock_push_request_errors(w->cluster, SYNC_GROUP, 1,
                                          RD_KAFKA_RESP_ERR_ILLEGAL_GENERATION);
    assert_int_equal(close_and_count_rebalances(w), 0);
}

struct member {
    struct broker_consumer *consumer;
    unsigned given, taken; /* partitions, so often */
};

static void on_given(void *opaque, const char *topic, int32_t partition)
{
    (void)topic, (void)partition;
    ((struct member *)opaque)->given++;
}

static void on_taken(void *opaque, const char *topic, int32_t partition, bool lost)
{
    (void)topic, (void)partition, (void)lost;
    ((struct member *)opaque)->taken++;
}

static void join(struct world *w, struct member *m, int group)
{
    static const char *const topics[] = {"t"};
    char name[8];
    (void)snprintf(name, sizeof name, "g%d", group);
    const struct broker_consumer_options options = {
        .group = name,
        .topics = topics,
        .topic_count = 1,
        .callbacks = {.opaque = m, .assigned = on_given, .revoked = on_taken}};
    assert_int_equal(broker_consumer_open(w->broker, &options, &m->consumer, NULL), BROKER_OK);
}

/* Polls those that have not come so far, until all have. */
static void poll_until(struct member *members, size_t n, bool taken)
{
    int64_t until = clock_deadline_us(2 * JOIN_MS * CLOCK_MS);
    for (size_t waiting = n; waiting > 0;) {
        assert_true(clock_mono_us() < until);
        waiting = 0;
        for (size_t i = 0; i < n; i++)
            if ((taken ? members[i].taken : members[i].given) == 0) {
                broker_record_free(broker_poll(members[i].consumer, 1));
                waiting++;
            }
    }
}

/* A member whose thread waits for something else (a database that does not answer) does not poll
 * while another one joins: what it was given lies before it when it is closed. */
static void closing_with_an_assignment_unserved_comes_back(void **state)
{
    struct world *w = *state;
    struct member first[PAIRS] = {{0}}, second[PAIRS] = {{0}};
    for (int i = 0; i < PAIRS; i++)
        join(w, &first[i], i);
    poll_until(first, PAIRS, false);
    for (int i = 0; i < PAIRS; i++)
        join(w, &second[i], i);
    poll_until(first, PAIRS, true); /* and from here on they are not polled */
    poll_until(second, PAIRS, false);
    alarm(END_S);
    for (int i = 0; i < PAIRS; i++)
        broker_consumer_close(first[i].consumer);
    for (int i = 0; i < PAIRS; i++)
        broker_consumer_close(second[i].consumer);
    alarm(0);
}

static void *wake_soon(void *consumer)
{
    usleep(100 * 1000);
    broker_consumer_wake(consumer);
    return NULL;
}

static void a_wake_ends_the_current_or_the_next_poll(void **state)
{
    struct world *w = *state;
    /* No answer from the broker may end the wait instead. */
    rd_kafka_mock_broker_set_rtt(w->cluster, 1, 2 * JOIN_MS);
    static const char *const topics[] = {"t"};
    const struct broker_consumer_options options = {
        .group = "g", .topics = topics, .topic_count = 1};
    struct broker_consumer *c;
    assert_int_equal(broker_consumer_open(w->broker, &options, &c, NULL), BROKER_OK);
    int64_t timeout_us = clock_deadline_us(JOIN_MS * CLOCK_MS);
    pthread_t waker;
    assert_true(thread_start(&waker, "waker", wake_soon, c));
    assert_null(broker_poll(c, JOIN_MS));
    thread_join(waker);
    broker_consumer_wake(c);
    assert_null(broker_poll(c, JOIN_MS));
    assert_true(clock_mono_us() < timeout_us);
    broker_consumer_close(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_wake_ends_the_current_or_the_next_poll, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(closing_after_a_rejected_generation_does_not_abort, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(closing_waits_for_the_first_assignment, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_group_that_never_assigns_is_left_all_the_same, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(closing_with_an_assignment_unserved_comes_back, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
