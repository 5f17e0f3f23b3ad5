// outbox/relay/relay.c: the lanes: which shards are held, whose turn it is, how long to wait.
#include "outbox/relay/relay_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/metric.h"
#include "base/startup.h"
#include "base/uuid.h"

enum {
    CONNECT_MS = 1000,
    CHECK_AGAIN_MS = 2000,
    IDLE_FIRST_US = 5000, // the first wait of an idle lane; doubles up to relay.interval_ms
    LINGER_FROM_EVENTS = 16,
    LINGER_PER_EVENT_US = 400,
    LINGER_MOST_US = 100 * 1000,
    SILENCE_US = 2 * 1000 * 1000,
    SILENT_FACTOR = 8,
    ALONE_US = 500 * 1000,
    CATCH_UP_US = 1000 * 1000,
    FIRST_LIMIT = 16, // events may be large; it doubles while they are not
};

bool relay_exactly_once(const struct relay *relay)
{
    return relay->outbox->config->relay.mode == RELAY_EXACTLY_ONCE;
}

void shard_later(struct shard *s, int64_t ms)
{
    s->again_us = clock_deadline_us(ms * CLOCK_MS);
}

struct ledger_shard shard_holder(const struct relay_lane *lane, const struct shard *s)
{
    return (struct ledger_shard){
        .shard = s->number, .owner = lane->relay->outbox->session, .epoch = s->epoch};
}

// ---- leases ----

static void enter(struct relay_lane *lane, struct shard *s, enum shard_state state)
{
    struct relay *relay = lane->relay;
    if (!lane->routes) { // they count neither for the pod's share nor for its readiness
        atomic_fetch_add(&relay->shards_held, (state != SHARD_FREE) - (s->state != SHARD_FREE));
        atomic_fetch_add(&relay->shards_starting,
                         (state == SHARD_STARTING) - (s->state == SHARD_STARTING));
        metric_set(METRIC_SHARDS_HELD, NO_LABELS, (double)atomic_load(&relay->shards_held));
    }
    s->checked = false;
    s->again_us = s->gate_wait_ms = 0;
    s->delete_due_us = 0;
    s->published_n = 0; // what was not deleted the start procedure finds
    s->mark = (struct relay_mark){0};
    shard_forget_search(s);
    shard_forget_settling(s);
    LOCK_SCOPE(&lane->lock);
    s->state = state;
}

static void set_epoch(struct relay_lane *lane, struct shard *s, int64_t epoch)
{
    LOCK_SCOPE(&lane->lock);
    s->epoch = epoch;
}

static void lose(struct relay_lane *lane, struct shard *s)
{
    broker_txn_close(s->txn);
    s->txn = NULL;
    enter(lane, s, SHARD_FREE);
    shard_later(s, lane->relay->outbox->config->relay.shard_ttl_ms / 2);
    log_event(LOG_INFO, "relay.shard_lost", LOG_INT("shard", s->number),
              LOG_INT("epoch", s->epoch));
}

// It holds more than its share: another pod has less.
static bool has_surplus(const struct relay *relay)
{
    return atomic_load(&relay->shards_held) - atomic_load(&relay->shards_leaving) >
           atomic_load(&relay->share);
}

// Lanes let go side by side, and together no more than the surplus.
static bool begin_to_let_go(struct relay *relay)
{
    int leaving = atomic_load(&relay->shards_leaving);
    do {
        if (atomic_load(&relay->shards_held) - leaving <= atomic_load(&relay->share)) {
            return false;
        }
    } while (!atomic_compare_exchange_weak(&relay->shards_leaving, &leaving, leaving + 1));
    return true;
}

static void release(struct relay_lane *lane, struct shard *s)
{
    broker_txn_close(s->txn);
    s->txn = NULL;
    struct fence_service answer;
    (void)!fence_service_release(lane->lane, span_of(s->name), lane->relay->outbox->session,
                                 s->epoch, lane->arena, &answer);
    enter(lane, s, SHARD_FREE);
}

static void let_go(struct relay_lane *lane, struct shard *s)
{
    release(lane, s);
    atomic_fetch_sub(&lane->relay->shards_leaving, 1);
    shard_later(s, lane->relay->outbox->config->relay.shard_ttl_ms);
    log_event(LOG_INFO, "relay.shard_let_go", LOG_INT("shard", s->number),
              LOG_INT("share", atomic_load(&lane->relay->share)));
}

