// Routes are shards for topics other than the results topic. Each has its own lease, producer and
// state topic, and they run on lanes of their own, so that a broken topic cannot delay results.
#include "outbox/relay/relay_int.h"

#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "broker/routes.h"
#include "fence/calls/routes.h"

enum { DECLARE_MS = 5000, CHECK_MS = 5000 };

static struct relay_destination *route_of(struct relay *relay, const struct route_row *row)
{
    size_t n = atomic_load(&relay->routes_n);
    for (size_t i = 0; i < n; i++) {
        // A restored database can give a topic another number.
        if (relay->routes[i]->shard == row->shard &&
            span_eq_text(row->topic, relay->routes[i]->topic)) {
            return relay->routes[i];
        }
    }
    if (n == RELAY_ROUTES_MAX) {
        log_event(LOG_ERROR, "relay.too_many_routes", LOG_SPAN("topic", row->topic));
        return NULL;
    }
    struct relay_destination *route = memory_new(1, sizeof *route);
    route->shard = row->shard;
    (void)snprintf(route->topic, sizeof route->topic, "%.*s", SPAN_ARG(row->topic));
    struct broker_topic state =
        broker_state_topic(relay->outbox->config->topics.prefix, route->topic);
    memcpy(route->state_topic, state.name, sizeof state.name);
    relay->routes[n] = route;
    atomic_store(&relay->routes_n, n + 1);
    return route;
}

void relay_learn_routes(struct relay *relay, struct fence *fence, struct arena *arena)
{
    struct route_row *rows = NULL;
    size_t n = 0;
    if (clock_mono_us() < relay->declare_us ||
        routes_declare(fence, relay->outbox->config, arena, &rows, &n) != OUTCOME_OK) {
        return;
    }
    relay->declare_us = clock_deadline_us(DECLARE_MS * CLOCK_MS);
    struct relay_destination **wanted = arena_array(arena, n + 1, sizeof *wanted);
    for (size_t i = 0; i < n; i++) {
        wanted[i] = route_of(relay, &rows[i]);
    }
    bool changed = false;
    for (size_t i = 0; i < atomic_load(&relay->routes_n); i++) {
        bool is_wanted = false;
        for (size_t k = 0; k < n; k++) {
            is_wanted = is_wanted || wanted[k] == relay->routes[i];
        }
        changed |= atomic_exchange(&relay->routes[i]->wanted, is_wanted) != is_wanted;
    }
    if (changed) {
        relay_wake_route_lanes(relay);
    }
}

void lane_adopt_routes(struct relay_lane *lane)
{
    struct relay *relay = lane->relay;
    size_t stride = relay->result_lanes_n, first = (size_t)lane->index - stride;
    for (size_t i = first + lane->shards_n * stride; i < atomic_load(&relay->routes_n);
         i += stride) {
        struct shard *s = &lane->shards[lane->shards_n];
        s->to = relay->routes[i];
        s->number = s->to->shard;
        (void)snprintf(s->name, sizeof s->name, "shard:%d", (int)s->number);
        (void)snprintf(s->transactional_id, sizeof s->transactional_id, "%s-topic-%s",
                       relay->results.state_topic, s->to->topic);
        LOCK_SCOPE(&lane->lock);
        lane->shards_n++;
    }
}

static enum broker_result check_exists(struct relay_lane *lane, const struct shard *s,
                                       struct broker_error *error)
{
    const char **names = NULL;
    size_t n = 0;
    enum broker_result result =
        broker_topic_names(lane->relay->outbox->broker, CHECK_MS, lane->arena, &names, &n, error);
    for (size_t i = 0; i < n && result == BROKER_OK; i++) {
        if (strcmp(names[i], s->to->topic) == 0) {
            return BROKER_OK;
        }
    }
    if (result == BROKER_OK) {
        error->for_a_person = true;
        (void)snprintf(error->text, sizeof error->text,
                       "the topic does not exist, or this login may not describe it");
    }
    return BROKER_RETRY;
}

static enum broker_result check_state_topic(struct relay *relay, const struct shard *s,
                                            struct broker_error *error)
{
    struct broker_topic topic =
        broker_state_topic(relay->outbox->config->topics.prefix, s->to->topic);
    struct broker_topic_state state = {0};
    enum broker_result result =
        broker_topics_check(relay->outbox->broker, &topic, 1, CHECK_MS, &state, error);
    if (result == BROKER_OK && !state.ok) {
        error->for_a_person = true;
        (void)snprintf(error->text, sizeof error->text, "%.200s: %.200s", topic.name, state.detail);
        return BROKER_RETRY;
    }
    return result;
}

enum turn route_check(struct relay_lane *lane, struct shard *s)
{
    struct broker_error error = {.text = ""};
    if (check_exists(lane, s, &error) != BROKER_OK ||
        (relay_exactly_once(lane->relay) &&
         check_state_topic(lane->relay, s, &error) != BROKER_OK)) {
        return shard_start_failed(lane, s, "topics", &error);
    }
    relay_look_at_retention(lane->relay, s->to);
    return TURN_WORKED;
}
