// outbox/relay/relay_recover.c: the result topic as the relay's memory. The rows that wait are
// named once, the topic is read once, and what was found there is deleted. It may take long, and be
// interrupted by anything: the next try goes on where this one was.
#include "outbox/relay/relay_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "base/stop_point.h"
#include "schemas/messages/publication.h"
#include "schemas/messages/result.h"

enum {
    CHECK_MS = 15000,
    SCAN_MS = 30000,
    LATER_MS = 500,
    BLOCKED_MS = 2000, // by the gate, which failover.auto_open may open at any moment
    ROWS_A_READ = 5000,
    DELETE_CHUNK = 5000,
    HEADERS_MAX = 64,
    TELL_US = 15 * 1000 * 1000,
};

// The database's and the brokers' clocks differ, and a batch is published some time after its rows
// were written; they are never published before.
static const int64_t margin_ms = 5 * 60 * 1000;

struct relay_search {
    struct relay_seen *rows;
    int64_t timeline; // of the server that they are in
    int64_t server_start_us;
    struct broker_ends
        ends;          // of the result topic, as of the first try: what is looked for is before
    int64_t tell_us;   // when it is told next that nobody can read that
    size_t deleted_to; // of `rows`: what was found before is deleted
    size_t deleted;
};

void shard_forget_search(struct shard *s)
{
    if (s->search != NULL) {
        relay_seen_free(s->search->rows);
        broker_ends_clear(&s->search->ends);
        free(s->search);
        s->search = NULL;
    }
}

static enum turn name_rows(struct relay_lane *lane, struct shard *s, struct relay_seen *seen)
{
    struct arena *arena = arena_new();
    struct arena *mine CLEANUP(arena_drop) = arena;
    (void)mine;
    for (int64_t after = 0;;) {
        arena_reset(arena);
        lane_alive(lane);
        const struct ledger_read read = {
            .shard = s->number, .epoch = s->epoch, .after = after, .limit = ROWS_A_READ};
        struct ledger_event *rows = NULL;
        size_t n = 0;
        if (ledger_events_name(lane->lane, lane->relay->outbox->session, &read, arena, &rows, &n) !=
            OUTCOME_OK) {
            return shard_start_later(s, "recovery_read", fence_error(lane->lane));
        }
        if (n > 0 && rows[0].outcome == OUTCOME_NOT_HOLDER) {
            enum turn regained = shard_regain(lane, s);
            if (regained != TURN_WORKED) {
                return regained;
            }
            continue;
        }
        if (n > 0 && rows[0].outcome != OUTCOME_OK) {
            shard_later(s, BLOCKED_MS); // the gate: nothing is published before it opens either
            return TURN_LATER;
        }
        for (size_t i = 0; i < n; i++) {
            relay_seen_add(seen, rows[i].seq, rows[i].event_id);
            after = rows[i].seq;
        }
        if (n < ROWS_A_READ) {
            return TURN_WORKED;
        }
    }
}

struct scan {
    struct relay_lane *lane;
    struct shard *shard;
};

static bool publication_id(const struct raw_header *headers, size_t n, struct uuid *ret)
{
    return n > 0 && span_eq_text(headers[n - 1].name, PUBLICATION_ID_HEADER) &&
           uuid_parse(headers[n - 1].value, ret);
}

static bool on_published(void *opaque, const struct broker_record *record)
{
    struct scan *scan = opaque;
    struct raw_header headers[HEADERS_MAX];
    size_t n = record->header_count < HEADERS_MAX ? record->header_count : HEADERS_MAX;
    for (size_t i = 0; i < n; i++) {
        headers[i] =
            (struct raw_header){.name = record->headers[i].name, .value = record->headers[i].value};
    }
    struct uuid event_id;
    if (publication_id(headers, n, &event_id) || result_event_id(headers, n, &event_id)) {
        relay_seen_mark(scan->shard->search->rows, event_id);
    }
    lane_alive(scan->lane);
    shard_works(scan->lane, scan->shard);
    return !atomic_load(&scan->lane->relay->stop);
}

// What somebody has locked comes again: the next try begins with it.
static enum turn delete_seen(struct relay_lane *lane, struct shard *s)
{
    struct relay_search *search = s->search;
    int64_t *seqs = arena_array(lane->arena, DELETE_CHUNK, sizeof *seqs);
    struct uuid *event_ids = arena_array(lane->arena, DELETE_CHUNK, sizeof *event_ids);
    size_t at = search->deleted_to;
    for (size_t n; (n = relay_seen_marked(search->rows, &at, DELETE_CHUNK, seqs, event_ids)) > 0;) {
        enum turn turn = shard_delete(lane, s, DB_INT_NULL, seqs, event_ids, n);
        if (turn != TURN_WORKED) {
            return turn;
        }
        search->deleted_to = at;
        search->deleted += n;
    }
    return TURN_WORKED;
}