static bool route_leaves(const struct shard *s)
{
    return s->gives_up || !atomic_load(&s->to->wanted);
}

static void acquire(struct relay_lane *lane, struct shard *s)
{
    if (lane->routes && !atomic_load(&s->to->wanted)) {
        return;
    }
    if (!lane->routes && !relay_topic_is_good(lane->relay)) {
        atomic_store(&lane->relay->failing, true); // it goes on not to count
        shard_later(s, CHECK_AGAIN_MS);
        return;
    }
    if (!lane->routes &&
        atomic_load(&lane->relay->shards_held) >= atomic_load(&lane->relay->share)) {
        shard_later(s, lane->relay->outbox->config->relay.shard_ttl_ms / 4);
        return;
    }
    const struct config_relay *config = &lane->relay->outbox->config->relay;
    int64_t interval_ms = config->shard_ttl_ms / (lane->routes ? 1 : 4);
    struct fence_service answer;
    if (!poll_admit(&s->poll, s->name, interval_ms * CLOCK_MS) ||
        fence_service_acquire(lane->lane, span_of(s->name), lane->relay->outbox->session,
                              config->shard_ttl_ms, lane->arena, &answer) != OUTCOME_OK ||
        answer.outcome != OUTCOME_ACQUIRED) {
        uint32_t random = 0; // pods that wait for the same shard should not ask in step
        uuid_random_bytes(&random, sizeof random);
        shard_later(s, interval_ms + (int64_t)(random % 256));
        return;
    }
    set_epoch(lane, s, answer.epoch);
    s->limit = config->batch < FIRST_LIMIT ? (int32_t)config->batch : FIRST_LIMIT;
    s->count_us = s->hidden_us = 0;
    s->gives_up = false;
    shard_works(lane, s); // as far as is known
    enter(lane, s, SHARD_STARTING);
    log_event(LOG_INFO, "relay.shard_acquired", LOG_INT("shard", s->number),
              LOG_INT("epoch", s->epoch));
}

enum turn shard_regain(struct relay_lane *lane, struct shard *s)
{
    int64_t ttl_ms = lane->relay->outbox->config->relay.shard_ttl_ms;
    struct fence_service answer;
    enum outcome outcome = fence_service_acquire(
        lane->lane, span_of(s->name), lane->relay->outbox->session, ttl_ms, lane->arena, &answer);
    if (outcome != OUTCOME_OK || answer.outcome != OUTCOME_ACQUIRED) {
        return TURN_LOST;
    }
    bool alone = answer.epoch <= s->epoch + 1;
    set_epoch(lane, s, answer.epoch);
    return alone ? TURN_WORKED : TURN_RESTART;
}

static void give_back(struct relay_lane *lane, struct shard *s)
{
    if (s->state != SHARD_FREE) {
        release(lane, s);
    }
    free(s->hiding.by_partition);
    free(s->bookmark.offsets);
    free(s->omitted);
    free(s->published_seqs);
    free(s->published_ids);
}

// ---- a lane's round ----

static enum turn take_turn(struct relay_lane *lane, struct shard *s)
{
    if (s->again_us > clock_mono_us()) {
        return TURN_LATER;
    }
    switch (s->state) {
    case SHARD_FREE:
        acquire(lane, s);
        return s->state == SHARD_FREE ? TURN_LATER : TURN_WORKED;
    case SHARD_STARTING:
    case SHARD_RUNNING:
        if (lane->routes && route_leaves(s)) {
            release(lane, s);
            shard_later(s, 2 * lane->relay->outbox->config->relay.shard_ttl_ms);
            return TURN_LATER;
        }
        if (!lane->routes && begin_to_let_go(lane->relay)) {
            let_go(lane, s);
            return TURN_LATER;
        }
        // Those that publish go together: a running one that comes here has to wait.
        return s->state == SHARD_STARTING ? shard_start(lane, s) : TURN_LATER;
    }
    CHECK(false);
    return TURN_LATER;
}

