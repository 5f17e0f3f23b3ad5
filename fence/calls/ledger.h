// fence/calls/ledger.h: the database calls of dispatcher and relay, one function of the interface
// schema each.
//
// A call goes over a lane (struct fence) of the calling thread; its outcome is
// the whole call's, each row carries its own. Rows and their texts live in the arena. Nothing here
// retries, except that fence repeats what was clearly rolled back, within its budget. Results and
// what evidence holds of a remote's words are sealed on their way in, requests and events opened on
// their way out.
#ifndef HOLDFAST_FENCE_CALLS_LEDGER_H
#define HOLDFAST_FENCE_CALLS_LEDGER_H

#include "base/arena.h"
#include "base/check.h"
#include "base/outcome.h"
#include "fence/calls/failover.h"
#include "fence/calls/live.h"
#include "fence/fence.h"

// ---- claims ----

enum ledger_kind {
    LEDGER_FIRST, // claim_operations: prepared, and what was not sent
    LEDGER_AGAIN, // claim_unknown: the same key once more, where the stored declaration allows it
};

struct ledger_claim {
    struct span owner; // of this claim, new for each: outbox->session and the token
    struct uuid token; // of this call; the same when it is asked again
    int32_t limit;
    int64_t ttl_ms;
    struct db_texts tools;         // that have room
    struct db_texts operation_ids; // is_null: the oldest due ones
    bool careful;                  // set by ledger_claim()
};

struct ledger_claimed {
    int32_t item;
    enum outcome outcome;
    struct span operation_id;
    struct uuid run_id;
    struct span tenant_id, task_id, step_id;
    int32_t effect_version;
    struct span tool_name, request_digest;
    struct json_span request_body;
    struct span external_key, capability;
    struct json_span declaration;
    int64_t revision;
    int32_t attempt, attempts_not_sent;
    int64_t epoch; // of the run's lease, for the remote's high-water mark
    struct db_time dispatch_until;
    int64_t ttl_ms;
    struct span traceparent, tracestate;
    int64_t timeline;
    struct span sealed_why; // not NULL: request_body is still sealed
    bool is_undo;           // for a commit's claim; ledger_claim() returns it in the declaration
    bool ends_run;          // for a commit's claim: it is the call of a call record
};

MUST_CHECK enum outcome ledger_claim(struct fence *lane, enum ledger_kind kind,
                                     const struct ledger_claim *claim, struct arena *arena,
                                     struct ledger_claimed **ret_rows, size_t *ret_n);

// Records as not sent those of the operations that `owner` claimed in a statement whose response was
// lost. Whatever the outcome, the caller must never send them under this owner. Safe to repeat.
MUST_CHECK enum outcome ledger_release_claims(struct fence *lane, struct span owner,
                                              struct db_texts operation_ids, struct arena *arena);

// ---- records ----

// One answer to one claim; which members count depends on the call.
struct ledger_record {
    struct span operation_id, owner;
    int64_t revision;
    int32_t attempt;
    struct span digest;      // result
    struct span verdict;     // result: succeeded, failed_final
    struct span remote_id;   // result, unknown
    struct json_span result; // result
    struct json_span kept;   // result: what evidence holds instead of it (mask_result)
    struct span declaration; // result: of the call, for its budget_of_result
    int64_t retry_ms;        // not_sent, unknown: not again before
    bool taken;              // unknown: the remote said that it has the request
    struct span poll_url;    // unknown: where the remote wants to be asked about it
    struct json_span evidence;
    bool ends_run; // LEDGER_RESULT: see struct ledger_claimed
};

struct ledger_recorded {
    int32_t item;
    enum outcome outcome;
    struct uuid run_id;
    bool woke; // the run became ready by this: a hint is due
    int64_t epoch;
    struct span status; // of the operation now
    bool held;          // LEDGER_RESULT: this process holds the run, and must apply `update`
    bool ended;         // LEDGER_RESULT: the result has ended the run; `update` says so
    struct fence_update update;
};

enum ledger_verb { LEDGER_RESULT, LEDGER_NOT_SENT, LEDGER_UNKNOWN };
enum { LEDGER_VERBS = LEDGER_UNKNOWN + 1 };

