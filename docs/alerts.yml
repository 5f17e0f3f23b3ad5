# Prometheus alert rules. Thresholds are starting points. docs/operations/monitoring.md explains each alert.
# `X unless X offset 1h` covers a counter whose first sample is above zero, which increase() misses.
# Each rule needs a case in tests/integration/operations/alert_cases.yml.
groups:
  - name: holdfast-effects
    rules:
      - alert: HoldfastOperationInDoubt
        expr: max by (tool) (tool_operation_unknown_oldest_age_seconds) > 900
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "An operation of {{ $labels.tool }} has been unknown for more than 15 minutes: holdfast op list"
      - alert: HoldfastManyInDoubt
        expr: max by (tool) (holdfast_operations_unknown) > 20
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} operations of {{ $labels.tool }} are unknown: the service may be down"
      - alert: HoldfastEscalated
        expr: increase(holdfast_operations_escalated_total[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "An operation stayed unknown past its tool's limit, or a compensation was refused: holdfast op list"
      - alert: HoldfastUndoRefused
        expr: sum by (kind) (increase(holdfast_undo_total{outcome="refused"}[1h]) > 0 or (holdfast_undo_total{outcome="refused"} unless holdfast_undo_total{outcome="refused"} offset 1h)) > 0
        labels: {severity: page}
        annotations:
          summary: "A {{ $labels.kind }} operation for a cancelled run could not be registered: holdfast op list"
      - alert: HoldfastGateClosed
        expr: min(holdfast_gate_open) == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The failover gate is closed, so no run or tool call starts: holdfast gate status"
      - alert: HoldfastLossesListed
        expr: max(holdfast_losses_listed) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Some lost writes were not restored: holdfast failover recover"
      - alert: HoldfastOtherKafkaCluster
        expr: max(holdfast_kafka_other_cluster) == 1
        labels: {severity: page}
        annotations:
          summary: "A pod is connected to another Kafka cluster and reads no records: holdfast doctor"
      - alert: HoldfastContradiction
        expr: max by (tool) (holdfast_operations_contradicted) > 0
        labels: {severity: page}
        annotations:
          summary: "A report contradicts a settled operation of {{ $labels.tool }}: see the operation.contradiction event and holdfast op show"
      - alert: HoldfastToolUnauthorized
        expr: sum by (tool) (increase(holdfast_tool_holds_total{reason="unauthorized"}[10m])) > 3
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.tool }} rejects its credential; calls wait until it is replaced"
      - alert: HoldfastKeyConflict
        expr: sum by (tool) (increase(holdfast_key_conflicts_total[1h]) > 0 or (holdfast_key_conflicts_total unless holdfast_key_conflicts_total offset 1h)) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.tool }} has seen an idempotency key with different parameters: holdfast op list"
      - alert: HoldfastForeignResource
        expr: sum by (tool) (increase(holdfast_queries_total{outcome="foreign"}[1h]) > 0 or (holdfast_queries_total{outcome="foreign"} unless holdfast_queries_total{outcome="foreign"} offset 1h)) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.tool }} has a resource that uses an operation's ID but does not match it: holdfast op list"
      - alert: HoldfastCompletionsRefused
        expr: sum(increase(holdfast_completions_total{outcome=~"invalid|missing|digest_mismatch"}[15m])) > 10
        labels: {severity: ticket}
        annotations:
          summary: "Completions are malformed or match no operation: check the sender's operation_id, run_id and request_digest"
  - name: holdfast-health
    rules:
      - alert: HoldfastNoPods
        expr: absent(holdfast_build_info)
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "No pod is running, or none can be scraped"
      - alert: HoldfastPodNotReady
        expr: holdfast_pod_ready == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "Pod {{ $labels.instance }} is not ready: GET /readyz?verbose"
      - alert: HoldfastKafkaUnreachable
        expr: max by (dependency) (holdfast_outage{dependency="kafka"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Pods cannot reach Kafka, so tasks and results wait: holdfast status"
      - alert: HoldfastKafkaReplicas
        expr: max by (dependency) (holdfast_outage{dependency="kafka_replication"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "A partition has too few in-sync replicas to accept writes: holdfast status"
      - alert: HoldfastBatchUnreadable
        expr: max by (dependency) (holdfast_outage{dependency="kafka_decompression"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "A partition waits at records that cannot be decompressed: holdfast status"
      - alert: HoldfastWriteDenied
        expr: max by (dependency) (holdfast_outage{dependency=~"kafka_topic_access|kafka_transaction_access"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Kafka denies pods WRITE on a topic or transactional ID: holdfast status"
      - alert: HoldfastDiskFull
        expr: max by (dependency) (holdfast_outage{dependency="database_disk"}) > 0
        labels: {severity: page}
        annotations:
          summary: "The database's disk is full, so no work is recorded: add space"
      - alert: HoldfastDependencyFailing
        expr: max by (dependency) (holdfast_outage{dependency=~"redis|crash_isolation"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.dependency }} is failing for some pods: holdfast status"
      - alert: HoldfastVacuumHeldBack
        expr: max(holdfast_vacuum_horizon_age) > 50000 or (max(holdfast_vacuum_horizon_seconds) >= 30 and max(holdfast_vacuum_dead_rows) > 50000)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "An old snapshot or replication slot holds back vacuum, which slows every run: holdfast status"
      - alert: HoldfastPurgeBehind
        expr: max(holdfast_purge_lag_seconds) > 3600
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Finished runs are not deleted on time, so the database grows: holdfast doctor"
      - alert: HoldfastGaugesMissing
        expr: min(avg_over_time(holdfast_gauges_missing[10m])) > 0.5
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "No pod can read all backlog gauges, so other alerts may not fire"
      - alert: HoldfastGroupDenied
        expr: max by (group) (holdfast_kafka_group_denied) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Kafka denies pods the consumer group {{ $labels.group }}: grant READ on it"
      - alert: HoldfastTopicDenied
        expr: sum by (code) (increase(holdfast_kafka_errors_total{code="TOPIC_AUTHORIZATION_FAILED"}[1h]) > 0 or (holdfast_kafka_errors_total{code="TOPIC_AUTHORIZATION_FAILED"} unless holdfast_kafka_errors_total{code="TOPIC_AUTHORIZATION_FAILED"} offset 1h)) > 0
        labels: {severity: page}
        annotations:
          summary: "Kafka denies pods a topic: see kafka.error in the log"
      # A handler that cannot start is given slots for a moment at each new try.
      - alert: HoldfastHandlerWithoutSlots
        expr: sum by (handler) (min_over_time(holdfast_handler_slots[5m])) == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "No pod can run {{ $labels.handler }}: see worker.ended and handler.cannot_start in the log"
      - alert: HoldfastWorkerStuck
        expr: sum(holdfast_worker_stuck) > 0
        labels: {severity: ticket}
        annotations:
          summary: "A step or call does not stop, and its run waits: restart the worker that holdfast status names"
      - alert: HoldfastWorkerCertificate
        expr: min by (worker) (holdfast_worker_certificate_expiry_timestamp_seconds) - time() < 7 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of worker.{{ $labels.worker }}.cert_file expires within a week"
      - alert: HoldfastRunsFailing
        expr: sum by (type) (increase(holdfast_events_published_total{type="run.failed"}[1h]) > 0 or (holdfast_events_published_total{type="run.failed"} unless holdfast_events_published_total{type="run.failed"} offset 1h)) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Runs have failed in the last hour: holdfast list --status failed"
      - alert: HoldfastTurnsFailing
        expr: sum by (handler) (increase(holdfast_failed_links_total[1h]) > 0 or (holdfast_failed_links_total unless holdfast_failed_links_total offset 1h)) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Turns of the chat {{ $labels.handler }} have failed in the last hour: holdfast failures"
      - alert: HoldfastResultsDelayed
        expr: max(holdfast_outbox_oldest_age_seconds) > 300
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A result has been waiting to be published for more than 5 minutes: see the relay events in the log"
      - alert: HoldfastCallsWaiting
        expr: max by (tool) (holdfast_tool_oldest_queued_seconds) > 900
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A call of {{ $labels.tool }} has been queued or turned away for more than 15 minutes: holdfast status"
      - alert: HoldfastScheduleFailing
        expr: max by (tenant, schedule) (holdfast_schedule_failing) > 0
        labels: {severity: page}
        annotations:
          summary: "The schedule {{ $labels.tenant }}/{{ $labels.schedule }} cannot fire: holdfast doctor"
      - alert: HoldfastScheduleOverdue
        expr: max by (tenant, schedule) (holdfast_schedule_overdue_seconds) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "The schedule {{ $labels.tenant }}/{{ $labels.schedule }} should have fired and has not: holdfast status"
      - alert: HoldfastFollowupsFailing
        expr: max by (kind) (holdfast_followups_failing) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "A child task or concurrency key is stuck in {{ $labels.kind }}: holdfast doctor"
      - alert: HoldfastMailboxStalled
        expr: max(holdfast_mailboxes_stalled) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Signals are waiting for a task that has failed: holdfast mailbox list"
      - alert: HoldfastClockJumped
        expr: max(max_over_time(holdfast_db_clock_offset_seconds[15m]) - min_over_time(holdfast_db_clock_offset_seconds[15m])) > 5
        labels: {severity: ticket}
        annotations:
          summary: "The clock of the database or of a pod moved by more than 5 seconds: see clock.jumped in the log"
  - name: holdfast-intake
    rules:
      - alert: HoldfastRecordsLost
        expr: sum by (topic) (increase(holdfast_kafka_records_lost_total[1h]) > 0 or (holdfast_kafka_records_lost_total unless holdfast_kafka_records_lost_total offset 1h)) > 0
        labels: {severity: page}
        annotations:
          summary: "Kafka removed records of {{ $labels.topic }} before they were read: see kafka.records_lost in the log"
      - alert: HoldfastDeadLetters
        expr: sum by (reason) (increase(holdfast_dead_letters_total[1h]) > 0 or (holdfast_dead_letters_total unless holdfast_dead_letters_total offset 1h)) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Records were dead-lettered as {{ $labels.reason }}: holdfast dlq list"
      - alert: HoldfastWaitingForSchema
        expr: sum by (topic) (holdfast_schema_waiting_partitions) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "Partitions of {{ $labels.topic }} are paused: see schema_registry.failed or source.paused in the log"
      - alert: HoldfastTimeoutsForced
        expr: sum by (topic) (increase(holdfast_timeouts_forced_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Timeouts fired although {{ $labels.topic }} was not read: see timeout.forced in the log"
      - alert: HoldfastKafkaLag
        expr: sum by (topic) (holdfast_kafka_consumer_lag) > 100000
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} records wait in {{ $labels.topic }} and will be lost if they outlast its retention"
      - alert: HoldfastRunsWaiting
        expr: max by (handler) (holdfast_handler_oldest_wait_seconds) > 900
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "A run of {{ $labels.handler }} has waited more than 15 minutes for a slot or a key: see holdfast queues"
      - alert: HoldfastEventMismatched
        expr: sum by (handler) (increase(holdfast_entity_events_mismatched_total[1h]) > 0 or (holdfast_entity_events_mismatched_total unless holdfast_entity_events_mismatched_total offset 1h)) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Events of {{ $labels.handler }} do not match its type and were not applied: see holdfast failures"
      - alert: HoldfastKeyStopped
        expr: max by (handler) (holdfast_keys_stopped) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Failures have stopped {{ $value }} keys of {{ $labels.handler }}: retry or skip the runs of holdfast list --stopped"
      - alert: HoldfastRunsRetrying
        expr: max by (name) (holdfast_failing_oldest_seconds{state=~"run_(retrying|replaced)"}) > 600
        labels: {severity: ticket}
        annotations:
          summary: "Runs of {{ $labels.name }} have been failing for ten minutes: holdfast failures"
      - alert: HoldfastRunsBlocked
        expr: max by (name) (holdfast_failing{state="run_blocked"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} runs of {{ $labels.name }} wait for a new build or a retry: holdfast failures"
      - alert: HoldfastCallsResending
        expr: max by (name) (holdfast_failing_oldest_seconds{state="call_resending"}) > 600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Calls to {{ $labels.name }} keep failing: holdfast failures"
      - alert: HoldfastCallsNeedDecision
        expr: max by (name) (holdfast_failing{state=~"(call|undo)_needs_decision"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} calls to {{ $labels.name }} wait for a verdict: holdfast failures"
      - alert: HoldfastUndosResending
        expr: max by (name) (holdfast_failing_oldest_seconds{state="undo_resending"}) > 600
        labels: {severity: page}
        annotations:
          summary: "Undos through {{ $labels.name }} have been failing for ten minutes: holdfast failures"
      - alert: HoldfastToolFailing
        expr: max by (name) (holdfast_failing{state="tool_held"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "Tool {{ $labels.name }} is suspended because its calls fail: holdfast failures"
      - alert: HoldfastBudgetNearlyUsed
        expr: max by (tool) (holdfast_budget_used_ratio) > 0.8
        labels: {severity: ticket}
        annotations:
          summary: "A tenant or key has used more than 80% of the budget of {{ $labels.tool }}: holdfast status"
      - alert: HoldfastBudgetHoldsCalls
        expr: max by (tool) (holdfast_budget_calls_waiting) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} calls of {{ $labels.tool }} wait because of its budget: holdfast approval list"
      - alert: HoldfastRunsDiverged
        expr: max by (name) (holdfast_runs_diverged) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "No live build can take {{ $value }} runs at {{ $labels.name }}: deploy a build that can"
