/* A partition is read even if librdkafka discards the operation that starts it.
 *
 * It does so when a pause or resume is numbered later but queued earlier. A debug message is logged
 * between numbering and queueing, so the log hook can force that order. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/clock.h"
#include "broker/broker.h"

#define TOPIC "holdfast.tasks"
#define PATIENCE_US (120 * CLOCK_SECOND)

static struct broker_mock *cluster;
static struct broker *broker;
static atomic_bool armed, starting, overtaken;
static _Atomic int64_t delay_us;

static void await_flag(atomic_bool *flag, int64_t timeout_us)
{
    int64_t deadline_us = clock_deadline_us(timeout_us);
    while (!atomic_load(flag) && clock_mono_us() < deadline_us)
        usleep(1000);
}

static void on_log(void *opaque, int level, const char *facility, const char *text)
{
    (void)opaque, (void)level, (void)facility;
    if (strstr(text, "Start consuming") && atomic_exchange(&armed, false)) {
        atomic_store(&starting, true);
        await_flag(&overtaken, delay_us);
        sleep(2); /* the other operation is queued just after its message */
    } else if (strstr(text, "Application resuming") && atomic_load(&armed)) {
        await_flag(&starting, CLOCK_SECOND);
    } else if (strstr(text, "Application pausing") && atomic_load(&starting)) {
        atomic_store(&overtaken, true);
    }
}

/* Delays the next start of a partition until a pause arrives, or for timeout_us. */
static void delay_next_start(int64_t timeout_us)
{
    delay_us = timeout_us;
    starting = overtaken = false;
    armed = true;
}

static int set_up(void **state)
{
    (void)state;
    struct broker_topic topics[BROKER_TOPIC_ROLES];
    broker_topics_of("holdfast.", 1, 1, topics);
    assert_int_equal(broker_mock_open(topics, BROKER_TOPIC_ROLES, &cluster, NULL), BROKER_OK);
    const struct broker_property properties[] = {
        {"bootstrap.servers", broker_mock_bootstrap(cluster), BROKER_ALL},
        {"debug", "topic", BROKER_CONSUMER},
    };
    const struct broker_hooks hooks = {.log = on_log};
    assert_int_equal(broker_open(properties, 2, &hooks, &broker, NULL), BROKER_OK);
    struct broker_producer *producer;
    assert_int_equal(broker_producer_open(broker, &producer, NULL), BROKER_OK);
    const struct broker_message message = {.topic = TOPIC, .value = SPAN_LIT("{}")};
    for (int i = 0; i < 2; i++)
        assert_int_equal(broker_produce(producer, &message, NULL, NULL, NULL), BROKER_OK);
    assert_int_equal(broker_flush(producer, 60000), BROKER_OK);
    broker_producer_close(producer);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    broker_close(broker);
    broker_mock_close(cluster);
    return 0;
}

static struct broker_consumer *join(const char *group)
{
    static const char *const topics[] = {TOPIC};
    const struct broker_consumer_options options = {
        .group = group, .topics = topics, .topic_count = 1, .monitored = true};
    struct broker_consumer *c;
    assert_int_equal(broker_consumer_open(broker, &options, &c, NULL), BROKER_OK);
    return c;
}

static void expect_record(struct broker_consumer *c, int64_t offset)
{
    struct broker_record *record = broker_poll(c, 60000);
    assert_non_null(record);
    assert_int_equal(record->offset, offset);
    broker_record_free(record);
}

static void an_assignment_does_not_discard_its_own_start(void **state)
{
    (void)state;
    delay_next_start(0);
    struct broker_consumer *c = join("assigned");
    expect_record(c, 0);
    assert_true(starting);
    broker_consumer_close(c);
}

static void only_a_stalled_consumer_is_replaced(void **state)
{
    (void)state;
    struct broker_consumer *idle = join("idle"), *paused = join("paused"), *busy = join("busy");
    expect_record(idle, 0);
    expect_record(idle, 1);
    expect_record(busy, 0);
    expect_record(paused, 0);
    broker_pause_all(paused);

    delay_next_start(PATIENCE_US);
    struct broker_consumer *stalled = join("stalled");
    int64_t deadline_us = clock_deadline_us(PATIENCE_US);
    while (!starting && clock_mono_us() < deadline_us)
        assert_null(broker_poll(stalled, 10));
    broker_pause_all(stalled);
    broker_resume_all(stalled);
    while (!broker_consumer_failed(stalled)) {
        assert_true(clock_mono_us() < deadline_us);
        assert_null(broker_poll(stalled, 100));
        assert_null(broker_poll(idle, 0));
        assert_null(broker_poll(paused, 0));
    }
    broker_consumer_close(stalled);
    struct broker_consumer *replacement = join("stalled");
    expect_record(replacement, 0);

    struct broker_consumer *healthy[] = {idle, paused, busy, replacement};
    for (size_t i = 0; i < COUNT_OF(healthy); i++) {
        assert_false(broker_consumer_failed(healthy[i]));
        broker_consumer_close(healthy[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_assignment_does_not_discard_its_own_start),
        cmocka_unit_test(only_a_stalled_consumer_is_replaced),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
