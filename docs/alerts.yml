# Prometheus alert rules. Thresholds are starting points. docs/TROUBLESHOOTING.md explains each alert.
# `X unless X offset 1h` covers a counter whose first sample is above zero, which increase() misses.
# Each rule needs a case in tests/integration/alert_cases.yml.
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
  - name: holdfast-intake
    rules:
      - alert: HoldfastRecordsLost
        expr: sum by (topic) (increase(holdfast_kafka_records_lost_total[1h]) > 0 or (holdfast_kafka_records_lost_total unless holdfast_kafka_records_lost_total offset 1h)) > 0
        labels: {severity: page}
        annotations:
          summary: "Kafka removed records of {{ $labels.topic }} before they were read: see kafka.records_lost in the log"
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
          summary: "A run of {{ $labels.handler }} has been ready for more than 15 minutes: add pods or handler processes"
