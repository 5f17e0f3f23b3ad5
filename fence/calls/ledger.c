// fence/calls/ledger.c: descriptor rows of the ledger's and the relay's functions.
#include "fence/calls/ledger.h"

#include "schemas/messages/rate_key.h"

#include <string.h>
#include "fence/calls/idle.h"
#include "fence/calls/presence.h"

// Copies the only row of a call to ret. For a row of one column, ret may be that column's type.
static enum outcome single_row(struct fence *lane, const struct db_call *call, const void *in,
                               struct arena *arena, void *ret, size_t size)
{
    void *rows = NULL;
    size_t n = 0;
    CHECK(size == call->columns[0].stride);
    enum outcome outcome = fence_call(lane, call, in, NULL, arena, &rows, &n);
    if (outcome != OUTCOME_OK || n != 1) {
        return outcome == OUTCOME_OK ? OUTCOME_DB_DRIFT : outcome;
    }
    memcpy(ret, rows, size);
    return OUTCOME_OK;
}

// ---- claims ----

#define CLAIM(member) DB_SCALAR(struct ledger_claim, member)
static const struct db_param claim_params[] = {
    CLAIM(owner), CLAIM(token),         CLAIM(limit),   CLAIM(ttl_ms),
    CLAIM(tools), CLAIM(operation_ids), CLAIM(careful),
};
#define CLAIMED(member) DB_COLUMN(struct ledger_claimed, member)
static const struct db_column claim_columns[] = {
    CLAIMED(item),
    CLAIMED(outcome),
    CLAIMED(operation_id),
    CLAIMED(run_id),
    CLAIMED(tenant_id),
    CLAIMED(task_id),
    CLAIMED(step_id),
    CLAIMED(effect_version),
    CLAIMED(tool_name),
    CLAIMED(request_digest),
    CLAIMED(request_body),
    CLAIMED(external_key),
    CLAIMED(capability),
    CLAIMED(declaration),
    CLAIMED(revision),
    CLAIMED(attempt),
    CLAIMED(attempts_not_sent),
    CLAIMED(epoch),
    CLAIMED(dispatch_until),
    CLAIMED(ttl_ms),
    CLAIMED(traceparent),
    CLAIMED(tracestate),
    CLAIMED(timeline),
};
static const struct db_call claim_operations =
    DB_CALL("claim_operations", claim_params, claim_columns, 0);
static const struct db_call claim_unknown =
    DB_CALL("claim_unknown", claim_params, claim_columns, 0);

enum outcome ledger_claim(struct fence *lane, enum ledger_kind kind,
                          const struct ledger_claim *claim, struct arena *arena,
                          struct ledger_claimed **ret_rows, size_t *ret_n)
{
    const struct db_call *call = kind == LEDGER_FIRST ? &claim_operations : &claim_unknown;
    struct ledger_claim in = *claim;
    in.careful = fence_is_careful(lane);
    enum outcome outcome = fence_call(lane, call, &in, NULL, arena, ret_rows, ret_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < *ret_n; i++) {
        struct ledger_claimed *row = &(*ret_rows)[i];
        row->sealed_why =
            ledger_open(lane, row->operation_id, "request", &row->request_body.text, arena);
    }
    return outcome;
}

struct released_row {
    int32_t released;
};
static const struct db_param release_params[] = {CLAIM(owner), CLAIM(operation_ids)};
static const struct db_column release_columns[] = {DB_COLUMN(struct released_row, released)};
static const struct db_call release_call =
    DB_CALL("release_claims", release_params, release_columns, 0);

enum outcome ledger_release_claims(struct fence *lane, struct span owner,
                                   struct db_texts operation_ids, struct arena *arena)
{
    if (operation_ids.n == 0) {
        return OUTCOME_OK;
    }
    const struct ledger_claim in = {.owner = owner, .operation_ids = operation_ids};
    struct released_row *rows = NULL;
    size_t rows_n = 0;
    return fence_call(lane, &release_call, &in, NULL, arena, &rows, &rows_n);
}

// ---- records ----

#define RECORD(parameter, member) DB_ITEM_AS(parameter, 0, struct ledger_record, member)
#define RECORD_CLAIM                                                                               \
    RECORD("operation_ids", operation_id), RECORD("owners", owner), RECORD("revisions", revision), \
        RECORD("attempts", attempt)
