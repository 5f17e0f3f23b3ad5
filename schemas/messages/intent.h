#ifndef HOLDFAST_SCHEMAS_MESSAGES_INTENT_H
#define HOLDFAST_SCHEMAS_MESSAGES_INTENT_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "base/uuid.h"
#include "schemas/codec/json.h"

/*
 * The small messages between pods. They carry no authority: the ledger and the lease table decide.
 * Encoders return texts in the arena; decoders refuse unknown fields and say why. Threads: any.
 */

/* A header on a registered intent that its own pod has already claimed. Its value is
 * INTENT_ACKNOWLEDGED if the call waits for this record, and otherwise "true". */
#define INTENT_CLAIMED_HEADER "holdfast-claimed"
#define INTENT_ACKNOWLEDGED "acknowledged"
/* Headers of a claim, for a recovery. Earlier releases would refuse them as fields. */
#define INTENT_TASK_HEADER "holdfast-task"
#define INTENT_TIME_HEADER "holdfast-claimed-at" /* Unix milliseconds, by the database's clock */
#define INTENT_KEY_HEADER "holdfast-key-options" /* see tool_key_options() */
#define INTENT_TOOL_HEADER "holdfast-tool"
#define INTENT_DIGEST_HEADER "holdfast-digest"

/* holdfast.intents, key run_id. */
enum intent_kind {
    INTENT_REGISTERED, /* an operation was registered: dispatch it */
    INTENT_CLAIMED     /* a claim, for the audit: dispatchers skip it */
};
struct intent {
    enum intent_kind kind;
    struct span operation_id;
    struct uuid run_id;         /* registered */
    struct span tool_name;      /* registered */
    struct span request_digest; /* registered */
    int32_t attempt;            /* claimed */
    int64_t timeline;           /* claimed */
    int64_t until_us;           /* claimed */
};
struct span intent_encode(const struct intent *intent, struct arena *arena);
MUST_CHECK bool intent_decode(struct span value, struct arena *arena, struct intent *ret,
                              struct json_error *ret_error);

/* holdfast.wakeups, key run_id: this run is due at this epoch. */
struct wakeup {
    struct uuid run_id;
    int64_t epoch;
};
struct span wakeup_encode(const struct wakeup *wakeup, struct arena *arena);
MUST_CHECK bool wakeup_decode(struct span value, struct arena *arena, struct wakeup *ret,
                              struct json_error *ret_error);

/* holdfast.relay, key the shard's number, partition = shard: the batch that this Kafka transaction
 * published. */
struct relay_pair {
    int64_t seq;
    struct uuid event_id;
};
struct relay_identity {
    int32_t shard;
    int64_t batch;
    struct span system_identifier; /* decimal text: beyond 2^53 */
    int64_t timeline;
    struct span lsn; /* PostgreSQL's text form, "0/16B3748" */
    const struct relay_pair *pairs;
    size_t n_pairs;
};
struct span relay_identity_encode(const struct relay_identity *identity, struct arena *arena);
MUST_CHECK bool relay_identity_decode(struct span value, struct arena *arena,
                                      struct relay_identity *ret, struct json_error *ret_error);

/* "tenant/run/step/version", in the arena. */
struct span intent_operation_id(struct span tenant, struct uuid run, struct span step,
                                int64_t version, struct arena *arena);

/* The built-in tool of operations that stand for a child task. */
#define INTENT_CHILD_TOOL "holdfast.task"
/* Precedes the name of an entity in the tool of an undo that is an event. */
#define INTENT_EVENT_PREFIX INTENT_CHILD_TOOL "/"
/* Those of a registered undo and of a request for a rollback. */
#define INTENT_UNDO_TOOL "holdfast.undo"
#define INTENT_ROLLBACK_TOOL "holdfast.rollback"
#define INTENT_CONTROL_TOOL "holdfast.control" /* signals or cancels another task */

/* Whether the database settles the tool's operations, so that no pod sends them. */
bool intent_is_built_in(struct span tool);

#endif
