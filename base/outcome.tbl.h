/* OUTCOME(code, word, class, sentence). Included with OUTCOME defined. */
/* clang-format off */

/* Everywhere */
OUTCOME(OK, "ok", DONE, "done")
OUTCOME(MISSING, "missing", REFUSED, "not found; check the ID and the tenant")
OUTCOME(TERMINAL, "terminal", REFUSED, "the run has ended")
OUTCOME(BUSY, "busy", RETRY, "locked or leased by another session; try again later")
OUTCOME(INVALID, "invalid", REFUSED, "the request is invalid")
OUTCOME(GATE_CLOSED, "gate_closed", RETRY, "the failover gate is closed; see holdfast gate status")
OUTCOME(WAITING, "waiting", DONE, "the task does not exist yet; the request is kept until it arrives or control_grace_ms passes")
OUTCOME(RUN_MISMATCH, "run_mismatch", REFUSED, "the named run is not the task's run")
OUTCOME(DUPLICATE, "duplicate", DONE, "the request was already processed; the first result applies")
OUTCOME(REQUEST_CONFLICT, "request_conflict", REFUSED, "this task, request or signal ID was already used with different content; use a new ID")
OUTCOME(TOO_OLD, "too_old", REFUSED, "the record is older than request_keep_ms and cannot be deduplicated")

/* submit, retry */
OUTCOME(CREATED, "created", DONE, "a new run was created")
OUTCOME(TASK_ACTIVE, "task_active", REFUSED, "the task already has an active run; wait for it or cancel it")
OUTCOME(UNSETTLED_OPERATIONS, "unsettled_operations", REFUSED,
        "the previous run has unsettled operations that may have been sent; see holdfast op list")

/* acquire, claim */
OUTCOME(RESUMED, "resumed", DONE, "the open run, or its failing calls, are tried again now")
OUTCOME(ACQUIRED, "acquired", DONE, "the lease was acquired")
OUTCOME(NOT_READY, "not_ready", REFUSED, "the run is leased or parked")
OUTCOME(TOKEN_USED, "token_used", REFUSED, "the lease for this token has expired or was released")
OUTCOME(ATTEMPTS_EXHAUSTED, "attempts_exhausted", REFUSED, "run failed: it reached max_attempts without committing a step")
OUTCOME(DEADLINE_EXCEEDED, "deadline_exceeded", REFUSED, "run failed: its deadline has passed")
OUTCOME(CONTEXT_TOO_LARGE, "context_too_large", REFUSED, "run failed: step context exceeds 96 MiB; store large results elsewhere")

/* renew, release */
OUTCOME(RENEWED, "renewed", DONE, "the lease is extended")
OUTCOME(LOST, "lost", REFUSED, "the lease has expired or belongs to a later epoch")
OUTCOME(DEADLINE, "deadline", REFUSED, "the run's deadline has passed")
OUTCOME(RELEASED, "released", DONE, "the lease was released")
OUTCOME(NOT_HOLDER, "not_holder", REFUSED, "the caller does not hold this lease")
OUTCOME(NO_BUILD, "no_build", REFUSED, "no live build can take this run or call")

/* commit */
OUTCOME(LEASE_LOST, "lease_lost", REFUSED, "the lease was not valid when the write was checked")
OUTCOME(SUPERSEDED, "superseded", REFUSED, "a later epoch has written; the run's history shows whether this write was applied")
OUTCOME(REVISION_CONFLICT, "revision_conflict", REFUSED, "the run's revision changed after the step read it")
OUTCOME(NOT_RUNNING, "not_running", REFUSED, "the run is not running and accepts no writes")
OUTCOME(INTENT_CONFLICT, "intent_conflict", REFUSED, "the operation already exists with a different run, tool or request")
OUTCOME(EFFECT_IN_DOUBT, "effect_in_doubt", REFUSED, "an earlier version of this operation may have been sent; settle it first")
OUTCOME(OPEN_OPERATIONS, "open_operations", REFUSED, "the run cannot succeed while it has unsettled operations")
OUTCOME(EVENT_TOO_LARGE, "event_too_large", REFUSED, "an event exceeds max_event_bytes")

/* cancel, signal */
OUTCOME(CANCELLED, "cancelled", DONE, "the run is cancelled")
OUTCOME(ALREADY_TERMINAL, "already_terminal", REFUSED, "the run has already ended")
OUTCOME(DELIVERED, "delivered", DONE, "the signal is stored for the task")

/* operations */
OUTCOME(CLAIMED, "claimed", DONE, "the operation may be sent by this claim until its deadline")
OUTCOME(RECORDED, "recorded", DONE, "the response was recorded")
OUTCOME(LATE, "late", REFUSED, "the claim is no longer current; the response was stored as evidence")
OUTCOME(DIGEST_MISMATCH, "digest_mismatch", REFUSED, "the request digest does not match the stored operation")
OUTCOME(REGISTERED, "registered", DONE, "the compensation is registered as an operation")
OUTCOME(EXISTS, "exists", DONE, "already exists")
OUTCOME(NOT_ALLOWED, "not_allowed", REFUSED, "not allowed in the current state")
OUTCOME(SETTLED, "settled", DONE, "the operation was settled")
OUTCOME(EVIDENCE_ONLY, "evidence_only", DONE, "stored as evidence; the operation's status is unchanged")
OUTCOME(CONTRADICTION, "contradiction", REFUSED, "the report contradicts a settled operation; it was stored as evidence")
OUTCOME(RESOLVED, "resolved", DONE, "an operator's decision is recorded")
OUTCOME(REPLACED, "replaced", DONE, "the value was encrypted with the current key")
OUTCOME(STALE, "stale", REFUSED, "the revision has changed; read the current state and try again")

/* service leases, relay */
OUTCOME(HELD, "held", REFUSED, "another pod holds this service lease")
OUTCOME(DELETED, "deleted", DONE, "the published rows were deleted")

/* operator requests */
OUTCOME(CHECK_FAILED, "check_failed", REFUSED, "the request ran and found problems")
OUTCOME(KAFKA_ERROR, "kafka_error", UNKNOWN, "Kafka could not be reached or did not confirm the request")

/* the database as such */
OUTCOME(DB_UNKNOWN, "db_unknown", UNKNOWN, "the database's response was lost; the request may have been applied")
OUTCOME(DB_RETRY, "db_retry", RETRY, "the transaction was rolled back by a transient error; try again")
OUTCOME(DB_DOWN, "db_down", RETRY, "not connected to the database; nothing was sent")
OUTCOME(NOT_PRIMARY, "not_primary", RETRY, "this server is not the writable primary, or not the latest one")
OUTCOME(OTHER_SYSTEM, "other_system", BUG, "the database's system identifier has changed; see docs/operations/failover.md")
OUTCOME(DB_REFUSED, "db_refused", BUG, "the database denied the connection, the login or a privilege")
OUTCOME(DB_DRIFT, "db_drift", BUG, "the database schema is missing, damaged or incompatible with this version")
OUTCOME(DB_BUG, "db_bug", BUG, "unexpected database error, caused by a bug in holdfast or its schema")
OUTCOME(ITEM_ERROR, "item_error", REFUSED, "the database rejected the data of one item in the batch")
