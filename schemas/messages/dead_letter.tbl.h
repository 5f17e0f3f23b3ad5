/* Why a record is dead-lettered that could be read (one that could not be: reject.tbl.h):
 * DEAD_LETTER(ID, "word in header and metric", "topics", "what it means"). */
DEAD_LETTER(INVALID, "invalid", "tasks, completions",
            "the request or completion is malformed; the detail says where")
DEAD_LETTER(MISSING, "missing", "tasks, intents, completions",
            "the task, run or operation does not exist; a cancel or signal first waits "
            "control_grace for its task")
DEAD_LETTER(RUN_MISMATCH, "run_mismatch", "tasks", "the named run is not the task's run")
DEAD_LETTER(REQUEST_CONFLICT, "request_conflict", "tasks",
            "its request_id or signal_id was already used with different content, or its task_id "
            "by a submission that it does not repeat")
DEAD_LETTER(TASK_ACTIVE, "task_active", "sources",
            "the event would start a task whose previous run has not ended")
DEAD_LETTER(TOO_OLD, "too_old", "tasks", "the record is older than the retention period of request keys")
DEAD_LETTER(DIGEST_MISMATCH, "digest_mismatch", "intents, completions",
            "its request differs from the one in the ledger")
DEAD_LETTER(INTENT_CONFLICT, "intent_conflict", "intents",
            "its run or tool differs from the one in the ledger")
DEAD_LETTER(NOT_PUBLISHED, "not_published", "publish.topics",
            "Kafka refused a message of a task, or it could not be decrypted")
DEAD_LETTER(NOT_STORABLE, "not_storable", "tasks, completions",
            "the database rejected its data; the detail names the constraint or type")