struct record_in {
    struct uuid token;
};
static const struct db_param result_params[] = {
    RECORD_CLAIM,
    RECORD("digests", digest),
    RECORD("verdicts", verdict),
    RECORD("remote_ids", remote_id),
    RECORD("results", result),
    RECORD("evidence", evidence),
    RECORD("kept", kept),
    DB_SCALAR(struct record_in, token),
    RECORD("ends", ends_run),
};
static const struct db_param not_sent_params[] = {
    RECORD_CLAIM,
    RECORD("retry_ms", retry_ms),
    RECORD("evidence", evidence),
};
static const struct db_param unknown_params[] = {
    RECORD_CLAIM,
    RECORD("retry_ms", retry_ms),
    RECORD("evidence", evidence),
    RECORD("remote_ids", remote_id),
    RECORD("taken", taken),
    RECORD("poll_urls", poll_url),
};
#define RECORDED(member) DB_COLUMN(struct ledger_recorded, member)
static const struct db_column recorded_columns[] = {
    RECORDED(item), RECORDED(outcome), RECORDED(run_id),
    RECORDED(woke), RECORDED(epoch),   RECORDED(status),
};
#define UPDATE(member) DB_COLUMN_AS(#member, struct ledger_recorded, update.row.member)
static const struct db_column result_columns[] = {
    RECORDED(item),      RECORDED(outcome),  RECORDED(run_id),
    RECORDED(woke),      RECORDED(epoch),    RECORDED(status),
    RECORDED(held),      UPDATE(revision),   UPDATE(tenant_id),
    UPDATE(woke_reason), UPDATE(operations), UPDATE(history_deferred),
    UPDATE(signals),     UPDATE(as_of),      RECORDED(ended),
    DB_COLUMN_AS("may_stay", struct ledger_recorded, update.may_stay),
};
static const struct db_call record_calls[LEDGER_VERBS] = {
    [LEDGER_RESULT] = DB_CALL("record_result", result_params, result_columns, 0),
    [LEDGER_NOT_SENT] = DB_CALL("record_not_sent", not_sent_params, recorded_columns, 0),
    [LEDGER_UNKNOWN] = DB_CALL("record_unknown", unknown_params, recorded_columns, 0),
};

enum outcome ledger_record(struct fence *lane, enum ledger_verb verb,
                           const struct ledger_record *records, size_t n, struct arena *arena,
                           struct ledger_recorded **ret_rows, size_t *ret_n)
{
    struct ledger_record *sealed = arena_array(arena, n + 1, sizeof *sealed);
    for (size_t i = 0; i < n; i++) {
        sealed[i] = records[i];
        if (seal_is_on(fence_seal(lane)) && span_eq_text(records[i].verdict, "succeeded"))
            sealed[i].evidence.text = budget_report(
                records[i].evidence.text, budget_result_pointer(records[i].declaration, arena),
                records[i].result.text, arena);
        ledger_seal(lane, records[i].operation_id, &sealed[i].result.text, &sealed[i].kept.text,
                    &sealed[i].evidence.text, arena);
    }
    const struct db_group group = {.items = sealed, .n = n};
    const struct record_in in = {presence_token()};
    enum outcome outcome = fence_call(lane, &record_calls[verb], &in, &group, arena, ret_rows, ret_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < *ret_n; i++) {
        struct ledger_recorded *row = &(*ret_rows)[i];
        row->update.row.outcome = row->ended ? OUTCOME_TERMINAL : OUTCOME_OK;
        row->update.row.run_id = row->run_id;
        row->update.row.epoch = row->epoch;
        if (row->held) {
            fence_open_update(lane, &row->update, arena);
        }
    }
    return outcome;
}

struct claim_renewal {
    int64_t ttl_ms;
    int32_t renewed;
};
static const struct db_param renewal_params[] = {RECORD_CLAIM, DB_SCALAR(struct claim_renewal, ttl_ms)};
static const struct db_column renewal_columns[] = {DB_COLUMN(struct claim_renewal, renewed)};
static const struct db_call renewal_call = DB_CALL("renew_claims", renewal_params, renewal_columns, 0);

enum outcome ledger_renew_claims(struct fence *lane, const struct ledger_record *records, size_t n,
                                 int64_t ttl_ms, struct arena *arena)
{
    const struct db_group group = {.items = records, .n = n};
    const struct claim_renewal in = {.ttl_ms = ttl_ms};
    struct claim_renewal *rows = NULL;
    size_t rows_n = 0;
    return fence_call(lane, &renewal_call, &in, &group, arena, &rows, &rows_n);
}

