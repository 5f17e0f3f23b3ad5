/* calls: which member is which parameter or column of the interface functions. */
#include "fence/calls/moves.h"
#include "fence/fence_int.h"

/* ---- leases ---- */

#define SESSION(member) DB_SCALAR(struct fence_session_in, member)
static const struct db_param acquire_params[] = {
    SESSION(owner), SESSION(token), SESSION(run_ids), SESSION(ttl_ms), SESSION(handlers),
    SESSION(slots), SESSION(prefetch), SESSION(suspects), SESSION(defer),
};
static const struct db_param claim_params[] = {
    SESSION(owner),    SESSION(token),  SESSION(limit),   SESSION(ttl_ms),
    SESSION(handlers), SESSION(except), SESSION(careful),
    SESSION(slots), SESSION(prefetch), SESSION(suspects), SESSION(defer),
};
#define ACQUIRED(member) DB_COLUMN(struct fence_acquired, member)
#define ACQUIRED_COLUMNS                                                                           \
    ACQUIRED(item), ACQUIRED(outcome), ACQUIRED(run_id), ACQUIRED(epoch), ACQUIRED(revision),      \
        ACQUIRED(tenant_id), ACQUIRED(task_id), ACQUIRED(handler), ACQUIRED(attempt),              \
        ACQUIRED(failures), ACQUIRED(takeover), ACQUIRED(takeover_ms), ACQUIRED(started),          \
        ACQUIRED(checkpoint), ACQUIRED(input), ACQUIRED(woke_reason), ACQUIRED(operations),        \
        ACQUIRED(signals), ACQUIRED(earlier), ACQUIRED(deadline), ACQUIRED(first_run_id),          \
        ACQUIRED(prev_run_id), ACQUIRED(traceparent), ACQUIRED(tracestate),                        \
        ACQUIRED(history_deferred), ACQUIRED(as_of), ACQUIRED(max_attempts),                       \
        ACQUIRED(kafka_record), ACQUIRED(entity_state), ACQUIRED(priority), ACQUIRED(labels)
static const struct db_column acquire_columns[] = {ACQUIRED_COLUMNS, ACQUIRED(lock_wait_us)};
static const struct db_column claim_columns[] = {ACQUIRED_COLUMNS};
const struct db_call call_acquire = DB_CALL("acquire", acquire_params, acquire_columns, 0);
const struct db_call call_claim = DB_CALL("claim", claim_params, claim_columns, 0);

#define MOVE(member) DB_SCALAR(struct fence_move, member)
static const struct db_param move_params[] = {
    MOVE(owner), MOVE(token), MOVE(ttl_ms),   MOVE(handlers), MOVE(run_id),
    MOVE(from),  MOVE(epoch), MOVE(revision), MOVE(saving),   MOVE(connection),
};
static const struct db_column move_columns[] = {ACQUIRED_COLUMNS, ACQUIRED(ended)};
const struct db_call call_move_lease = DB_CALL("move_lease", move_params, move_columns, 0);

#define LEASE(parameter, member) DB_ITEM_AS(parameter, 0, struct fence_lease, member)
static const struct db_param renew_params[] = {
    LEASE("run_ids", run_id),
    LEASE("owners", owner),
    LEASE("epochs", epoch),
    DB_SCALAR(struct fence_renew_in, ttl_ms),
    DB_SCALAR(struct fence_renew_in, until_stopped),
};
#define RENEWED(member) DB_COLUMN(struct fence_renew_result, member)
static const struct db_column renew_columns[] = {
    RENEWED(item),
    RENEWED(outcome),
    RENEWED(current_epoch),
    RENEWED(status),
};
const struct db_call call_renew = DB_CALL("renew", renew_params, renew_columns, 0);

static const struct db_param release_params[] = {
    LEASE("run_ids", run_id),
    LEASE("owners", owner),
    LEASE("epochs", epoch),
    DB_SCALAR(struct fence_release_in, graceful),
};
#define RELEASED(member) DB_COLUMN(struct fence_release_result, member)
static const struct db_column release_columns[] = {
    RELEASED(item),
    RELEASED(outcome),
    RELEASED(current_epoch),
    RELEASED(lock_wait_us),
    RELEASED(due),
};
const struct db_call call_release = DB_CALL("release", release_params, release_columns, 0);

/* ---- the protected write ---- */

#define COMMIT(parameter, member)                                                                  \
    DB_ITEM_AS(parameter, COMMIT_ITEMS, struct fence_commit_item, member)
#define INTENT(parameter, member)                                                                  \
    DB_ITEM_AS("i_" parameter, COMMIT_INTENTS, struct fence_intent, member)
#define WAIT(parameter, member) DB_ITEM_AS("w_" parameter, COMMIT_WAITS, struct fence_wait, member)
#define EVENT(parameter, member)                                                                   \
    DB_ITEM_AS("e_" parameter, COMMIT_EVENTS, struct fence_event, member)
#define DETACH(parameter, member)                                                                  \
    DB_ITEM_AS("d_" parameter, COMMIT_DETACHED, struct fence_detach, member)
#define CONSUME(parameter, member)                                                                 \
    DB_ITEM_AS("s_" parameter, COMMIT_CONSUMED, struct fence_consumed, member)
