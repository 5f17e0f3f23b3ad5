/* METRIC(kind, id, name, labels, help). Labels: comma-separated names, "" for none, at most two.
 * Counters end in _total, times are seconds. The seed's seven names first, as they are (protocol section 13). */
/* clang-format off */
METRIC(COUNTER, LEASE_ACQUIRE, "lease_acquire_total", "outcome", "Lease acquisitions by outcome.")
METRIC(COUNTER, LEASE_RENEW, "lease_renew_total", "outcome", "Lease renewals by outcome.")
METRIC(COUNTER, PROTECTED_WRITE_REJECTED, "protected_write_rejected_total", "reason", "Protected writes refused, by reason.")
METRIC(HISTOGRAM, LEASE_ROW_LOCK_WAIT, "lease_row_lock_wait_seconds", "", "Time that commits, acquisitions and releases waited for lease row locks, measured in PostgreSQL.")
METRIC(COUNTER, TOOL_OPERATION_UNKNOWN, "tool_operation_unknown_total", "tool", "Operations whose outcome became unknown.")
METRIC(GAUGE, TOOL_OPERATION_UNKNOWN_OLDEST_AGE, "tool_operation_unknown_oldest_age_seconds", "tool", "Age of the oldest operation with unknown outcome.")
METRIC(HISTOGRAM, WORKFLOW_TAKEOVER_DURATION, "workflow_takeover_duration_seconds", "", "Time from the expiry of a lease until the run was taken over.")

/* Process */
METRIC(GAUGE, BUILD_INFO, "holdfast_build_info", "version", "Always 1; the label is the version.")
METRIC(GAUGE, START_TIME, "holdfast_start_time_seconds", "", "When this pod started, unix time.")
METRIC(COUNTER, LOG_DROPPED, "holdfast_log_dropped_total", "", "Log lines that could not be written.")
METRIC(COUNTER, SPANS, "holdfast_spans_total", "outcome", "Trace spans: exported, failed (the collector did not accept them), dropped (the queue was full).")

/* Records */
METRIC(COUNTER, RECORDS, "holdfast_records_total", "topic", "Kafka records read.")
METRIC(COUNTER, SOURCE_SKIPPED, "holdfast_source_skipped_total", "topic", "Tombstones and events that no source selected.")
METRIC(COUNTER, SUBMIT, "holdfast_submit_total", "outcome", "Submissions by outcome.")
METRIC(COUNTER, CONTROL, "holdfast_control_total", "verb,outcome", "Cancel, retry and signal requests by outcome.")
METRIC(COUNTER, DEAD_LETTERS, "holdfast_dead_letters_total", "reason", "Records dead-lettered, by reason.")
METRIC(HISTOGRAM, SUBMIT_BATCH_SECONDS, "holdfast_submit_batch_seconds", "", "Duration of a submission statement.")
METRIC(GAUGE, INGEST_BYTES, "holdfast_ingest_bytes", "", "Memory used by records that are read but not yet stored or dead-lettered.")
METRIC(GAUGE, INGEST_PAUSED, "holdfast_ingest_paused", "", "1 while intake is paused or throttled by a backlog or an unavailable database.")