// At most one record per operation. ret_rows[i] answers records[i] only by its item (1-based).
MUST_CHECK enum outcome ledger_record(struct fence *lane, enum ledger_verb verb,
                                      const struct ledger_record *records, size_t n,
                                      struct arena *arena, struct ledger_recorded **ret_rows,
                                      size_t *ret_n);

// Extends the live claims among these to ttl_ms from now. Reads only the claim of each record.
MUST_CHECK enum outcome ledger_renew_claims(struct fence *lane, const struct ledger_record *records,
                                            size_t n, int64_t ttl_ms, struct arena *arena);

// A tool function that has outlasted its timeout counts as executing for ttl_ms; 0 ends that.
struct ledger_lingering {
    struct span operation_id;
    int32_t attempt;
    int64_t ttl_ms;
    bool overdue; // set by the report: it must be stopped, because an undo depends on it
};
MUST_CHECK enum outcome ledger_report_lingering(struct fence *lane,
                                                struct ledger_lingering *calls, size_t n,
                                                struct arena *arena);

// ---- facts ----

// An operation in doubt that this reconciler may ask the remote about.
struct ledger_question {
    int32_t item;
    enum outcome outcome; // claimed, gate_closed, token_used
    struct span operation_id;
    struct uuid run_id;
    struct span tenant_id, task_id, tool_name, request_digest;
    struct json_span request_body;
    struct span external_key, remote_id, poll_url, capability;
    struct json_span declaration;
    int32_t attempt, attempts_not_sent, queries;
    int64_t epoch;
    bool absent_counts; // "not found", said to this claim, is a fact
    int64_t ttl_ms;
    struct span traceparent, tracestate;
    struct span sealed_why; // not NULL: request_body is still sealed
};
MUST_CHECK enum outcome ledger_questions(struct fence *lane, struct span owner, struct uuid token,
                                         int32_t limit, int64_t ttl_ms, struct db_texts tools,
                                         struct arena *arena, struct ledger_question **ret_rows,
                                         size_t *ret_n);

// The remote told nothing that settles it.
struct ledger_unanswered {
    struct span operation_id, owner;
    int32_t queries;
    struct db_int retry_ms; // is_null: the ledger's back-off
    struct json_span evidence;
    bool at_work; // it said so: its key is not sent again before it was asked again
    struct span remote_id; // kept if the operation has none
    struct span poll_url;  // replaces the operation's, unless null
};
MUST_CHECK enum outcome ledger_unanswered(struct fence *lane, const struct ledger_unanswered *items,
                                          size_t n, struct arena *arena);

// A remote's word. attempt is_null: about the operation as such; owner is then the session of a
// question, or NULL.
struct ledger_fact {
    struct span operation_id;
    struct db_int32 attempt;
    struct span owner, digest, verdict, remote_id;
    struct json_span result, evidence;
    struct span by;
    struct json_span kept; // as in ledger_record
};
MUST_CHECK enum outcome ledger_converge(struct fence *lane, const struct ledger_fact *facts,
                                        size_t n, struct arena *arena,
                                        struct ledger_recorded **ret_rows, size_t *ret_n);
extern const struct db_call *const ledger_fact_calls[];
extern const size_t ledger_fact_call_n;

// ---- compensation ----

// An effect to be undone and not registered yet.
struct ledger_undo {
    struct span operation_id, kind, tool_name, undo_tool;
    struct uuid run_id;
    struct span tenant_id, task_id, step_id;
    struct json_span request_body;
    struct span status, remote_id;
    struct json_span result;
    struct span external_key;
    struct json_span declaration;
    struct span compensation_id;
    struct span sealed_why; // not NULL: request_body or result is still sealed
};
// What to list: after_tool and after_operation are those of the row before, or NULL.
struct ledger_undo_list {
    int32_t limit;
    struct db_texts tools;
    struct span after_tool, after_operation;
};
MUST_CHECK enum outcome ledger_undo_due(struct fence *lane, const struct ledger_undo_list *which,
                                        struct arena *arena, struct ledger_undo **ret_rows,
                                        size_t *ret_n);

struct ledger_woken {
    struct uuid run_id;
    int64_t epoch; // of its last lease
};
// Advances the rollbacks that waited for these compensations.
MUST_CHECK enum outcome ledger_continue_rollbacks(struct fence *lane, struct db_texts operation_ids,
                                                  struct arena *arena,
                                                  struct ledger_woken **ret_rows, size_t *ret_n);