static const struct db_param commit_params[] = {
    COMMIT("run_ids", run_id),
    COMMIT("owners", owner),
    COMMIT("epochs", epoch),
    COMMIT("revisions", revision),
    COMMIT("commit_ids", commit_id),
    COMMIT("digests", digest),
#define FIELD(type, member, parameter) COMMIT(parameter, member),
#include "fence/commit.tbl.h"
    INTENT("item", item),
    INTENT("operation_id", operation_id),
    INTENT("step", step),
    INTENT("version", version),
    INTENT("tool", tool),
    INTENT("digest", digest),
    INTENT("body", body),
    INTENT("capability", capability),
    INTENT("declaration", declaration),
    INTENT("external_key", external_key),
    INTENT("after_settled", after_settled),
    INTENT("compensates", compensates),
    WAIT("item", item),
    WAIT("operation_id", operation_id),
    EVENT("item", item),
    EVENT("type", type),
    EVENT("body", body),
    DETACH("item", item),
    DETACH("operation_id", operation_id),
    CONSUME("item", item),
    CONSUME("signal_id", signal_id),
    COMMIT("next", next),
    INTENT("claim_ms", claim_ms),
    DB_SCALAR(struct fence_commit_batch, dispatcher),
};
#define COMMITTED(member) DB_COLUMN(struct fence_commit_result, member)
static const struct db_column commit_columns[] = {
    COMMITTED(item),          COMMITTED(outcome),       COMMITTED(revision),
    COMMITTED(current_epoch), COMMITTED(current_owner), COMMITTED(checkpoint),
    COMMITTED(due),           COMMITTED(woke_reason),   COMMITTED(detail),
    COMMITTED(adopted),       COMMITTED(lock_wait_us),  COMMITTED(followups),
    COMMITTED(code),          COMMITTED(live),          COMMITTED(claimed),
    COMMITTED(claimed_at),    COMMITTED(timeline),
};
const struct db_call call_commit = DB_CALL("commit_step", commit_params, commit_columns, 0);

/* ---- services ---- */

#define SERVICE(member) DB_SCALAR(struct fence_service_in, member)
static const struct db_param service_acquire_params[] = {SERVICE(name), SERVICE(owner),
                                                         SERVICE(ttl_ms)};
static const struct db_param service_renew_params[] = {SERVICE(name), SERVICE(owner),
                                                       SERVICE(epoch), SERVICE(ttl_ms)};
static const struct db_param service_release_params[] = {SERVICE(name), SERVICE(owner),
                                                         SERVICE(epoch)};
static const struct db_column service_columns[] = {
    DB_COLUMN(struct fence_service, outcome),
    DB_COLUMN(struct fence_service, epoch),
};
const struct db_call call_service_acquire =
    DB_CALL("service_acquire", service_acquire_params, service_columns, 0);
const struct db_call call_service_renew =
    DB_CALL("service_renew", service_renew_params, service_columns, 0);
const struct db_call call_service_release =
    DB_CALL("service_release", service_release_params, service_columns, 0);

static const struct db_param sweep_params[] = {
    DB_SCALAR(struct fence_sweep_in, owner),
    DB_SCALAR(struct fence_sweep_in, epoch),
    DB_SCALAR(struct fence_sweep_in, limit),
    DB_SCALAR(struct fence_sweep_in, careful),
};
#define SWEPT(member) DB_COLUMN(struct fence_sweep, member)
static const struct db_column sweep_columns[] = {
    SWEPT(outcome),
    SWEPT(leases_expired),
    SWEPT(timers_due),
    SWEPT(deadlines),
    SWEPT(exhausted),
    SWEPT(claims_expired),
    SWEPT(requests_missing),
    SWEPT(tokens_pruned),
    SWEPT(requests_pruned),
    SWEPT(escalated),
    SWEPT(due),
    SWEPT(missing),
    SWEPT(doubtful),
};
const struct db_call call_sweep = DB_CALL("sweep", sweep_params, sweep_columns, 0);

#define LETTER(parameter, member) DB_ITEM_AS(parameter, 0, struct fence_letter, member)
static const struct db_param letters_params[] = {LETTER("tenants", tenant), LETTER("keys", key)};
static const struct db_column letters_columns[] = {
    DB_COLUMN(struct fence_acknowledged, acknowledged)};
const struct db_call call_letters_sent =
    DB_CALL("letters_sent", letters_params, letters_columns, 0);

#define DECLARE(parameter, member) DB_ITEM_AS(parameter, 0, struct fence_declaration, member)
static const struct db_param register_params[] = {
    DECLARE("kind", kind),
    DECLARE("names", name),
    DECLARE("digests", digest),
    DECLARE("declarations", declaration),
    DB_SCALAR(struct fence_register_in, pod),
};
static const struct db_column register_columns[] = {
    DB_COLUMN(struct fence_registered, item),
    DB_COLUMN(struct fence_registered, outcome),
};
const struct db_call call_register = DB_CALL("register", register_params, register_columns, 0);

static const struct db_param known_params[] = {DB_SCALAR(struct fence_known_in, kind)};
static const struct db_column known_columns[] = {
    DB_COLUMN(struct fence_known, name),
    DB_COLUMN(struct fence_known, digest),
    DB_COLUMN(struct fence_known, declaration),
    DB_COLUMN(struct fence_known, seen_at),
};
const struct db_call call_known = DB_CALL("known", known_params, known_columns, DB_READ);

const struct db_call *const fence_calls[] = {
    &call_legacy_digests,
    &call_submit,        &call_cancel,          &call_signal,       &call_retry,
    &call_acquire,       &call_claim,           &call_renew,        &call_release,
    &call_commit,        &call_sweep,           &call_register,     &call_service_acquire,
    &call_service_renew, &call_service_release, &call_known,        &read_gate,
    &read_server,        &call_letters_sent,
};
const size_t fence_call_n = COUNT_OF(fence_calls);
