# One case for each alert in docs/alerts.yml, evaluated by test_alerts.py at minute 40.
# Each maps series to one sample a minute, in promtool's notation: "0x30 1x9" is 31 zeros and then 10 ones.
HoldfastOperationInDoubt:
  fires: {'tool_operation_unknown_oldest_age_seconds{tool="pay"}': 0+60x40}
  quiet: {'tool_operation_unknown_oldest_age_seconds{tool="pay"}': 0+20x40}
HoldfastManyInDoubt:
  fires: {'holdfast_operations_unknown{tool="pay"}': 21x40}
  quiet: {'holdfast_operations_unknown{tool="pay",pod="a"}': 20x40, 'holdfast_operations_unknown{tool="pay",pod="b"}': 20x40}
HoldfastEscalated:
  fires: {holdfast_operations_escalated_total: 0x30 1x9}
  quiet: {holdfast_operations_escalated_total: 0x40}
HoldfastUndoRefused:
  fires: {'holdfast_undo_total{kind="compensate",outcome="refused"}': _x30 1x10}
  quiet: {'holdfast_undo_total{kind="compensate",outcome="registered"}': 0+1x40}
HoldfastGateClosed:
  fires: {holdfast_gate_open: 1x30 0x9}
  quiet: {holdfast_gate_open: 1x39 0}
HoldfastLossesListed:
  fires: {holdfast_losses_listed: 1x40}
  quiet: {holdfast_losses_listed: 0x39 1}
HoldfastOtherKafkaCluster:
  fires: {holdfast_kafka_other_cluster: 0x39 1}
  quiet: {holdfast_kafka_other_cluster: 0x40}
HoldfastContradiction:
  fires: {'holdfast_operations_contradicted{tool="pay"}': 0x39 1}
  quiet: {'holdfast_operations_contradicted{tool="pay"}': 0x40}
HoldfastToolUnauthorized:
  fires: {'holdfast_tool_holds_total{tool="pay",reason="unauthorized"}': 0+1x40}
  quiet: {'holdfast_tool_holds_total{tool="pay",reason="unauthorized"}': 0x35 1x4}
HoldfastKeyConflict:
  fires: {'holdfast_key_conflicts_total{tool="pay"}': _x30 1x10}
  quiet: {'holdfast_key_conflicts_total{tool="pay"}': 0x40}
HoldfastForeignResource:
  fires: {'holdfast_queries_total{tool="pay",outcome="foreign"}': _x30 1x10}
  quiet: {'holdfast_queries_total{tool="pay",outcome="absent"}': 0+1x40}
HoldfastCompletionsRefused:
  fires: {'holdfast_completions_total{source="http",outcome="missing"}': 0+1x40}
  quiet: {'holdfast_completions_total{source="http",outcome="settled"}': 0+1x40}

HoldfastWorkerStuck:
  fires: {holdfast_worker_stuck: 0x39 1}
  quiet: {holdfast_worker_stuck: 0x40}
HoldfastWorkerCertificate:
  fires: {'holdfast_worker_certificate_expiry_timestamp_seconds{worker="app"}': 500000x40}
  quiet: {'holdfast_worker_certificate_expiry_timestamp_seconds{worker="app"}': 700000x40}
HoldfastNoPods:
  fires: {'holdfast_build_info{version="1"}': 1x20 stale}
  quiet: {'holdfast_build_info{pod="a"}': 1x20 stale, 'holdfast_build_info{pod="b"}': _x22 1x18}
HoldfastPodNotReady:
  fires: {'holdfast_pod_ready{instance="a"}': 1x20 0x19, 'holdfast_pod_ready{instance="b"}': 1x40}
  quiet: {'holdfast_pod_ready{instance="a"}': _x36 0x4}
HoldfastKafkaUnreachable:
  fires: {'holdfast_outage{dependency="kafka"}': 0x20 1x19}
  quiet: {'holdfast_outage{dependency="kafka"}': 0x39 1, 'holdfast_outage{dependency="schema_registry"}': 1x40}
HoldfastKafkaReplicas:
  fires: {'holdfast_outage{dependency="kafka_replication"}': 0x20 1x19}
  quiet: {'holdfast_outage{dependency="kafka_replication"}': 0x39 1, 'holdfast_outage{dependency="schema_registry"}': 1x40}