// What undoes it, as an operation of its own.
struct ledger_undo_act {
    struct span operation_id, kind, tool;
    struct json_span body;
    struct span digest, capability;
    struct json_span declaration;
    struct span external_key; // NULL: its operation_id
    struct span by;           // undo_refused: why
    struct span compensation_id; // the operation for which `body` is encrypted
};
struct ledger_undone {
    int32_t item;
    enum outcome outcome; // registered, exists, not_allowed, missing
    struct span operation_id;
    struct span status, detail;
};
extern const struct db_call op_compensate;
MUST_CHECK enum outcome ledger_compensate(struct fence *lane, const struct ledger_undo_act *acts,
                                          size_t n, struct arena *arena,
                                          struct ledger_undone **ret_rows, size_t *ret_n);

// It cannot be registered: listed no more, told to a person.
struct ledger_undo_refused {
    int32_t item;
    enum outcome outcome; // recorded, exists, missing
};
MUST_CHECK enum outcome ledger_undo_refused(struct fence *lane, const struct ledger_undo_act *acts,
                                            size_t n, struct arena *arena,
                                            struct ledger_undo_refused **ret_rows, size_t *ret_n);

extern const struct db_call *const ledger_undo_calls[];
extern const size_t ledger_undo_call_n;

// ---- events ----

struct ledger_shard {
    int32_t shard;
    struct span owner;
    int64_t epoch;
};

// What is read of one shard: rows behind a sequence.
struct ledger_read {
    int32_t shard;
    int64_t epoch;
    int64_t after;
    int32_t limit;
    const int64_t *skip; // sequences of rows to leave out; borrowed for the call
    size_t skip_n;
};

// True if these reads would find no event; false also on an error. Much cheaper than a read, but
// checks neither the gate nor the leases.
bool ledger_events_absent(struct fence *lane, const struct ledger_read *reads, size_t n,
                          struct arena *arena);

struct ledger_event {
    int32_t item;         // which of the reads, from 1
    enum outcome outcome; // ok; or a single row of that read: gate_closed, not_holder
    int64_t seq;
    struct uuid event_id;
    struct span tenant_id, task_id;
    struct uuid_opt run_id;
    struct span type;
    struct span handler; // of the run, for the events run.*
    struct span recovery; // JSON, or null; see recovery_facts.sql
    struct span submission; // of the end of a run, or null; see events_read.sql
    int64_t epoch, revision, timeline;
    struct db_time at;
    struct json_span body;
    struct json_span details, answer; // see event_details.sql; null unless requested
    struct span traceparent, tracestate;
    enum seal_result sealed; // not SEAL_OPENED: something in body is still sealed
    struct span sealed_why;
    // Of the server that it was read from.
    struct span lsn; // how far its WAL is flushed, in PostgreSQL's text form
    struct span system_identifier;
    int64_t server_timeline;
    struct db_time server_start;
    int64_t open_xid, next_xid; // of transactions; see events_read.sql
};

// The limits together at most LEDGER_ROWS_MAX. The rows of one read follow one another, by
// sequence.
enum { LEDGER_ROWS_MAX = 10000 };
MUST_CHECK enum outcome ledger_events_read(struct fence *lane, struct span owner,
                                           const struct ledger_read *reads, size_t n,
                                           struct db_int max_age_ms, bool details, struct arena *arena,
                                           struct ledger_event **ret_rows, size_t *ret_n);
// Only which events there are: without bodies, of which there may be gigabytes.
MUST_CHECK enum outcome ledger_events_name(struct fence *lane, struct span owner,
                                           const struct ledger_read *read, struct arena *arena,
                                           struct ledger_event **ret_rows, size_t *ret_n);

struct ledger_delete {
    int32_t shard;
    int64_t epoch;
    struct db_int batch; // NULL: what a recovery found, which is no batch
};
struct ledger_gone {
    int32_t item; // which of the deletes, from 1
    int64_t seq;
    struct uuid event_id;
};
struct ledger_deleted {
    int32_t item;
    enum outcome outcome; // deleted, not_holder (another pod holds the shard), busy (a lock)
    int32_t deleted;
};
// At most LEDGER_ROWS_MAX rows, by both, sequence and identity. As many answers as deletes, in
// their order.
MUST_CHECK enum outcome ledger_events_delete(struct fence *lane, struct span owner,
                                             const struct ledger_delete *deletes, size_t n,
                                             const struct ledger_gone *gone, size_t gone_n,
                                             struct arena *arena, struct ledger_deleted **ret_rows);

