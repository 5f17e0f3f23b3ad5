// outbox/relay/relay_ends.c: Kafka's word that a transaction has ended is not enough (broker.h):
// where a partition had no leader at that instant it is open still, and shares the fate of the same
// producer's next one there. So rows are deleted once all of their batch has ended, and a start
// ends what earlier transactions have left.
//
// A transaction of somebody else that began earlier in the same partition hides whether ours has
// ended. Mostly it takes milliseconds; one that lasts longer than any may is nobody's any more, and
// is not waited for until it is gone.
#include "outbox/relay/relay_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/problems.h"
#include "broker/history.h"

enum {
    WAIT_MS = 100, // in the lane's round; what has not ended then is asked about again
    AGAIN_MS = 20,
    NO_ANSWER_MS = 500,
    OWN_MS = 3000, // it takes milliseconds where Kafka has not forgotten it
    LOOK_MS = 200, // at a start
    SETTINGS_MS = 2000,
    ABORT_MS = 3000,
    ABORT_LONGEST_WAIT_MS = 60000,
    REAPER_MS = 15000, // after its time-out: Kafka looks for such ones every 10 s
};

// ---- others' transactions ----

// Another producer may have a longer timeout than the relay. Its transaction hangs only once it has
// outlasted the longest that the brokers allow.
static void report_open(const struct relay_lane *lane, const struct shard *s, int32_t partition,
                        struct relay_hiding *h)
{
    const char *topic = s->to->topic;
    if (h->longest_ms == 0) {
        h->longest_ms = broker_longest_transaction_ms(lane->relay->outbox->broker, SETTINGS_MS);
        log_event(LOG_WARN, "relay.result_unreadable", LOG_TEXT("topic", topic),
                  LOG_INT("partition", partition), LOG_INT("offset", h->from),
                  LOG_TEXT("detail", "another producer's open transaction blocks consumers at this "
                                     "offset until it ends"));
    }
    if (clock_mono_us() - h->since_us < (h->longest_ms + REAPER_MS) * CLOCK_MS) {
        problem_note("relay.result_unreadable", LOG_TEXT("topic", topic));
        return;
    }
    const char *command = arena_printf(
        lane->arena, "kafka-transactions.sh abort --topic %s --partition %d --start-offset %lld",
        topic, (int)partition, (long long)h->from);
    if (h->hangs) {
        problem_note("relay.transaction_hangs", LOG_TEXT("topic", topic),
                     LOG_TEXT("detail", command));
    } else {
        log_event(LOG_ERROR, "relay.transaction_hangs", LOG_TEXT("topic", topic),
                  LOG_TEXT("detail", command));
    }
    h->hangs = true;
}

bool lane_outlasted(struct relay_lane *lane, struct shard *s, int32_t partition, int64_t from)
{
    struct relay_hidings *all = lane->routes ? &s->hiding : &lane->hiding;
    size_t n = (size_t)partition + 1;
    if (n > all->n) {
        all->by_partition = memory_resize(all->by_partition, n, sizeof *all->by_partition);
        memset(all->by_partition + all->n, 0, (n - all->n) * sizeof *all->by_partition);
        all->n = n;
    }
    struct relay_hiding *h = &all->by_partition[partition];
    int64_t now = clock_mono_us();
    if (h->since_us == 0 || h->from != from) {
        *h = (struct relay_hiding){.from = from, .since_us = now};
    }
    int64_t longest_ms = lane->relay->outbox->config->relay.transaction_timeout_ms + REAPER_MS;
    if (now - h->since_us < longest_ms * CLOCK_MS) {
        return false;
    }
    report_open(lane, s, partition, h);
    return true;
}

// ---- a batch ----

static enum turn judge(struct relay_lane *lane, struct shard *s, const struct broker_open_end *end)
{
    bool result = strcmp(end->topic, s->to->topic) == 0;
    if (strcmp(end->topic, lane->relay->outbox->dead_letters_topic) == 0) {
        return TURN_WORKED; // a recovery does not read it, and would repeat the dead letter
    }
    if (!result && s->hidden_us != 0) {
        return TURN_WORKED; // hidden for good, known since the start: Kafka's word is all there is
    }
    if (result && end->stable < end->first) {
        if (!lane_outlasted(lane, s, end->partition, end->stable)) {
            return TURN_LATER;
        }
        s->foreign = (struct relay_foreign){true, end->partition, end->stable};
        return TURN_WORKED;
    }
    if (clock_mono_us() - s->published_us < OWN_MS * CLOCK_MS) {
        return TURN_LATER;
    }
    struct broker_error error = {.text = ""};
    (void)snprintf(error.text, sizeof error.text,
                   "%s partition %d: committed, and offset %lld cannot be read", end->topic,
                   (int)end->partition, (long long)end->first);
    return shard_unclear(lane, s, "readable", BROKER_UNKNOWN, &error);
}

static void no_answer(struct relay_lane *lane, struct relay_batch *b,
                      const struct broker_error *error)
{
    log_event(LOG_WARN, "relay.delete_waits", LOG_INT("shard", b->shard->number),
              LOG_TEXT("detail", error->text));
    shard_failed(lane, b->shard);
    shard_later(b->shard, NO_ANSWER_MS);
    b->turn = TURN_LATER;
}