HoldfastBatchUnreadable:
  fires: {'holdfast_outage{dependency="kafka_decompression"}': 0x20 1x19}
  quiet: {'holdfast_outage{dependency="kafka_decompression"}': 0x39 1, 'holdfast_outage{dependency="schema_registry"}': 1x40}
HoldfastWriteDenied:
  fires: {'holdfast_outage{dependency="kafka_transaction_access"}': 0x20 1x19}
  quiet: {'holdfast_outage{dependency="kafka_transaction_access"}': 0x39 1, 'holdfast_outage{dependency="schema_registry"}': 1x40}
HoldfastDiskFull:
  fires: {'holdfast_outage{dependency="database_disk"}': 0x20 1x19}
  quiet: {'holdfast_outage{dependency="database_disk"}': 0x40, 'holdfast_outage{dependency="schema_registry"}': 1x40}
HoldfastDependencyFailing:
  fires: {'holdfast_outage{dependency="crash_isolation"}': 0x20 1x19}
  quiet: {'holdfast_outage{dependency="crash_isolation"}': 0x39 1, 'holdfast_outage{dependency="schema_registry"}': 1x40}
HoldfastVacuumHeldBack:
  fires: {holdfast_vacuum_horizon_age: 0+100x40, holdfast_vacuum_horizon_seconds: 0+60x40, holdfast_vacuum_dead_rows: 0+5000x40}
  quiet: {holdfast_vacuum_horizon_age: 10x30 90000x9, holdfast_vacuum_horizon_seconds: 0+60x40, holdfast_vacuum_dead_rows: 100x40}
HoldfastPurgeBehind:
  fires: {holdfast_purge_lag_seconds: 4000+60x40}
  quiet: {holdfast_purge_lag_seconds: 10x30 90000x9}
HoldfastGaugesMissing:
  fires: {holdfast_gauges_missing: 0x20 1x19}
  quiet: {holdfast_gauges_missing: 0x36 1x3}
HoldfastGroupDenied:
  fires: {'holdfast_kafka_group_denied{group="pods"}': 0x30 1x9}
  quiet: {'holdfast_kafka_group_denied{group="pods"}': 1x30 0x9}
HoldfastTopicDenied:
  fires: {'holdfast_kafka_errors_total{code="TOPIC_AUTHORIZATION_FAILED"}': _x30 1x10}
  quiet: {'holdfast_kafka_errors_total{code="_TRANSPORT"}': 0+1x40}
HoldfastHandlerWithoutSlots:
  fires: {'holdfast_handler_slots{handler="work"}': 4x20 0x3 4 0x2 4 0x3 4 0x2 4 0 4}
  quiet: {'holdfast_handler_slots{handler="work",pod="a"}': 0x40, 'holdfast_handler_slots{handler="work",pod="b"}': 4x25 0 4x13}
HoldfastRunsFailing:
  fires: {'holdfast_events_published_total{type="run.failed"}': _x30 1x10}
  quiet: {'holdfast_events_published_total{type="run.succeeded"}': 0+9x40}
HoldfastTurnsFailing:
  fires: {'holdfast_failed_links_total{handler="support"}': _x30 1x10}
  quiet: {'holdfast_failed_links_total{handler="support"}': 0x40}
HoldfastResultsDelayed:
  fires: {holdfast_outbox_oldest_age_seconds: 0x25 60+60x14}
  quiet: {holdfast_outbox_oldest_age_seconds: 0x35 60+60x4}
HoldfastCallsWaiting:
  fires: {'holdfast_tool_oldest_queued_seconds{tool="complete"}': 0+60x40}
  quiet: {'holdfast_tool_oldest_queued_seconds{tool="complete"}': 0+20x40}
HoldfastScheduleFailing:
  fires: {'holdfast_schedule_failing{tenant="default",schedule="report"}': _x38 1x2}
  quiet: {'holdfast_schedule_failing{tenant="default",schedule="report"}': 1x20 stale}
HoldfastScheduleOverdue:
  fires: {'holdfast_schedule_overdue_seconds{tenant="default",schedule="report"}': _x35 20+60x5}
  quiet: {'holdfast_schedule_overdue_seconds{tenant="default",schedule="report"}': _x39 20 80}
HoldfastFollowupsFailing:
  fires: {'holdfast_followups_failing{kind="start_child"}': _x30 1x10}
  quiet: {'holdfast_followups_failing{kind="start_child"}': _x38 1x2}