/* Pool */
METRIC(GAUGE, RUNS_HELD, "holdfast_runs_held", "", "Runs this pod holds now.")
METRIC(GAUGE, CONTEXT_BYTES, "holdfast_context_bytes", "", "Size of the step contexts of this pod's runs. Leasing pauses at pool.max_context_bytes.")
METRIC(GAUGE, RUNS_LEFT, "holdfast_runs_left_to_others", "", "Runs that this pod skipped in the last minute because it lacks an encryption key or a tool.")
METRIC(COUNTER, STEPS, "holdfast_steps_total", "handler,outcome", "Handler steps by outcome.")
METRIC(HISTOGRAM, STEP_SECONDS, "holdfast_step_seconds", "handler", "Duration of a step from start to decision.")
METRIC(COUNTER, COMMIT, "holdfast_commit_total", "outcome", "Items of group commits by outcome.")
METRIC(HISTOGRAM, COMMIT_BATCH_SECONDS, "holdfast_commit_batch_seconds", "", "Duration of a group commit statement.")
METRIC(HISTOGRAM, COMMIT_BATCH_ITEMS, "holdfast_commit_batch_items", "", "Items in a group commit.")
METRIC(COUNTER, RELEASE, "holdfast_release_total", "outcome", "Releases by outcome.")
METRIC(COUNTER, SWEEP, "holdfast_sweep_total", "part", "Rows processed by the sweep: leases_expired, timers_due, deadlines, exhausted, claims_expired, requests_missing, tokens_pruned, requests_pruned, runs_purged, pods_dead.")
METRIC(COUNTER, TAKEOVERS, "holdfast_takeovers_total", "", "Runs taken over by this pod.")
METRIC(GAUGE, WORKERS_BUSY, "holdfast_workers_busy", "", "Busy worker threads.")
METRIC(GAUGE, QUEUE_LENGTH, "holdfast_queue_length", "queue", "Items in an internal queue of this pod.")
METRIC(COUNTER, CHILD_RESTARTS, "holdfast_child_restarts_total", "handler", "Restarts of handler processes.")
METRIC(GAUGE, CHILDREN_LOST, "holdfast_children_lost", "handler", "Handler processes that were killed but have not exited (uninterruptible sleep).")
METRIC(COUNTER, HEARTBEATS_LATE, "holdfast_heartbeats_late_total", "", "Renewals not confirmed in time.")

/* Backlog, from the database */
METRIC(GAUGE, RUNS_DUE, "holdfast_runs_due", "", "Runs that may be claimed now.")
METRIC(GAUGE, HANDLER_READY, "holdfast_handler_ready_runs", "handler", "Runs that wait for a free handler slot on any pod.")
METRIC(GAUGE, HANDLER_OLDEST_WAIT, "holdfast_handler_oldest_wait_seconds", "handler", "Longest current wait of a ready run; 0 if there is none.")
METRIC(GAUGE, RUNS_HELD_ALL, "holdfast_runs_held_all", "", "Runs held by all pods.")
METRIC(GAUGE, RUNS_PARKED, "holdfast_runs_parked", "", "Runs that wait for an operation, a signal or a time.")
METRIC(GAUGE, RUNS_STRANDED, "holdfast_runs_stranded", "", "Active runs that are not held, ready or parked. Any value above 0 is a bug.")
METRIC(GAUGE, OPERATIONS_UNKNOWN, "holdfast_operations_unknown", "tool", "Operations with unknown outcome now.")
METRIC(GAUGE, OPERATIONS_CONTRADICTED, "holdfast_operations_contradicted", "tool", "Settled operations contradicted in the last hour by a response, status query, completion or operator.")
METRIC(GAUGE, OUTBOX_ROWS, "holdfast_outbox_rows", "", "Events not yet published.")
METRIC(GAUGE, OUTBOX_OLDEST_AGE, "holdfast_outbox_oldest_age_seconds", "", "Age of the oldest event not yet published.")
METRIC(GAUGE, GATE_OPEN, "holdfast_gate_open", "", "1 while the failover gate is open.")

/* Pre-filter */
METRIC(COUNTER, PREFILTER, "holdfast_prefilter_total", "outcome", "Results of the Redis pre-filter: won, lost, bypassed, held.")
METRIC(GAUGE, PREFILTER_OPEN, "holdfast_prefilter_breaker_open", "", "1 while the Redis circuit breaker is open.")
METRIC(HISTOGRAM, PREFILTER_SECONDS, "holdfast_prefilter_seconds", "", "Round trip to Redis.")

