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

HoldfastRecordsLost:
  fires: {'holdfast_kafka_records_lost_total{topic="tasks"}': _x30 7x10}
  quiet: {'holdfast_kafka_records_lost_total{topic="tasks"}': 0x40}
HoldfastKafkaLag:
  fires: {'holdfast_kafka_consumer_lag{topic="tasks",pod="a"}': 60000x40, 'holdfast_kafka_consumer_lag{topic="tasks",pod="b"}': 60000x40}
  quiet: {'holdfast_kafka_consumer_lag{topic="tasks"}': 0x30 200000x9}
HoldfastRunsWaiting:
  fires: {'holdfast_handler_oldest_wait_seconds{handler="work"}': 0+60x40}
  quiet: {'holdfast_handler_oldest_wait_seconds{handler="work"}': 0+20x40}
