/* Sends and receives the wake-ups of ready runs. */
#include "pool/wake/wakeups_int.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/metric.h"
#include "base/startup.h"
#include "pool/pool_int.h"
#include "schemas/messages/intent.h"

/* A few wake-ups are enough for a backlog: a pod that finds work keeps claiming. */
#define FORWARD_WINDOW_US (100 * CLOCK_MS)
enum { FORWARD_MAX = 8 };
enum { POLL_IDLE_MS = 200 }; /* a record ends the wait at once */

void hint_publish(struct pool *p, const char *topic, struct uuid run_id, struct span value)
{
    char key[UUID_TEXT_SIZE];
    struct broker_message message = {
        .topic = topic,
        .partition = BROKER_BY_KEY,
        .key = span_of(uuid_format(run_id, key)),
        .value = value,
    };
    enum broker_result result = broker_produce(p->producer, &message, NULL, NULL, NULL);
    metric_add(METRIC_HINTS, LABELS(topic, broker_result_word(result)), 1);
}

void hint_others(struct pool *p, struct uuid run_id, int64_t epoch)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    struct wakeup wakeup = {run_id, epoch};
    hint_publish(p, p->wakeups_topic, run_id, wakeup_encode(&wakeup, arena));
}

void hint_run(struct pool *p, struct uuid run_id, int64_t epoch, struct span handler)
{
    struct hint hint = {run_id, epoch, capacity_handler(p->capacity, handler)};
    if (!p->cfg->pool.enabled || atomic_load(&p->stopping)) {
        hint_others(p, run_id, epoch);
        return;
    }
    bool room = !pool_is_full(p);
    if (room && capacity_is_limited(hint.handler)) {
        hints_nudge(p->hints);
    } else if (!room || !hints_add(p->hints, hint)) {
        hints_nudge(p->hints);
        hint_forward(p, run_id);
    }
}

/* Threads that start a window at the same time may send a few more, which is harmless. */
void hint_forward(struct pool *p, struct uuid run_id)
{
    struct forwarding *window = &p->forwarding;
    if (clock_mono_us() >= atomic_load(&window->until_us)) {
        atomic_store(&window->sent, 0);
        atomic_store(&window->until_us, clock_deadline_us(FORWARD_WINDOW_US));
    }
    if (atomic_fetch_add(&window->sent, 1) < FORWARD_MAX)
        hint_others(p, run_id, 0);
}

void pool_run_due(struct pool *p, struct uuid run_id, int64_t epoch)
{
    live_note_parked_result(p->live);
    if (pool_can_record(p))
        hint_run(p, run_id, epoch, SPAN_NULL);
    else
        hint_others(p, run_id, epoch);
}

static void hear(struct pool *p, struct arena *arena, struct broker_record *record)
{
    struct wakeup wakeup;
    struct json_error error;
    arena_reset(arena);
    metric_add(METRIC_RECORDS, LABELS(record->topic), 1);
    if (!wakeup_decode(record->value, arena, &wakeup, &error))
        log_event(LOG_WARN, "wakeup.not_understood", LOG_TEXT("topic", record->topic),
                  LOG_INT("partition", record->partition), LOG_INT("offset", record->offset));
    else if (wakeup.epoch == 0 ||
             !hints_add(p->hints, (struct hint){wakeup.run_id, wakeup.epoch, NULL}))
        hints_nudge(p->hints);
    broker_done(record); /* a hint is acknowledged when heard: what it points to is in PostgreSQL */
    broker_record_free(record);
}

void *wakeups_run(void *pool)
{
    startup_wait();
    struct pool *p = pool;
    const char *topic = p->wakeups_topic;
    struct broker_consumer_options options = {
        .group = p->wakeups_group, .topics = &topic, .topic_count = 1, .long_poll = true};
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    while (!atomic_load(&p->stopping)) {
        struct broker_consumer *consumer;
        struct broker_error error;
        if (broker_consumer_open(p->broker, &options, &consumer, &error) != BROKER_OK) {
            log_event(LOG_WARN, "wakeups.wait_for_kafka", LOG_TEXT("detail", error.text));
            pool_sleep_until(p, pool_wakes(p), clock_deadline_us(CLOCK_SECOND));
            continue;
        }
        while (!atomic_load(&p->stopping) && !broker_consumer_failed(consumer)) {
            struct broker_record *record = broker_poll(consumer, POLL_IDLE_MS);
            if (record != NULL)
                hear(p, arena, record);
        }
        broker_consumer_close(consumer);
    }
    return NULL;
}