/* Tools */
METRIC(COUNTER, OPERATIONS_CLAIMED, "holdfast_operations_claimed_total", "tool", "Operations claimed for dispatch.")
METRIC(COUNTER, OPERATIONS_SENT, "holdfast_operations_sent_total", "tool", "Attempts that may have been sent.")
METRIC(COUNTER, OPERATIONS_SETTLED, "holdfast_operations_settled_total", "tool,outcome", "Recorded results by verdict.")
METRIC(COUNTER, OPERATIONS_NOT_SENT, "holdfast_operations_not_sent_total", "tool", "Attempts known not to have been sent.")
METRIC(COUNTER, RESULTS_LATE, "holdfast_results_late_total", "tool", "Tool responses that arrived after their claim ended.")
METRIC(COUNTER, KEY_CONFLICTS, "holdfast_key_conflicts_total", "tool", "Tool responses reporting that an idempotency key was used with different parameters.")
METRIC(COUNTER, TOOL_HOLDS, "holdfast_tool_holds_total", "tool,reason", "Times that all calls to a tool were held back: unauthorized, rate_limited.")
METRIC(COUNTER, QUERIES, "holdfast_queries_total", "tool,outcome", "Status queries for unknown operations: succeeded, failed_final, absent, foreign, pending, unanswered.")
METRIC(COUNTER, CONVERGED, "holdfast_converged_total", "tool,outcome", "Reports from status queries and completions, by outcome: settled, evidence_only, contradiction, digest_mismatch, missing.")
METRIC(COUNTER, ESCALATED, "holdfast_operations_escalated_total", "", "Operations that need an operator: unknown past their tool's limit, or a refused compensation or remote cancellation.")
METRIC(COUNTER, UNDO, "holdfast_undo_total", "kind,outcome", "Compensations and remote cancellations for cancelled runs: registered, exists, missing, refused (needs an operator).")
METRIC(COUNTER, COMPLETIONS, "holdfast_completions_total", "source,outcome", "Completions received, by source (kafka, http) and outcome.")
METRIC(HISTOGRAM, TOOL_SECONDS, "holdfast_tool_seconds", "tool", "Duration of a request to a tool.")
METRIC(GAUGE, REQUESTS_IN_FLIGHT, "holdfast_requests_in_flight", "tool", "Requests to tools in flight.")

/* Relay */
METRIC(COUNTER, EVENTS_PUBLISHED, "holdfast_events_published_total", "type", "Result events published.")
METRIC(COUNTER, RELAY_BATCHES, "holdfast_relay_batches_total", "outcome", "Relay transactions by outcome: committed, aborted, unknown, fenced, barred (an ACL or topic is missing).")
METRIC(HISTOGRAM, RELAY_BATCH_SECONDS, "holdfast_relay_batch_seconds", "", "Time to read, publish and delete one batch.")
METRIC(COUNTER, RELAY_RECOVERIES, "holdfast_relay_recoveries_total", "kind", "Starts of a shard: ordinary, recovery.")
METRIC(GAUGE, EVENTS_HELD_BACK, "holdfast_events_held_back", "shard", "Events not published because they are older than the retention of the results topic.")
METRIC(GAUGE, SHARDS_HELD, "holdfast_shards_held", "", "Relay shards this pod holds.")
METRIC(COUNTER, HINTS, "holdfast_hints_total", "topic,outcome", "Wake-ups and intents sent, by outcome.")

/* Connections */
METRIC(COUNTER, DB_CALLS, "holdfast_db_calls_total", "function,outcome", "Statements by function and outcome.")
METRIC(HISTOGRAM, DB_CALL_SECONDS, "holdfast_db_call_seconds", "function", "Duration of a statement.")
METRIC(COUNTER, DB_CONNECTS, "holdfast_db_connects_total", "outcome", "Connections opened to PostgreSQL, by outcome.")
METRIC(GAUGE, DB_CONNECTED, "holdfast_db_connected", "", "Connections to PostgreSQL now.")
METRIC(GAUGE, DB_WAITS_FOR_STANDBY, "holdfast_db_waits_for_standby", "", "Statements waiting for a synchronous standby now.")
METRIC(GAUGE, DB_CLOCK_OFFSET, "holdfast_db_clock_offset_seconds", "", "The database's clock minus this pod's.")
METRIC(COUNTER, KAFKA_ERRORS, "holdfast_kafka_errors_total", "code", "Errors reported by the Kafka client.")
METRIC(GAUGE, KAFKA_LAG, "holdfast_kafka_consumer_lag", "topic", "Records after the committed offset in the partitions assigned to this pod.")
METRIC(COUNTER, KAFKA_RECORDS_LOST, "holdfast_kafka_records_lost_total", "topic", "Records that Kafka removed before they were read.")