// What a turn came to. True: come again at once.
static bool after_turn(struct relay_lane *lane, struct shard *s, enum shard_state before,
                       enum turn t)
{
    switch (t) {
    case TURN_WORKED:
        if (before == SHARD_STARTING && s->state == SHARD_STARTING) {
            enter(lane, s, SHARD_RUNNING);
        }
        return true;
    case TURN_RESTART:
        broker_txn_close(s->txn);
        s->txn = NULL;
        if (s->state != SHARD_FREE) {
            int64_t again_us = s->again_us;
            enter(lane, s, SHARD_STARTING);
            s->again_us = again_us;
        }
        return true;
    case TURN_LOST:
        if (s->state != SHARD_FREE) {
            lose(lane, s);
        }
        return false;
    case TURN_IDLE:
    case TURN_LATER:
        return false;
    }
    CHECK(false);
    return false;
}

static bool publishes_now(const struct relay_lane *lane, const struct shard *s)
{
    return s->state == SHARD_RUNNING && s->again_us <= clock_mono_us() &&
           !(lane->routes ? route_leaves(s) : has_surplus(lane->relay));
}

static bool turn(struct relay_lane *lane, struct shard *s)
{
    enum shard_state before = s->state;
    arena_reset(lane->arena);
    lane_alive(lane);
    return after_turn(lane, s, before, take_turn(lane, s));
}

// A transaction costs far more than an event, so a busy lane lets events gather, unless a full
// batch is waiting. The pause grows with the last batch: a light load is published at once.
static void linger(struct relay_lane *lane)
{
    int64_t gather_us = ((int64_t)lane->read_n - LINGER_FROM_EVENTS) * LINGER_PER_EVENT_US;
    gather_us = gather_us < LINGER_MOST_US ? gather_us : LINGER_MOST_US;
    int64_t deadline = lane->worked_us + (lane->behind ? 0 : gather_us);
    LOCK_SCOPE(&lane->lock);
    while (!atomic_load(&lane->relay->stop) && clock_mono_us() < deadline &&
           condition_wait_until(&lane->told, &lane->lock, deadline)) {
    }
}

// A pod announces its own events, so frequent polls pay only if somebody else writes some.
static bool expects_others(const struct relay_lane *lane)
{
    int64_t last_us = atomic_load(&lane->relay->pods) > 1 ? lane->worked_us : lane->unannounced_us;
    return clock_mono_us() - last_us <= SILENCE_US;
}

static bool publish_together(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    bool worked = false;
    linger(lane);
    arena_reset(lane->arena);
    lane_alive(lane);
    lane_publish(lane, batches, n);
    for (size_t i = 0; i < n; i++) {
        struct relay_batch *b = &batches[i];
        bool drained = b->turn == TURN_WORKED && b->drained;
        if (drained) {
            lane->worked_us = clock_mono_us();
        }
        bool again = after_turn(lane, b->shard, SHARD_RUNNING, b->turn);
        worked = worked || (again && (!drained || expects_others(lane)));
    }
    return worked;
}

// While others write events, a shard is looked at every relay.interval_ms; otherwise more rarely
// (an idle pod costs next to nothing), and at once when this process committed something.
static int64_t wait_us(struct relay_lane *lane)
{
    int64_t longest = lane->relay->outbox->config->relay.interval_ms * CLOCK_MS;
    if (!expects_others(lane)) {
        longest *= SILENT_FACTOR;
        // The events of other pods are results that somebody waits for.
        bool alone = atomic_load(&lane->relay->pods) == 1;
        bool idle = alone && clock_mono_us() - lane->worked_us > SILENCE_US;
        return idle && longest < ALONE_US ? ALONE_US : longest;
    }
    int64_t wait = lane->idle_us < longest ? lane->idle_us : longest;
    lane->idle_us = lane->idle_us < longest ? lane->idle_us * 2 : longest;
    return wait;
}

