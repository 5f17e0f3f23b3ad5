/* VALUES(id, words): the label values of a counter that are known beforehand. They are shown as zero from the start, or a
 * rate never sees the first of each. One label each; words apart by one space. */
/* clang-format off */
VALUES(LEASE_ACQUIRE, "acquired busy missing terminal not_ready token_used attempts_exhausted deadline_exceeded context_too_large gate_closed")
VALUES(LEASE_RENEW, "renewed busy lost released terminal deadline")
VALUES(PROTECTED_WRITE_REJECTED, "lease_lost superseded revision_conflict not_running intent_conflict effect_in_doubt open_operations event_too_large invalid")
VALUES(COMMIT, "ok lease_lost superseded revision_conflict not_running intent_conflict effect_in_doubt open_operations event_too_large invalid")
VALUES(SUBMIT, "created duplicate request_conflict task_active unsettled_operations invalid too_old")
VALUES(SWEEP, "leases_expired timers_due deadlines exhausted claims_expired requests_missing tokens_pruned requests_pruned runs_purged")
VALUES(PREFILTER, "won lost bypassed held")
VALUES(SCHEMA_FETCHES, "ok missing failed")
VALUES(RELAY_BATCHES, "committed aborted unknown fenced barred")
VALUES(RELAY_RECOVERIES, "ordinary recovery")