#define LINGERING(parameter, member) DB_ITEM_AS(parameter, 0, struct ledger_lingering, member)
static const struct db_param lingering_params[] = {
    LINGERING("operation_ids", operation_id),
    LINGERING("attempts", attempt),
    LINGERING("ttl_ms", ttl_ms),
};
struct overdue_row {
    int32_t item;
};
static const struct db_column overdue_columns[] = {DB_COLUMN(struct overdue_row, item)};
static const struct db_call lingering_call =
    DB_CALL("report_lingering", lingering_params, overdue_columns, 0);

enum outcome ledger_report_lingering(struct fence *lane, struct ledger_lingering *calls,
                                     size_t n, struct arena *arena)
{
    const struct db_group group = {.items = calls, .n = n};
    struct overdue_row *rows = NULL;
    size_t rows_n = 0;
    enum outcome outcome = fence_call(lane, &lingering_call, NULL, &group, arena, &rows, &rows_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < rows_n; i++) {
        CHECK(rows[i].item >= 1 && (size_t)rows[i].item <= n);
        calls[rows[i].item - 1].overdue = true;
    }
    return outcome;
}

// ---- events ----

struct events_read_in {
    struct span owner;
    struct db_int max_age_ms;
    bool names_only, details;
};
struct skipped_event {
    int64_t seq;
};
#define SKIP DB_ITEM_AS("skip", 1, struct skipped_event, seq)
#define READ(parameter, member) DB_ITEM_AS(parameter, 0, struct ledger_read, member)
static const struct db_param events_read_params[] = {
    READ("shards", shard),
    DB_SCALAR(struct events_read_in, owner),
    READ("epochs", epoch),
    READ("afters", after),
    READ("limits", limit),
    DB_SCALAR(struct events_read_in, max_age_ms),
    DB_SCALAR(struct events_read_in, names_only),
    DB_SCALAR(struct events_read_in, details),
    SKIP,
};
#define EVENT(member) DB_COLUMN(struct ledger_event, member)
static const struct db_column events_read_columns[] = {
    EVENT(item),
    EVENT(outcome),
    EVENT(seq),
    EVENT(event_id),
    EVENT(tenant_id),
    EVENT(task_id),
    EVENT(run_id),
    EVENT(type),
    EVENT(epoch),
    EVENT(revision),
    EVENT(timeline),
    EVENT(at),
    EVENT(body),
    EVENT(traceparent),
    EVENT(tracestate),
    EVENT(lsn),
    EVENT(system_identifier),
    EVENT(server_timeline),
    EVENT(server_start),
    EVENT(open_xid),
    EVENT(next_xid),
    EVENT(handler),
    EVENT(recovery),
    EVENT(submission),
    EVENT(details),
    EVENT(answer),
};
static const struct db_call events_read =
    DB_CALL("events_read", events_read_params, events_read_columns, DB_READ);

// The arguments of a read: its shards, and the rows that any of them leaves out.
static const struct db_group *read_groups(const struct ledger_read *reads, size_t n,
                                          struct arena *arena)
{
    size_t skip_n = 0;
    for (size_t i = 0; i < n; i++) {
        skip_n += reads[i].skip_n;
    }
    struct skipped_event *skip = arena_array(arena, skip_n + 1, sizeof *skip);
    for (size_t i = 0, at = 0; i < n; i++) {
        for (size_t k = 0; k < reads[i].skip_n; k++) {
            skip[at++].seq = reads[i].skip[k];
        }
    }
    struct db_group *groups = arena_array(arena, 2, sizeof *groups);
    groups[0] = (struct db_group){.items = reads, .n = n};
    groups[1] = (struct db_group){.items = skip, .n = skip_n};
    return groups;
}

enum outcome ledger_events_read(struct fence *lane, struct span owner,
                                const struct ledger_read *reads, size_t n, struct db_int max_age_ms,
                                bool details, struct arena *arena, struct ledger_event **ret_rows,
                                size_t *ret_n)
{
    const struct events_read_in in = {.owner = owner, .max_age_ms = max_age_ms, .details = details};
    enum outcome outcome =
        fence_call(lane, &events_read, &in, read_groups(reads, n, arena), arena, ret_rows, ret_n);
    for (size_t i = 0; outcome == OUTCOME_OK && i < *ret_n; i++) {
        ledger_open_event(lane, &(*ret_rows)[i], arena);
    }
    return outcome;
}

