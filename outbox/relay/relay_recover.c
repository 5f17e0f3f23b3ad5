// outbox/relay/relay_recover.c: the result topic as the relay's memory. The rows that wait are
// named once, the topic is read once, and what was found there is deleted. It may take long, and be
// interrupted by anything: the next try goes on where this one was.
//
// The last identity never deletes a row by itself. It is a hint where the topic shows that its
// events cannot be read: they lie behind a hanging transaction, Kafka has removed them, or they
// became dead letters.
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
    GATE_FIRST_MS = 100,
    GATE_LONGEST_MS = 2000, // failover.auto_open may open it at any moment
    ROWS_A_READ = 5000,
    DELETE_CHUNK = LEDGER_ROWS_MAX, // a batch and its number go in one transaction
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
    struct broker_range range; // its offsets are the bookmark's
    bool placed;               // `range` is set
    bool done;                 // `rows` has all its marks
    size_t records;            // read so far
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

enum turn shard_read_stored(struct relay_lane *lane, struct shard *s, int64_t after, bool bodies,
                            struct arena *arena, struct ledger_event **ret, size_t *ret_n)
{
    struct span owner = lane->relay->outbox->session;
    for (;;) {
        const struct ledger_read read = {
            .shard = s->number, .epoch = s->epoch, .after = after, .limit = ROWS_A_READ};
        lane_alive(lane);
        enum outcome outcome =
            bodies ? ledger_events_read(lane->lane, owner, &read, 1, DB_INT_NULL, false, arena, ret,
                                        ret_n)
                   : ledger_events_name(lane->lane, owner, &read, arena, ret, ret_n);
        if (outcome != OUTCOME_OK) {
            return shard_start_later(s, "recovery_read", fence_error(lane->lane));
        }
        if (*ret_n == 0 || (*ret)->outcome == OUTCOME_OK) {
            return TURN_WORKED;
        }
        if ((*ret)->outcome != OUTCOME_NOT_HOLDER) {
            break;
        }
        enum turn regained = shard_regain(lane, s);
        if (regained != TURN_WORKED) {
            return regained;
        }
    }
    // Nothing is published before the gate opens either. After a restart of the server, it is
    // closed only until the other shards have compared.
    outbox_note_gate(lane->relay->outbox, true);
    s->gate_wait_ms = s->gate_wait_ms == 0 ? GATE_FIRST_MS : 2 * s->gate_wait_ms;
    s->gate_wait_ms = s->gate_wait_ms < GATE_LONGEST_MS ? s->gate_wait_ms : GATE_LONGEST_MS;
    shard_later(s, s->gate_wait_ms);
    return TURN_LATER;
}

static enum turn name_rows(struct relay_lane *lane, struct shard *s, struct relay_seen *seen)
{
    struct arena *arena CLEANUP(arena_drop) = arena_new();
    for (int64_t after = 0;;) {
        arena_reset(arena);
        struct ledger_event *rows = NULL;
        size_t n = 0;
        enum turn turn = shard_read_stored(lane, s, after, false, arena, &rows, &n);
        for (size_t i = 0; i < n && turn == TURN_WORKED; i++) {
            relay_seen_add(seen, rows[i].seq, rows[i].event_id);
            after = rows[i].seq;
        }
        if (turn != TURN_WORKED || n < ROWS_A_READ) {
            return turn;
        }
    }
}

struct reading {
    struct relay_lane *lane;
    struct shard *shard;
    struct relay_seen *rows;
};

static bool publication_id(const struct raw_header *headers, size_t n, struct uuid *ret)
{
    return n > 0 && span_eq_text(headers[n - 1].name, PUBLICATION_ID_HEADER) &&
           uuid_parse(headers[n - 1].value, ret);
}

bool relay_event_id(const struct broker_record *record, struct uuid *ret)
{
    struct raw_header headers[HEADERS_MAX];
    size_t n = record->header_count < HEADERS_MAX ? record->header_count : HEADERS_MAX;
    for (size_t i = 0; i < n; i++) {
        headers[i] =
            (struct raw_header){.name = record->headers[i].name, .value = record->headers[i].value};
    }
    return publication_id(headers, n, ret) || result_event_id(headers, n, ret);
}

static bool on_published(void *opaque, const struct broker_record *record)
{
    struct reading *reading = opaque;
    struct uuid event_id;
    if (relay_event_id(record, &event_id)) {
        relay_seen_mark(reading->rows, event_id);
    }
    reading->shard->search->records++;
    lane_alive(reading->lane);
    shard_works(reading->lane, reading->shard);
    return !atomic_load(&reading->lane->relay->stop);
}