struct position_in {
    int32_t shard;
    struct db_int max_age_ms;
};
struct ledger_position {
    int64_t last_batch;
    struct span system_identifier;
    int64_t timeline;
    struct span lsn; // how far its WAL is flushed, in PostgreSQL's text form
    struct db_time oldest_at;
    struct db_int oldest_seq;
    struct db_time server_start;
    bool checked;      // this shard was compared with Kafka since then
    int32_t held_back; // rows older than max_age_ms
    bool doubted;      // the last identity that can be read need not be the last batch's
    struct db_int gate_closed_for; // the batch whose identity made a relay close the gate
};
extern const struct db_call relay_position;
// max_age_ms NULL: nothing is counted.
MUST_CHECK enum outcome ledger_position(struct fence *lane, int32_t shard, struct db_int max_age_ms,
                                        struct arena *arena, struct ledger_position *ret);

// This shard was compared with what Kafka remembers. *ret_outcome: recorded, stale (the server has
// started again since server_start), not_holder. closed_for: the batch whose identity the gate was
// closed for.
MUST_CHECK enum outcome ledger_relay_checked(struct fence *lane, const struct ledger_shard *shard,
                                             struct db_time server_start, struct db_int closed_for,
                                             struct arena *arena, enum outcome *ret_outcome);

// The last identity in the shard's partition cannot be relied on (a transaction that does not end
// hides what follows), or no longer matters (the result topic was read). *ret_outcome: recorded,
// not_holder.
MUST_CHECK enum outcome ledger_relay_doubt(struct fence *lane, const struct ledger_shard *shard,
                                           bool doubted, struct arena *arena,
                                           enum outcome *ret_outcome);

struct ledger_share {
    int32_t pods, share;
};

// This pod relays for the next ttl_ms (NULL: no more); how many shards are its share. out_ms: it
// could not publish, and should not count for so long (NULL: it could).
MUST_CHECK enum outcome ledger_relay_share(struct fence *lane, struct span owner,
                                           struct db_int ttl_ms, struct db_int out_ms,
                                           struct arena *arena, struct ledger_share *ret_share);

// One small write that is waited for: what was read before it is replicated once it has answered.
MUST_CHECK enum outcome ledger_barrier(struct fence *lane, struct arena *arena);

// Kafka remembers more than this database does, so this database was set back: until an operator
// opens the gate nothing in it counts as not sent.
MUST_CHECK enum outcome ledger_gate_close(struct fence *lane, struct span by, struct span reason,
                                          struct arena *arena);

MUST_CHECK enum outcome ledger_facts(struct fence *lane, struct arena *arena,
                                     struct server_row *ret);

// Stops all pods from claiming a tool's operations for a while (tool_pause.sql).
struct ledger_hold {
    struct span tool;
    int64_t hold_ms;
    struct span reason; // "unauthorized" or "rate_limited"
};
MUST_CHECK enum outcome ledger_hold_tool(struct fence *lane, const struct ledger_hold *hold,
                                         struct arena *arena);
// Holds only the calls with this call's key, for `ms` milliseconds (tool_keys.sql).
MUST_CHECK enum outcome ledger_hold_key(struct fence *lane, struct span operation_id, int64_t ms,
                                        struct arena *arena);
// Whether the call has only been rate-limited for that many milliseconds. False on any error.
bool ledger_rate_limited_since(struct fence *lane, struct span operation_id, int64_t ms,
                               struct arena *arena);

// ledger_seal.c: the values of these calls. Not opened: why, else NULL.
MUST_CHECK struct span ledger_open(const struct fence *lane, struct span operation_id,
                                   const char *what, struct span *value, struct arena *arena);
void ledger_open_event(const struct fence *lane, struct ledger_event *row, struct arena *arena);
void ledger_seal(const struct fence *lane, struct span operation_id, struct span *result,
                 struct span *kept, struct span *evidence, struct arena *arena);

// All calls of this file, for the check against the live database.
extern const struct db_call *const ledger_calls[];
extern const size_t ledger_call_n;

#endif