// Also ends when a shard's time comes that had not come at the start of the round, round_us.
static void wait_for_work(struct relay_lane *lane, int64_t round_us)
{
    int64_t deadline = clock_deadline_us(wait_us(lane));
    for (size_t i = 0; i < lane->shards_n; i++) {
        const struct shard *s = &lane->shards[i];
        const int64_t due[] = {s->deferred_until_us, s->again_us, s->delete_due_us};
        for (size_t k = 0; k < COUNT_OF(due); k++) {
            deadline = due[k] > round_us && due[k] < deadline ? due[k] : deadline;
        }
    }
    lane_rests(lane, deadline);
    LOCK_SCOPE(&lane->lock);
    do {
        if (lane->starts_due_us != 0 && lane->starts_due_us < deadline) {
            deadline = lane->starts_due_us;
        }
    } while (!atomic_load(&lane->look) && condition_wait_until(&lane->told, &lane->lock, deadline));
    lane->defer_until_us = lane->starts_due_us;
    lane->starts_due_us = 0;
    lane->notified = atomic_exchange(&lane->look, false) || lane->defer_until_us != 0;
    if (lane->notified) {
        lane->idle_us = IDLE_FIRST_US;
        log_event(LOG_DEBUG, "relay.told", LOG_INT("lane", lane->index));
    }
}

static int by_max_age(const void *a, const void *b)
{
    const struct shard *x = ((const struct relay_batch *)a)->shard;
    const struct shard *y = ((const struct relay_batch *)b)->shard;
    int64_t p = relay_max_age(x).v, q = relay_max_age(y).v;
    return p != q ? (p > q) - (p < q) : x->number - y->number;
}

// How many of the batches share one read, which has a single age limit.
static size_t together(const struct relay_lane *lane, const struct relay_batch *batches, size_t n)
{
    size_t k = 1;
    // An event that PostgreSQL cannot read or delete holds up its own shard only.
    while (k < n && !fence_is_careful(lane->lane) &&
           relay_max_age(batches[k].shard).v == relay_max_age(batches[0].shard).v) {
        k++;
    }
    return k;
}

// The turns of the shards that do not publish now. True: come again at once.
static bool take_turns(struct relay_lane *lane)
{
    bool worked = false;
    broker_share_readers(true);
    for (size_t i = 0; i < lane->shards_n && !atomic_load(&lane->relay->stop); i++) {
        if (!publishes_now(lane, &lane->shards[i])) {
            worked = turn(lane, &lane->shards[i]) || worked;
        }
    }
    return worked;
}

static bool publish_running(struct relay_lane *lane)
{
    bool worked = false;
    size_t n = 0;
    for (size_t i = 0; i < lane->shards_n; i++) {
        if (publishes_now(lane, &lane->shards[i])) {
            lane->batches[n++] = (struct relay_batch){.shard = &lane->shards[i]};
        }
    }
    if (lane->routes) {
        qsort(lane->batches, n, sizeof *lane->batches, by_max_age);
    }
    for (size_t at = 0, k; at < n && !atomic_load(&lane->relay->stop); at += k) {
        k = together(lane, lane->batches + at, n - at);
        worked = publish_together(lane, lane->batches + at, k) || worked;
    }
    return worked;
}

static bool has_starting_shard(const struct relay_lane *lane)
{
    for (size_t i = 0; i < lane->shards_n; i++) {
        if (lane->shards[i].state == SHARD_STARTING) {
            return true;
        }
    }
    return false;
}

static void round_of(struct relay_lane *lane)
{
    int64_t round_us = clock_mono_us();
    bool worked = take_turns(lane);
    // Starts can wait and repeat for long. Shards with a backlog get as much time, not one batch.
    int64_t spent_us = clock_mono_us() - round_us;
    int64_t until_us = clock_deadline_us(spent_us < CATCH_UP_US ? spent_us : CATCH_UP_US);
    for (bool again = true; again;) {
        again = publish_running(lane);
        worked = worked || again;
        again = again && lane->behind && clock_mono_us() < until_us;
    }
    broker_share_readers(has_starting_shard(lane));
    lane->defer_until_us = 0;
    if (worked) {
        lane->idle_us = IDLE_FIRST_US;
        lane->worked_us = clock_mono_us();
    } else {
        wait_for_work(lane, round_us);
    }
}

// ---- a lane's life ----

static void make_shards(struct relay_lane *lane, int32_t shards)
{
    struct relay *relay = lane->relay;
    lane->shards = memory_new((size_t)shards, sizeof *lane->shards);
    lane->batches = memory_new((size_t)shards, sizeof *lane->batches);
    for (int32_t number = lane->index; number < shards; number += (int32_t)relay->result_lanes_n) {
        struct shard *s = &lane->shards[lane->shards_n++];
        s->number = s->partition = number;
        s->to = &relay->results;
        (void)snprintf(s->name, sizeof s->name, "shard:%d", (int)number);
        (void)snprintf(s->transactional_id, sizeof s->transactional_id, "%s-%d",
                       relay->results.state_topic, (int)number);
    }
}

