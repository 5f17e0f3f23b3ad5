// Bindings of the server facts, the failover gate and the audit.
#ifndef HOLDFAST_FENCE_CALLS_FAILOVER_H
#define HOLDFAST_FENCE_CALLS_FAILOVER_H

#include "fence/fence.h"

struct server_row {
    int32_t oldest_interface;
    struct span oldest_release;
    bool in_recovery, read_only, fsync, full_page_writes, gate_open;
    bool login_superuser, login_can_make_temp, login_worker, login_operator, login_viewer;
    struct db_time clock;
    int32_t version_num, schema_version, shards, max_connections, login_connection_limit;
    int64_t timeline, max_lease_ttl_ms, max_claim_ttl_ms, max_service_ttl_ms, request_keep_ms,
        client_connection_check_interval_ms;
    int64_t lock_timeout_ms, statement_timeout_ms, idle_in_transaction_timeout_ms;
    struct span synchronous_commit, synchronous_standby_names, failover_mode, gate_reason, login;
};
extern const struct db_call read_server;

extern const struct db_call read_gate; // one struct fence_gate

struct gate_in {
    struct span by, reason;
    bool restored, nothing_lost, pods_ended; // gate_open only
    bool set_back;                           // gate_close only
};
struct gate_close_row {
    enum outcome outcome;
    struct db_time sendable_until;
};
struct gate_open_row {
    enum outcome outcome;
    struct span reason;
    int32_t epochs_raised, operations_doubted;
};
extern const struct db_call write_gate_close;
extern const struct db_call gate_close; // the same with the call timeout, for pods
extern const struct db_call write_gate_open;

struct audit_item {
    struct uuid run_id;
    struct span operation_id, tool, digest, status, tenant_id, task_id;
    int64_t epoch, revision;
    int32_t attempt;
    bool settled; // Kafka has its outcome
};
struct audit_row {
    int32_t item;
    struct span verdict;
};
struct pod_row {
    struct span pod;
    int64_t leases, claims, refused;
    struct db_time may_act_until;
};
struct adopt_in {
    struct span by, reason;
};
struct adopt_row {
    int32_t item;
    struct span outcome;
};
extern const struct db_call audit_runs, audit_operations, audit_pods, audit_adopt;

struct failover_in {
    struct span pod;
    int64_t claim_ttl_ms;          // failover_poll only
    int64_t timeline, differences; // failover_finish only
};
struct failover_row {
    struct span state, detail;
    int64_t timeline;     // failover_poll only
    struct db_time since; // failover_poll only
};
extern const struct db_call failover_poll, failover_finish;

#endif