HoldfastMailboxStalled:
  fires: {holdfast_mailboxes_stalled: 0x30 1x10}
  quiet: {holdfast_mailboxes_stalled: 0x38 1x1}
HoldfastClockJumped:
  fires: {holdfast_db_clock_offset_seconds: 0x34 -3600 0x4}
  quiet: {'holdfast_db_clock_offset_seconds{pod="a"}': 0+0.01x40, 'holdfast_db_clock_offset_seconds{pod="b"}': 9x40}

HoldfastDeadLetters:
  fires: {'holdfast_dead_letters_total{reason="not_json"}': _x30 1x10}
  quiet: {'holdfast_dead_letters_total{reason="not_json"}': 0x40}
HoldfastWaitingForSchema:
  fires: {'holdfast_schema_waiting_partitions{topic="orders"}': 0x30 1x10}
  quiet: {'holdfast_schema_waiting_partitions{topic="orders"}': 0x38 1x1}
HoldfastTimeoutsForced:
  fires: {'holdfast_timeouts_forced_total{topic="payments"}': 0x30 1+1x10}
  quiet: {'holdfast_timeouts_forced_total{topic="payments"}': 0x40}
HoldfastRecordsLost:
  fires: {'holdfast_kafka_records_lost_total{topic="tasks"}': _x30 7x10}
  quiet: {'holdfast_kafka_records_lost_total{topic="tasks"}': 0x40}
HoldfastKafkaLag:
  fires: {'holdfast_kafka_consumer_lag{topic="tasks",pod="a"}': 60000x40, 'holdfast_kafka_consumer_lag{topic="tasks",pod="b"}': 60000x40}
  quiet: {'holdfast_kafka_consumer_lag{topic="tasks"}': 0x30 200000x9}
HoldfastRunsWaiting:
  fires: {'holdfast_handler_oldest_wait_seconds{handler="work"}': 0+60x40}
  quiet: {'holdfast_handler_oldest_wait_seconds{handler="work"}': 0+20x40}
HoldfastEventMismatched:
  fires: {'holdfast_entity_events_mismatched_total{handler="account"}': _x35 1x4}
  quiet: {'holdfast_entity_events_mismatched_total{handler="account"}': 0x40}
HoldfastKeyStopped:
  fires: {'holdfast_keys_stopped{handler="account"}': 0x35 1x4}
  quiet: {'holdfast_keys_stopped{handler="account"}': 1x35 0x4}
HoldfastRunsRetrying:
  fires: {'holdfast_failing_oldest_seconds{state="run_retrying",name="work"}': 0+60x40}
  quiet: {'holdfast_failing_oldest_seconds{state="run_retrying",name="work"}': 30x40}
HoldfastRunsBlocked:
  fires: {'holdfast_failing{state="run_blocked",name="work"}': 1x40}
  quiet: {'holdfast_failing{state="run_blocked",name="work"}': 0x38 1x1}
HoldfastCallsResending:
  fires: {'holdfast_failing_oldest_seconds{state="call_resending",name="work"}': 0+60x40}
  quiet: {'holdfast_failing_oldest_seconds{state="call_resending",name="work"}': 30x40}
HoldfastCallsNeedDecision:
  fires: {'holdfast_failing{state="call_needs_decision",name="work"}': 1x40}
  quiet: {'holdfast_failing{state="call_needs_decision",name="work"}': 0x38 1x1}
HoldfastUndosResending:
  fires: {'holdfast_failing_oldest_seconds{state="undo_resending",name="work"}': 0+60x40}
  quiet: {'holdfast_failing_oldest_seconds{state="undo_resending",name="work"}': 30x40}
HoldfastToolFailing:
  fires: {'holdfast_failing{state="tool_held",name="work"}': 1x40}
  quiet: {'holdfast_failing{state="tool_held",name="work"}': 0x38 1x1}
HoldfastBudgetNearlyUsed:
  fires: {'holdfast_budget_used_ratio{tool="pay"}': 0.9x40}
  quiet: {'holdfast_budget_used_ratio{tool="pay"}': 0.7x40}
HoldfastBudgetHoldsCalls:
  fires: {'holdfast_budget_calls_waiting{tool="pay"}': 2x40}
  quiet: {'holdfast_budget_calls_waiting{tool="pay"}': 0x38 2x1}
HoldfastRunsDiverged:
  fires: {'holdfast_runs_diverged{name="work"}': 2x40}
  quiet: {'holdfast_runs_diverged{name="work"}': 0x38 2x1}