static bool open_shards(struct relay_lane *lane)
{
    struct server_row facts = {.shards = 0};
    enum outcome outcome = fence_connect(lane->lane, CONNECT_MS * CLOCK_MS);
    if (outcome == OUTCOME_OK) {
        outcome = ledger_facts(lane->lane, lane->arena, &facts);
    }
    if (outcome != OUTCOME_OK) {
        log_event(LOG_WARN, "relay.waits_for_database", LOG_OUTCOME(outcome),
                  LOG_TEXT("detail", fence_error(lane->lane)));
        return false;
    }
    atomic_store(&lane->relay->shards, facts.shards);
    if (facts.shards < 1 || facts.shards > RELAY_SHARDS_MAX || !relay_topic_is_good(lane->relay)) {
        return false;
    }
    if (span_eq_text(facts.failover_mode, "strict")) {
        atomic_store(&lane->relay->strict, true);
    }
    atomic_store(&lane->relay->facts_known, true);
    relay_look_at_retention(lane->relay, &lane->relay->results);
    LOCK_SCOPE(&lane->lock);
    make_shards(lane, facts.shards);
    atomic_fetch_add(&lane->relay->lanes_connected, 1);
    return true;
}

static void wait_before_retry(struct relay_lane *lane, int64_t wait_us)
{
    int64_t deadline = clock_deadline_us(wait_us);
    LOCK_SCOPE(&lane->lock);
    while (!atomic_load(&lane->relay->stop) &&
           condition_wait_until(&lane->told, &lane->lock, deadline)) {
    }
}

// Needs no database connection until it has a route.
static void serve_routes(struct relay_lane *lane)
{
    struct relay *relay = lane->relay;
    lock_take(&lane->lock);
    lane->shards = memory_new(RELAY_ROUTES_MAX, sizeof *lane->shards);
    lane->batches = memory_new(RELAY_ROUTES_MAX, sizeof *lane->batches);
    while (!atomic_load(&relay->stop) &&
           atomic_load(&relay->routes_n) <= (size_t)lane->index - relay->result_lanes_n) {
        atomic_store(&lane->look, true); // spares it the wake-up of every commit
        (void)condition_wait_until(&lane->told, &lane->lock, CLOCK_FOREVER);
    }
    lock_drop(&lane->lock);
    // A lane of the results topic finds out first whether the installation is strict.
    while (!atomic_load(&relay->stop) && !atomic_load(&relay->facts_known)) {
        wait_before_retry(lane, IDLE_FIRST_US * 10);
    }
    while (!atomic_load(&relay->stop)) {
        lane_adopt_routes(lane);
        round_of(lane);
    }
}

static void *lane_thread(void *argument)
{
    startup_wait();
    struct relay_lane *lane = argument;
    CHECK(fence_open_essential(lane->relay->outbox->config, "relay", 0, &lane->lane) == OUTCOME_OK);
    if (lane->routes) {
        serve_routes(lane);
    }
    while (!atomic_load(&lane->relay->stop) && !open_shards(lane)) {
        arena_reset(lane->arena);
        wait_before_retry(lane, CHECK_AGAIN_MS * CLOCK_MS);
    }
    // With fewer shards than lanes, a spare lane ends here and frees its connection.
    while (lane->shards_n > 0 && !atomic_load(&lane->relay->stop)) {
        round_of(lane);
    }
    broker_share_readers(false);
    lane_delete_published(lane);
    for (size_t i = 0; i < lane->shards_n; i++) {
        give_back(lane, &lane->shards[i]);
    }
    broker_producer_close(lane->producer);
    fence_close(lane->lane);
    return NULL;
}

// ---- the relay ----

// Told already and not awake yet: whoever commits often does not take the lock each time.
static void tell(struct relay_lane *lane)
{
    if (atomic_load(&lane->look) && !atomic_load(&lane->relay->stop)) {
        return;
    }
    LOCK_SCOPE(&lane->lock);
    atomic_store(&lane->look, true);
    condition_signal(&lane->told);
}

void relay_notify(struct relay *relay)
{
    for (size_t i = 0; relay != NULL && i < relay->lanes_n; i++) {
        tell(&relay->lanes[i]);
    }
}