// What somebody has locked comes again: the next try begins with it.
static enum turn delete_seen(struct relay_lane *lane, struct shard *s, struct db_int batch)
{
    struct relay_search *search = s->search;
    int64_t *seqs = arena_array(lane->arena, DELETE_CHUNK, sizeof *seqs);
    struct uuid *event_ids = arena_array(lane->arena, DELETE_CHUNK, sizeof *event_ids);
    for (bool last = false; !last;) {
        size_t at = search->deleted_to;
        size_t n = relay_seen_marked(search->rows, &at, DELETE_CHUNK, seqs, event_ids);
        size_t beyond = at;
        last = relay_seen_marked(search->rows, &beyond, 1, &(int64_t){0}, &(struct uuid){0}) == 0;
        if (n == 0 && batch.is_null) {
            break;
        }
        enum turn turn = shard_delete(lane, s, last ? batch : DB_INT_NULL, seqs, event_ids, n);
        if (turn != TURN_WORKED) {
            return turn;
        }
        search->deleted_to = at;
        search->deleted += n;
    }
    return TURN_WORKED;
}

static enum broker_result check_topic(const struct relay_lane *lane, const struct shard *s,
                                      struct broker_topic_state *ret,
                                      struct broker_error *ret_error)
{
    struct broker_topic topic = {.partitions = 1};
    (void)snprintf(topic.name, sizeof topic.name, "%s", s->to->topic);
    return broker_topics_check(lane->relay->outbox->broker, &topic, 1, CHECK_MS, ret, ret_error);
}

// Without a bookmark, the topic is read from a time on. Only the brokers' times can be searched by:
// the clock of a pod that published may have been wrong by any amount, and where records bear that,
// all are read.
static enum broker_result find_range(struct relay_lane *lane, struct shard *s,
                                     const struct relay_scan *scan, struct broker_range *ret,
                                     struct broker_error *ret_error)
{
    *ret = (struct broker_range){.offsets = s->bookmark.offsets,
                                 .partitions = s->bookmark.partitions};
    enum broker_result result =
        scan->ordinary ? shard_verify_bookmark(lane, s, &ret->by_offsets, ret_error) : BROKER_OK;
    if (ret->by_offsets || (result != BROKER_OK && ret_error->hidden)) {
        return result;
    }
    if (result != BROKER_OK) {
        log_event(LOG_INFO, "relay.bookmark_unreadable", LOG_INT("shard", s->number),
                  LOG_TEXT("detail", ret_error->text));
        s->bookmark.witness.known = false; // which says nothing about a recreated topic
    }
    struct broker_topic_state state = {0};
    result = check_topic(lane, s, &state, ret_error);
    // The records of a route bear the database's time, unless the broker replaces it.
    if (state.log_append_time || lane->routes) {
        ret->since_ms = scan->position->oldest_at.us / 1000 - margin_ms;
    }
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
                       "another producer's open transaction blocks this shard's recovery; see "
                       "docs/operations/monitoring.md"));
    return TURN_LATER;
}

// Nobody can read past another producer's hanging transaction. An event behind it counts as
// published if it was written, and the identity that names it was committed.
static enum broker_result read_behind_hanging(struct relay_lane *lane, struct shard *s,
                                              const struct relay_identity *hint,
                                              struct broker_error *ret_error)
{
    struct relay_search *search = s->search;
    struct reading reading = {.lane = lane, .shard = s, .rows = relay_seen_new()};
    for (size_t i = 0; i < hint->n_pairs; i++) {
        relay_seen_add(reading.rows, hint->pairs[i].seq, hint->pairs[i].event_id);
    }
    struct broker_ends ends CLEANUP(broker_ends_clear) = {0};
    struct broker_range range = search->range;
    range.uncommitted = true;
    enum broker_result result = broker_try_read(lane->relay->outbox->broker, s->to->topic, &range,
                                                SCAN_MS, &ends, on_published, &reading, ret_error);
    for (size_t i = 0; i < hint->n_pairs; i++) {
        if (!relay_seen_lacks(reading.rows, hint->pairs[i].event_id)) {
            relay_seen_mark(search->rows, hint->pairs[i].event_id);
        }
    }
    relay_seen_free(reading.rows);
    search->ends.removed |= ends.removed;
    return result;
}

static void mark_all(struct relay_seen *rows, const struct relay_identity *hint)
{
    for (size_t i = 0; i < hint->n_pairs; i++) {
        relay_seen_mark(rows, hint->pairs[i].event_id);
    }
}