// From when on the result topic is read. Only the brokers' times can be searched by: the clock of a
// pod that published may have been wrong by any amount, and where records bear that, all are read.
static enum broker_result scan_since(const struct relay_lane *lane, const struct shard *s,
                                     const struct ledger_position *position, int64_t *ret_ms,
                                     struct broker_error *ret_error)
{
    struct broker_topic topic = {.partitions = 1};
    (void)snprintf(topic.name, sizeof topic.name, "%s", s->to->topic);
    struct broker_topic_state state = {0};
    enum broker_result result =
        broker_topics_check(lane->relay->outbox->broker, &topic, 1, CHECK_MS, &state, ret_error);
    int64_t since_ms = 0;
    // The records of a route bear the database's time, unless the broker replaces it.
    if ((state.log_append_time || lane->routes) && !position->oldest_at.is_null) {
        since_ms = position->oldest_at.us / 1000 - margin_ms;
    }
    *ret_ms = since_ms > 0 ? since_ms : 0;
    return result;
}

// Some transaction is under way, maybe that of a shard whose start comes after this one in the
// lane: the turn is given back at once. Nothing tells a slow transaction from one that nobody will
// end but the time that it takes.
static enum turn results_hidden(struct relay_lane *lane, struct shard *s,
                                const struct broker_error *error)
{
    int64_t now = clock_mono_us();
    shard_later(s, LATER_MS);
    if (!lane_outlasted(lane, s, error->hidden_partition, error->hidden_from) ||
        now < s->search->tell_us) {
        return TURN_LATER;
    }
    s->search->tell_us = now + TELL_US;
    log_event(LOG_ERROR, "relay.results_hidden", LOG_INT("shard", s->number),
              LOG_TEXT("topic", s->to->topic),
              LOG_INT("partition", error->hidden_partition), LOG_INT("offset", error->hidden_from),
              LOG_TEXT("detail",
                       "a hanging transaction blocks this shard's recovery. kafka-transactions.sh "
                       "abort ends it but can lose events; see docs/operations/monitoring.md"));
    return TURN_LATER;
}

static enum turn search(struct relay_lane *lane, struct shard *s,
                        const struct ledger_position *position)
{
    struct scan scan = {.lane = lane, .shard = s};
    struct broker_error error = {.text = ""};
    int64_t since_ms = 0;
    enum broker_result result = scan_since(lane, s, position, &since_ms, &error);
    if (result == BROKER_OK) {
        result =
            broker_try_read_since(lane->relay->outbox->broker, s->to->topic, since_ms,
                                  SCAN_MS, &s->search->ends, on_published, &scan, &error);
    }
    if (result != BROKER_OK && error.hidden) {
        return results_hidden(lane, s, &error);
    }
    if (result != BROKER_OK) {
        return shard_start_failed(lane, s, "recovery_scan", &error);
    }
    return atomic_load(&lane->relay->stop) ? TURN_LATER : TURN_WORKED;
}

// Rows that come later were never published. Another server may have others again.
static enum turn begin_search(struct relay_lane *lane, struct shard *s,
                              const struct ledger_position *position)
{
    if (s->search != NULL && s->search->timeline == position->timeline &&
        s->search->server_start_us == position->server_start.us) {
        return TURN_WORKED;
    }
    shard_forget_search(s);
    struct relay_seen *rows = relay_seen_new();
    enum turn turn = name_rows(lane, s, rows);
    if (turn != TURN_WORKED) {
        relay_seen_free(rows);
        return turn;
    }
    s->search = memory_new(1, sizeof *s->search);
    *s->search = (struct relay_search){
        .rows = rows, .timeline = position->timeline, .server_start_us = position->server_start.us};
    return TURN_WORKED;
}

enum turn shard_recover(struct relay_lane *lane, struct shard *s,
                        const struct ledger_position *position)
{
    enum turn turn = begin_search(lane, s, position);
    if (turn != TURN_WORKED || relay_seen_count(s->search->rows) == 0) {
        return turn;
    }
    STOP_POINT("relay.recovery_before_scan");
    turn = search(lane, s, position);
    if (turn == TURN_WORKED) {
        turn = delete_seen(lane, s);
    }
    if (turn == TURN_WORKED) {
        log_event(LOG_INFO, "relay.recovered", LOG_INT("shard", s->number),
                  LOG_INT("rows", relay_seen_count(s->search->rows)),
                  LOG_INT("found_in_kafka", s->search->deleted));
    }
    return turn;
}