// Reading now would only defer them, and most runs end before that time is over.
void relay_notify_starts(struct relay *relay)
{
    for (size_t i = 0; relay != NULL && i < relay->lanes_n; i++) {
        struct relay_lane *lane = &relay->lanes[i];
        LOCK_SCOPE(&lane->lock);
        if (lane->starts_due_us == 0 && !atomic_load(&lane->look)) {
            lane->starts_due_us = clock_deadline_us(RELAY_DEFER_MS * CLOCK_MS);
            condition_signal(&lane->told);
        }
    }
}

void relay_wake_route_lanes(struct relay *relay)
{
    for (size_t i = relay->result_lanes_n; i < relay->lanes_n; i++) {
        LOCK_SCOPE(&relay->lanes[i].lock);
        atomic_store(&relay->lanes[i].look, true);
        condition_signal(&relay->lanes[i].told);
    }
}

enum outcome relay_start(struct outbox *outbox, struct relay **ret, const char **ret_reason)
{
    (void)ret_reason;
    const struct config *config = outbox->config;
    struct relay *relay = memory_new(1, sizeof *relay);
    relay->outbox = outbox;
    atomic_init(&relay->share, RELAY_SHARDS_MAX); // until it is known
    atomic_init(&relay->strict, config->failover.mode == FAILOVER_STRICT);
    (void)snprintf(relay->results.topic, OUTBOX_TOPIC_SIZE, "%sresults", config->topics.prefix);
    (void)snprintf(relay->results.state_topic, OUTBOX_TOPIC_SIZE, "%srelay",
                   config->topics.prefix);
    (void)snprintf(relay->source, OUTBOX_TOPIC_SIZE, "/holdfast/%s", config->postgres.schema);
    relay->result_lanes_n = (size_t)config->relay.lanes;
    relay->lanes_n = 2 * relay->result_lanes_n;
    relay->lanes = memory_new(relay->lanes_n, sizeof *relay->lanes);
    for (size_t i = 0; i < relay->lanes_n; i++) {
        struct relay_lane *lane = &relay->lanes[i];
        lane->relay = relay;
        lane->index = (int)i;
        lane->routes = i >= relay->result_lanes_n;
        lane->arena = arena_new();
        lane->idle_us = IDLE_FIRST_US;
        lock_init(&lane->lock);
        condition_init(&lane->told);
    }
    for (size_t i = 0; i < relay->lanes_n; i++) {
        outbox_thread(&relay->lanes[i].thread, "relay", lane_thread, &relay->lanes[i]);
    }
    lock_init(&relay->keeper_lock);
    condition_init(&relay->keeper_told);
    outbox_thread(&relay->keeper, "relay keeper", relay_keeper, relay);
    *ret = relay;
    return OUTCOME_OK;
}

void relay_health(struct relay *relay, struct outbox_health *ret)
{
    if (relay == NULL) {
        return;
    }
    ret->relay_connected = (size_t)atomic_load(&relay->lanes_connected) == relay->result_lanes_n;
    ret->shards_held = atomic_load(&relay->shards_held);
    ret->shards_recovering = atomic_load(&relay->shards_starting);
}

void relay_stop(struct relay *relay)
{
    if (relay == NULL) {
        return;
    }
    atomic_store(&relay->stop, true);
    relay_notify(relay);
    lock_take(&relay->keeper_lock);
    condition_signal(&relay->keeper_told);
    lock_drop(&relay->keeper_lock);
    for (size_t i = 0; i < relay->lanes_n; i++) {
        thread_join(relay->lanes[i].thread);
    }
    thread_join(relay->keeper);
    condition_destroy(&relay->keeper_told);
    lock_destroy(&relay->keeper_lock);
    for (size_t i = 0; i < relay->lanes_n; i++) {
        struct relay_lane *lane = &relay->lanes[i];
        arena_free(lane->arena);
        free(lane->batches);
        free(lane->hiding.by_partition);
        free(lane->shards);
        condition_destroy(&lane->told);
        lock_destroy(&lane->lock);
    }
    for (size_t i = 0; i < atomic_load(&relay->routes_n); i++) {
        free(relay->routes[i]);
    }
    free(relay->lanes);
    free(relay);
}