// A partition that does not answer is a matter of those who wrote there.
static void await_ends(struct relay_lane *lane, struct relay_batch **asked, size_t n, int wait_ms)
{
    struct broker_txn **txns = arena_array(lane->arena, n, sizeof(struct broker_txn *));
    for (size_t i = 0; i < n; i++) {
        txns[i] = asked[i]->shard->txn;
    }
    struct broker_open_end *ends CLEANUP(memory_drop) = NULL;
    size_t ends_n = 0;
    struct broker_error error = {.text = ""};
    if (broker_txns_await_ends(txns, n, wait_ms, &ends, &ends_n, &error) != BROKER_OK) {
        for (size_t i = 0; i < n && n > 1; i++) {
            lane_alive(lane);
            await_ends(lane, asked + i, 1, 0);
        }
        if (n == 1) {
            no_answer(lane, asked[0], &error);
        }
        return;
    }
    for (size_t i = 0; i < ends_n; i++) {
        struct relay_batch *b = asked[ends[i].txn];
        if (b->turn != TURN_RESTART) {
            enum turn turn = judge(lane, b->shard, &ends[i]);
            b->turn = turn == TURN_WORKED ? b->turn : turn;
        }
    }
    for (size_t i = 0; i < n; i++) {
        asked[i]->shard->published_ended = asked[i]->turn == TURN_WORKED;
        if (asked[i]->turn == TURN_LATER) {
            shard_later(asked[i]->shard, AGAIN_MS);
        }
    }
}

void batches_await_ends(struct relay_lane *lane, struct relay_batch *batches, size_t n)
{
    struct relay_batch **asked = arena_array(lane->arena, n, sizeof(struct relay_batch *));
    size_t asked_n = 0;
    int wait_ms = 0;
    for (size_t i = 0; i < n; i++) {
        const struct shard *s = batches[i].shard;
        if (batches[i].turn == TURN_WORKED && !s->published_ended) {
            bool first = clock_mono_us() - s->published_us < WAIT_MS * CLOCK_MS;
            wait_ms = first ? WAIT_MS : wait_ms;
            asked[asked_n++] = &batches[i];
        }
    }
    if (asked_n > 0) {
        await_ends(lane, asked, asked_n, wait_ms);
    }
}

// ---- a start ----

void shard_forget_settling(struct shard *s)
{
    broker_ends_clear(&s->settling.ends);
    s->settling = (struct relay_settling){.done = false};
}

// By a transaction over all of the topic, which is aborted. What it takes with it of a batch that
// is committed is found missing by a recovery, and published again.
static enum turn abort_forgotten(struct relay_lane *lane, struct shard *s, bool undeleted,
                                 bool *ret_doubted)
{
    struct broker_error error = {.text = ""};
    if (undeleted && !*ret_doubted) {
        enum turn turn = shard_tell_doubt(lane, s, true);
        if (turn != TURN_WORKED) {
            return turn;
        }
        *ret_doubted = true;
    }
    return broker_txn_end_forgotten(s->txn, s->to->state_topic, s->partition,
                                    s->to->topic, ABORT_MS, &error) == BROKER_OK
               ? TURN_WORKED
               : shard_start_failed(lane, s, "end_forgotten", &error);
}

// Others' transactions are under way all the time, and those of a pod that died until each of its
// shards was taken over. What hides the topic for longer may be the shard's own.
static enum turn while_hidden(struct relay_lane *lane, struct shard *s, bool undeleted,
                              bool *ret_doubted)
{
    struct relay_settling *t = &s->settling;
    if (t->wait_ms == 0) {
        t->wait_ms = 1000 + 2 * lane->relay->outbox->config->relay.shard_ttl_ms;
        t->abort_us = clock_deadline_us(t->wait_ms * CLOCK_MS);
    }
    if (clock_mono_us() >= t->abort_us) {
        enum turn turn = abort_forgotten(lane, s, undeleted, ret_doubted);
        if (turn != TURN_WORKED) {
            return turn;
        }
        t->ended = true;
        broker_ends_clear(&t->ends); // the transaction that did it wrote behind them
        t->wait_ms =
            t->wait_ms * 2 < ABORT_LONGEST_WAIT_MS ? t->wait_ms * 2 : ABORT_LONGEST_WAIT_MS;
        t->abort_us = clock_deadline_us(t->wait_ms * CLOCK_MS); // Kafka may forget that one, too
    }
    shard_later(s, LOOK_MS);
    return TURN_LATER;
}

// Not before the shard has ended its own, or knows it to be another's.
static bool is_nobodys(struct relay_lane *lane, struct shard *s,
                       const struct broker_error *error)
{
    const struct relay_foreign *f = &s->foreign;
    bool foreign =
        f->known && f->partition == error->hidden_partition && f->from == error->hidden_from;
    return (s->settling.ended || foreign) &&
           lane_outlasted(lane, s, error->hidden_partition, error->hidden_from);
}

enum turn shard_settle(struct relay_lane *lane, struct shard *s, bool undeleted, bool *ret_doubted)
{
    struct broker_error error = {.text = ""};
    if (s->settling.done) {
        return TURN_WORKED;
    }
    enum broker_result result =
        broker_all_readable(lane->relay->outbox->broker, s->to->topic, WAIT_MS,
                            &s->settling.ends, &error);
    if (result != BROKER_OK && !error.hidden) {
        return shard_start_failed(lane, s, "results", &error);
    }
    if (result != BROKER_OK && !is_nobodys(lane, s, &error)) {
        return while_hidden(lane, s, undeleted, ret_doubted);
    }
    shard_forget_settling(s);
    s->settling.done = true;
    return TURN_WORKED;
}
