/* Why a record is dead-lettered that could be read (one that could not be: reject.tbl.h):
 * DEAD_LETTER(ID, "word in header and metric", "topics", "what it means"). */
DEAD_LETTER(INVALID, "invalid", "tasks, completions",
            "the request or completion is malformed; the detail says where")
DEAD_LETTER(MISSING, "missing", "tasks, intents, completions",
            "the task, run or operation does not exist; a cancel or signal first waits "
            "control_grace for its task")
DEAD_LETTER(RUN_MISMATCH, "run_mismatch", "tasks", "the named run is not the task's run")
DEAD_LETTER(REQUEST_CONFLICT, "request_conflict", "tasks",
            "its request_id (or signal_id) was used before, with another content")
DEAD_LETTER(TOO_OLD, "too_old", "tasks", "the record is older than request keys are kept")
DEAD_LETTER(DIGEST_MISMATCH, "digest_mismatch", "intents, completions",
            "it names another request than the ledger holds")
DEAD_LETTER(INTENT_CONFLICT, "intent_conflict", "intents",
            "it names another run or tool than the ledger holds")
DEAD_LETTER(NOT_STORABLE, "not_storable", "tasks, completions",
            "the database does not take its data; the detail says which constraint or type")