enum outcome ledger_events_name(struct fence *lane, struct span owner,
                                const struct ledger_read *read, struct arena *arena,
                                struct ledger_event **ret_rows, size_t *ret_n)
{
    const struct events_read_in in = {
        .owner = owner, .max_age_ms = DB_INT_NULL, .names_only = true};
    return fence_call(lane, &events_read, &in, read_groups(read, 1, arena), arena, ret_rows, ret_n);
}

struct events_waiting_out {
    bool waiting;
};
static const struct db_param events_waiting_params[] = {READ("shards", shard),
                                                        READ("afters", after), SKIP};
static const struct db_column events_waiting_columns[] = {
    DB_COLUMN(struct events_waiting_out, waiting)};
static const struct db_call events_waiting =
    DB_CALL("events_waiting", events_waiting_params, events_waiting_columns, DB_READ);

bool ledger_events_absent(struct fence *lane, const struct ledger_read *reads, size_t n,
                          struct arena *arena)
{
    const struct db_group *groups = read_groups(reads, n, arena);
    struct events_waiting_out *rows = NULL;
    size_t rows_n = 0;
    return fence_call(lane, &events_waiting, NULL, groups, arena, &rows, &rows_n) == OUTCOME_OK &&
           rows_n == 1 && !rows->waiting;
}

enum { DELETE_SHARDS, DELETE_ROWS, DELETE_GROUPS };
struct events_delete_in {
    struct span owner;
};
#define DELETE(parameter, member) DB_ITEM_AS(parameter, DELETE_SHARDS, struct ledger_delete, member)
#define GONE(parameter, member) DB_ITEM_AS(parameter, DELETE_ROWS, struct ledger_gone, member)
static const struct db_param events_delete_params[] = {
    DELETE("shards", shard),     DB_SCALAR(struct events_delete_in, owner),
    DELETE("epochs", epoch),     DELETE("batches", batch),
    GONE("items", item),         GONE("seqs", seq),
    GONE("event_ids", event_id),
};
#define DELETED(member) DB_COLUMN(struct ledger_deleted, member)
static const struct db_column events_delete_columns[] = {DELETED(item), DELETED(outcome),
                                                         DELETED(deleted)};
static const struct db_call events_delete =
    DB_CALL("events_delete", events_delete_params, events_delete_columns, 0);

enum outcome ledger_events_delete(struct fence *lane, struct span owner,
                                  const struct ledger_delete *deletes, size_t n,
                                  const struct ledger_gone *gone, size_t gone_n,
                                  struct arena *arena, struct ledger_deleted **ret_rows)
{
    const struct events_delete_in in = {.owner = owner};
    const struct db_group groups[DELETE_GROUPS] = {
        [DELETE_SHARDS] = {.items = deletes, .n = n},
        [DELETE_ROWS] = {.items = gone, .n = gone_n},
    };
    size_t rows_n = 0;
    enum outcome outcome = fence_call(lane, &events_delete, &in, groups, arena, ret_rows, &rows_n);
    return outcome == OUTCOME_OK && rows_n != n ? OUTCOME_DB_DRIFT : outcome;
}

static const struct db_param position_params[] = {DB_SCALAR(struct position_in, shard),
                                                  DB_SCALAR(struct position_in, max_age_ms)};
#define POSITION(member) DB_COLUMN(struct ledger_position, member)
static const struct db_column position_columns[] = {
    POSITION(last_batch), POSITION(system_identifier), POSITION(timeline),        POSITION(lsn),
    POSITION(oldest_at),  POSITION(oldest_seq),        POSITION(server_start),    POSITION(checked),
    POSITION(held_back),  POSITION(doubted),           POSITION(gate_closed_for),
};
const struct db_call relay_position =
    DB_CALL("relay_position", position_params, position_columns, DB_READ);

enum outcome ledger_position(struct fence *lane, int32_t shard, struct db_int max_age_ms,
                             struct arena *arena, struct ledger_position *ret)
{
    const struct position_in in = {.shard = shard, .max_age_ms = max_age_ms};
    return single_row(lane, &relay_position, &in, arena, ret, sizeof *ret);
}

// ---- durability, gate, facts ----

struct only_outcome {
    enum outcome outcome;
};
static const struct db_column only_outcome_columns[] = {DB_COLUMN(struct only_outcome, outcome)};
static const struct db_call barrier = DB_CALL_BARE("barrier", only_outcome_columns, 0);

