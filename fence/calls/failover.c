// Bindings of the server facts, the failover gate and the audit.
#include "fence/calls/failover.h"

#define SERVER(member) DB_COLUMN(struct server_row, member)
static const struct db_column server_columns[] = {
    SERVER(in_recovery),
    SERVER(read_only),
    SERVER(fsync),
    SERVER(full_page_writes),
    SERVER(gate_open),
    SERVER(login_superuser),
    SERVER(login_can_make_temp),
    SERVER(login_worker),
    SERVER(login_operator),
    SERVER(login_viewer),
    SERVER(clock),
    SERVER(oldest_interface),
    SERVER(oldest_release),
    SERVER(version_num),
    SERVER(schema_version),
    SERVER(shards),
    SERVER(timeline),
    SERVER(max_lease_ttl_ms),
    SERVER(max_claim_ttl_ms),
    SERVER(max_service_ttl_ms),
    SERVER(request_keep_ms),
    SERVER(lock_timeout_ms),
    SERVER(max_connections),
    SERVER(login_connection_limit),
    SERVER(client_connection_check_interval_ms),
    SERVER(statement_timeout_ms),
    SERVER(idle_in_transaction_timeout_ms),
    SERVER(synchronous_commit),
    SERVER(synchronous_standby_names),
    SERVER(failover_mode),
    SERVER(gate_reason),
    SERVER(login),
};
const struct db_call read_server = DB_CALL_BARE("server_facts", server_columns, DB_READ);

#define GATE(member) DB_COLUMN(struct fence_gate, member)
static const struct db_column gate_columns[] = {
    GATE(open),
    GATE(reason),
    GATE(mode),
    GATE(changed_by),
    GATE(system_identifier),
    GATE(timeline),
    GATE(known_system),
    GATE(known_timeline),
    GATE(changed_at),
    GATE(sendable_until),
};
const struct db_call read_gate = DB_CALL_BARE("gate_status", gate_columns, DB_READ);

static const struct db_param close_params[] = {DB_SCALAR(struct gate_in, by),
                                               DB_SCALAR(struct gate_in, reason),
                                               DB_SCALAR(struct gate_in, set_back)};
static const struct db_column close_columns[] = {DB_COLUMN(struct gate_close_row, outcome),
                                                 DB_COLUMN(struct gate_close_row, sendable_until)};
const struct db_call write_gate_close = DB_CALL("gate_close", close_params, close_columns, DB_LONG);
const struct db_call gate_close = DB_CALL("gate_close", close_params, close_columns, 0);

static const struct db_param open_params[] = {
    DB_SCALAR(struct gate_in, by),         DB_SCALAR(struct gate_in, reason),
    DB_SCALAR(struct gate_in, restored),   DB_SCALAR(struct gate_in, nothing_lost),
    DB_SCALAR(struct gate_in, pods_ended),
};
static const struct db_column open_columns[] = {
    DB_COLUMN(struct gate_open_row, outcome),
    DB_COLUMN(struct gate_open_row, reason),
    DB_COLUMN(struct gate_open_row, epochs_raised),
    DB_COLUMN(struct gate_open_row, operations_doubted),
};
const struct db_call write_gate_open = DB_CALL("gate_open", open_params, open_columns, DB_LONG);

static const struct db_param run_params[] = {
    DB_ITEM_AS("run_ids", 0, struct audit_item, run_id),
    DB_ITEM_AS("epochs", 0, struct audit_item, epoch),
    DB_ITEM_AS("revisions", 0, struct audit_item, revision),
    DB_ITEM_AS("statuses", 0, struct audit_item, status),
};
static const struct db_param operation_params[] = {
    DB_ITEM_AS("operation_ids", 0, struct audit_item, operation_id),
    DB_ITEM_AS("attempts", 0, struct audit_item, attempt),
    DB_ITEM_AS("statuses", 0, struct audit_item, status),
};
static const struct db_column audit_columns[] = {DB_COLUMN(struct audit_row, item),
                                                 DB_COLUMN(struct audit_row, verdict)};
const struct db_call audit_runs =
    DB_CALL("audit_runs", run_params, audit_columns, DB_READ | DB_LONG);
const struct db_call audit_operations =
    DB_CALL("audit_operations", operation_params, audit_columns, DB_READ | DB_LONG);
#define POD(member) DB_COLUMN(struct pod_row, member)
static const struct db_column pod_columns[] = {POD(pod), POD(leases), POD(claims), POD(refused),
                                               POD(may_act_until)};
const struct db_call audit_pods = DB_CALL_BARE("audit_pods", pod_columns, DB_READ | DB_LONG);
static const struct db_param adopt_params[] = {
    DB_ITEM_AS("operation_ids", 0, struct audit_item, operation_id),
    DB_ITEM_AS("tools", 0, struct audit_item, tool),
    DB_ITEM_AS("digests", 0, struct audit_item, digest),
    DB_ITEM_AS("attempts", 0, struct audit_item, attempt),
    DB_SCALAR(struct adopt_in, by),
    DB_SCALAR(struct adopt_in, reason),
};
static const struct db_column adopt_columns[] = {DB_COLUMN(struct adopt_row, item),
                                                 DB_COLUMN(struct adopt_row, outcome)};
const struct db_call audit_adopt = DB_CALL("audit_adopt", adopt_params, adopt_columns, DB_LONG);

#define FAILOVER(member) DB_COLUMN(struct failover_row, member)
static const struct db_param poll_params[] = {DB_SCALAR(struct failover_in, pod),
                                              DB_SCALAR(struct failover_in, claim_ttl_ms)};
static const struct db_column poll_columns[] = {FAILOVER(state), FAILOVER(detail),
                                                FAILOVER(timeline), FAILOVER(since)};
const struct db_call failover_poll = DB_CALL("failover_poll", poll_params, poll_columns, 0);
static const struct db_param finish_params[] = {DB_SCALAR(struct failover_in, pod),
                                                DB_SCALAR(struct failover_in, timeline),
                                                DB_SCALAR(struct failover_in, differences)};
static const struct db_column finish_columns[] = {FAILOVER(state), FAILOVER(detail)};
const struct db_call failover_finish =
    DB_CALL("failover_finish", finish_params, finish_columns, DB_LONG);