// Events of the last batch can be missing although they were committed: Kafka has removed them or
// their topic, or they became dead letters.
static enum turn mark_removed(struct relay_lane *lane, struct shard *s,
                              const struct relay_scan *scan, const struct broker_range *range)
{
    const struct relay_identity *hint = scan->hint;
    struct relay_search *search = s->search;
    size_t missing = 0;
    for (size_t i = 0; i < hint->n_pairs; i++) {
        missing += relay_seen_lacks(search->rows, hint->pairs[i].event_id);
    }
    if (missing == 0) {
        return TURN_WORKED;
    }
    if (search->ends.removed) {
        log_event(LOG_WARN, "relay.last_batch_expired", LOG_INT("shard", s->number),
                  LOG_TEXT("topic", s->to->topic), LOG_INT("events", missing),
                  LOG_TEXT("detail", "Kafka has removed the offsets of the last committed batch; "
                                     "its events are not published again"));
        mark_all(search->rows, hint);
        return TURN_WORKED;
    }
    struct broker_topic_state state = {0};
    struct broker_error error = {.text = ""};
    enum broker_result result = check_topic(lane, s, &state, &error);
    bool recreated = s->bookmark.witness.known && !range->by_offsets;
    // A late marker comes in addition to the transaction's own, so a single one is its commit.
    bool committed = false;
    if (result == BROKER_OK && (recreated || state.compacted || scan->hint_has_letters)) {
        result = broker_has_one_marker(lane->relay->outbox->broker, s->to->state_topic,
                                       s->partition, scan->hint_offset, CHECK_MS, &committed, &error);
    }
    if (result != BROKER_OK) {
        return shard_start_failed(lane, s, "recovery_scan", &error);
    }
    if (committed) {
        mark_all(search->rows, hint);
        return TURN_WORKED;
    }
    return state.compacted ? shard_mark_replaced(lane, s, hint, range, search->rows) : TURN_WORKED;
}

static enum turn search_topic(struct relay_lane *lane, struct shard *s,
                              const struct relay_scan *scan)
{
    struct relay_search *search = s->search;
    struct reading reading = {.lane = lane, .shard = s, .rows = search->rows};
    struct broker_error error = {.text = ""};
    enum broker_result result =
        search->placed ? BROKER_OK : find_range(lane, s, scan, &search->range, &error);
    search->placed = result == BROKER_OK;
    struct broker_range range = search->range;
    if (result == BROKER_OK) {
        result = broker_try_read(lane->relay->outbox->broker, s->to->topic, &range, SCAN_MS,
                                 &search->ends, on_published, &reading, &error);
    }
    if (result != BROKER_OK && error.hidden) {
        if (!scan->ordinary ||
            !lane_outlasted(lane, s, error.hidden_partition, error.hidden_from)) {
            return results_hidden(lane, s, &error);
        }
        range.uncommitted = true;
        result = scan->hint != NULL ? read_behind_hanging(lane, s, scan->hint, &error) : BROKER_OK;
    }
    if (result != BROKER_OK) {
        return shard_start_failed(lane, s, "recovery_scan", &error);
    }
    if (atomic_load(&lane->relay->stop)) {
        return TURN_LATER;
    }
    if (!scan->ordinary && search->ends.removed && range.partitions > 0) {
        log_event(LOG_ERROR, "relay.scan_incomplete", LOG_INT("shard", s->number),
                  LOG_TEXT("topic", s->to->topic),
                  LOG_TEXT("detail", "Kafka has removed records that this recovery needed, so "
                                     "events may be published again; raise retention.bytes"));
    }
    return scan->hint != NULL ? mark_removed(lane, s, scan, &range) : TURN_WORKED;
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
    enum turn turn = position->oldest_at.is_null ? TURN_WORKED : name_rows(lane, s, rows);
    if (turn == TURN_WORKED) {
        turn = shard_load_bookmark(lane, s);
    }
    if (turn != TURN_WORKED) {
        relay_seen_free(rows);
        return turn;
    }
    s->search = memory_new(1, sizeof *s->search);
    *s->search = (struct relay_search){.rows = rows,
                                       .timeline = position->timeline,
                                       .server_start_us = position->server_start.us,
                                       .done = relay_seen_count(rows) == 0};
    return TURN_WORKED;
}

static void log_scan(const struct shard *s, const struct relay_scan *scan)
{
    const struct relay_search *search = s->search;
    log_event(LOG_INFO, scan->ordinary ? "relay.scanned" : "relay.recovered",
              LOG_INT("shard", s->number), LOG_INT("rows", relay_seen_count(search->rows)),
              LOG_INT("found_in_kafka", search->deleted), LOG_INT("records", search->records),
              LOG_BOOL("from_bookmark", search->range.by_offsets));
    if (scan->hint != NULL) {
        log_event(LOG_INFO, "relay.deletes_last_batch", LOG_INT("shard", s->number),
                  LOG_INT("batch", scan->hint->batch), LOG_INT("events", search->deleted));
    }
}

enum turn shard_scan(struct relay_lane *lane, struct shard *s, const struct relay_scan *scan)
{
    enum turn turn = begin_search(lane, s, scan->position);
    if (turn == TURN_WORKED && !s->search->done) {
        STOP_POINT("relay.recovery_before_scan");
        turn = search_topic(lane, s, scan);
        s->search->done = turn == TURN_WORKED;
    }
    if (turn == TURN_WORKED) {
        turn = delete_seen(lane, s, scan->batch);
    }
    if (turn == TURN_WORKED && relay_seen_count(s->search->rows) > 0) {
        log_scan(s, scan);
    }
    return turn;
}