enum outcome ledger_barrier(struct fence *lane, struct arena *arena)
{
    struct only_outcome *rows = NULL;
    size_t n = 0;
    return fence_call(lane, &barrier, NULL, NULL, arena, &rows, &n);
}

struct relay_checked_in {
    int32_t shard;
    struct span owner;
    int64_t epoch;
    struct db_time server_start;
    struct db_int closed_for;
};
#define CHECKED(member) DB_SCALAR(struct relay_checked_in, member)
static const struct db_param relay_checked_params[] = {
    CHECKED(shard), CHECKED(owner), CHECKED(epoch), CHECKED(server_start), CHECKED(closed_for)};
static const struct db_call relay_checked =
    DB_CALL("relay_checked", relay_checked_params, only_outcome_columns, 0);

enum outcome ledger_relay_checked(struct fence *lane, const struct ledger_shard *shard,
                                  struct db_time server_start, struct db_int closed_for,
                                  struct arena *arena, enum outcome *ret_outcome)
{
    const struct relay_checked_in in = {.shard = shard->shard,
                                        .owner = shard->owner,
                                        .epoch = shard->epoch,
                                        .server_start = server_start,
                                        .closed_for = closed_for};
    return single_row(lane, &relay_checked, &in, arena, ret_outcome, sizeof *ret_outcome);
}

struct relay_doubt_in {
    int32_t shard;
    struct span owner;
    int64_t epoch;
    bool doubted;
};
#define DOUBT(member) DB_SCALAR(struct relay_doubt_in, member)
static const struct db_param relay_doubt_params[] = {DOUBT(shard), DOUBT(owner), DOUBT(epoch),
                                                     DOUBT(doubted)};
static const struct db_call relay_doubt =
    DB_CALL("relay_doubt", relay_doubt_params, only_outcome_columns, 0);

enum outcome ledger_relay_doubt(struct fence *lane, const struct ledger_shard *shard, bool doubted,
                                struct arena *arena, enum outcome *ret_outcome)
{
    const struct relay_doubt_in in = {
        .shard = shard->shard, .owner = shard->owner, .epoch = shard->epoch, .doubted = doubted};
    return single_row(lane, &relay_doubt, &in, arena, ret_outcome, sizeof *ret_outcome);
}

struct relay_share_in {
    struct span owner;
    struct db_int ttl_ms, out_ms;
};
static const struct db_param relay_share_params[] = {DB_SCALAR(struct relay_share_in, owner),
                                                     DB_SCALAR(struct relay_share_in, ttl_ms),
                                                     DB_SCALAR(struct relay_share_in, out_ms)};
static const struct db_column relay_share_columns[] = {DB_COLUMN(struct ledger_share, pods),
                                                       DB_COLUMN(struct ledger_share, share)};
static const struct db_call relay_share =
    DB_CALL("relay_share", relay_share_params, relay_share_columns, 0);

enum outcome ledger_relay_share(struct fence *lane, struct span owner, struct db_int ttl_ms,
                                struct db_int out_ms, struct arena *arena,
                                struct ledger_share *ret_share)
{
    const struct relay_share_in in = {.owner = owner, .ttl_ms = ttl_ms, .out_ms = out_ms};
    return single_row(lane, &relay_share, &in, arena, ret_share, sizeof *ret_share);
}

enum outcome ledger_gate_close(struct fence *lane, struct span by, struct span reason,
                               struct arena *arena)
{
    const struct gate_in in = {.by = by, .reason = reason, .set_back = true};
    struct gate_close_row *rows = NULL;
    size_t n = 0;
    return fence_call(lane, &gate_close, &in, NULL, arena, &rows, &n);
}

enum outcome ledger_facts(struct fence *lane, struct arena *arena, struct server_row *ret)
{
    return single_row(lane, &read_server, NULL, arena, ret, sizeof *ret);
}

const struct db_call *const ledger_calls[] = {
    &renewal_call,
    &release_call,
    &lingering_call,
    &claim_operations,
    &claim_unknown,
    &record_calls[LEDGER_RESULT],
    &record_calls[LEDGER_NOT_SENT],
    &record_calls[LEDGER_UNKNOWN],
    &events_read,
    &events_waiting,
    &work_waiting,
    &events_delete,
    &relay_position,
    &relay_checked,
    &relay_doubt,
    &relay_share,
    &barrier,
    &gate_close,
};
const size_t ledger_call_n = COUNT_OF(ledger_calls);
