#ifndef HOLDFAST_SCHEMAS_MESSAGES_MESSAGE_H
#define HOLDFAST_SCHEMAS_MESSAGES_MESSAGE_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "base/uuid.h"
#include "schemas/codec/json.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Records of the task topic: submit, cancel, retry, signal, in JSON or MessagePack, decoded and
 * checked completely. What leaves here needs no further check before SQL, except what only a
 * handler knows (a plan's graph). Pure: no I/O, no clock. Threads: any, one arena each. Unknown
 * fields are refused by name, with the nearest match.
 */

struct raw_header {
    struct span name;
    struct span value;
};

/* A record as Kafka gave it; all borrowed. */
struct raw_record {
    struct span cluster; /* Kafka's cluster id */
    struct span topic;
    int32_t partition;
    int64_t offset;
    int64_t timestamp_ms;
    struct span key;   /* null span: none */
    struct span value; /* null span: none */
    const struct raw_header *headers;
    size_t n_headers;
    const char *omitted; /* describes a value that was too large to keep; else NULL */
    /* Set by format_convert(): */
    bool converted; /* the value is now JSON, whatever the headers say */
    const struct reject *undecodable;
    struct span decoded_key; /* JSON, if the key had a schema */
    struct span avro_type;   /* the full name of the value's type */
    const struct logical_types *avro_found; /* by the Avro decoder, or NULL */
};

struct message_limits {
    size_t max_bytes;   /* of a record's value; 0: MESSAGE_MAX_BYTES */
    struct span tenant; /* what configuration maps the topic to; null span: the record says it */
    bool ignore_unknown_fields;
};

#define MESSAGE_MAX_BYTES 900000
#define MESSAGE_MAX_TENANT 64
#define MESSAGE_MAX_STEP 64
#define MESSAGE_MAX_HANDLER 64
#define MESSAGE_MAX_EVENT 64 /* the type of an event that a step emits */
#define MESSAGE_MAX_SIGNAL_NAME 64
#define MESSAGE_MAX_TASK 200
#define MESSAGE_MAX_REQUEST 200
#define MESSAGE_MAX_BY 200
#define MESSAGE_MAX_REASON 1000
#define MESSAGE_MAX_LABELS 32
#define MESSAGE_MAX_LABEL_KEY 320 /* Kubernetes allows 317 */
#define MESSAGE_MAX_LABEL_VALUE 256
#define MESSAGE_MIN_PRIORITY (-1000)
#define MESSAGE_MAX_PRIORITY 1000
#define MESSAGE_MAX_ATTEMPTS 1000
#define MESSAGE_MAX_CONCURRENCY 1000000
#define MESSAGE_DEFAULT_ATTEMPTS 3

enum message_on_active { ON_ACTIVE_REJECT, ON_ACTIVE_CANCEL, ON_ACTIVE_JOIN };

enum message_type {
    MESSAGE_SUBMIT,
    MESSAGE_CANCEL,
    MESSAGE_RETRY,
    MESSAGE_SIGNAL,
    MESSAGE_SIGNAL_OR_START, /* has the fields of a signal and of a submission */
    MESSAGE_EVENT, /* a keyed event or completion from a source; a signal whose task_id is the key */
};
const char *message_type_word(enum message_type type);

/* Texts live in the arena and end in NUL; the null span where absent. */
struct message {
    enum message_type type;
    struct span tenant_id;
    struct span task_id; /* null span: the record names a run only */
    bool has_run;
    struct uuid run_id;

    struct span request_key; /* "r:<request_id>" or
                                "kafka:<cluster>/<topic>/<partition>/<offset>/<timestamp ms>" */
    struct span request_id;  /* the producer's; the null span: none */
    bool own_key;            /* request_key is the producer's */
    struct span digest;      /* over the canonical record, defaults filled in; see below */
    struct span source;      /* "<topic>/<partition>/<offset>/<timestamp ms>" */
    struct span legacy_digest; /* as release 0.1.0 computed it; the null span: the same */
    struct span by;
    struct span record; /* of a cancel, retry or signal: message_record(), kept while it waits */
    struct span
        traceparent; /* well formed, or the null span: a broken one is dropped, as W3C asks */
    struct span tracestate;
    struct uuid upload_id; /* not nil: see upload.h; `record` is then the reference record */

    /* submit */
    struct span handler;
    struct span input; /* canonical JSON object */
    const struct json_value *input_value;
    int32_t priority;
    bool has_not_before, has_deadline;
    int64_t not_before_us, deadline_us; /* Unix time */
    int32_t max_attempts; /* 0: the handler's */
    enum message_on_active on_active;
    bool has_on_active;
    struct span dedup;    /* "task_id" or "none"; the null span: see message_dedups_by_default() */
    struct span input_digest; /* see input_digest.h; the null span: any input is a duplicate */
    struct span labels;   /* canonical JSON object of texts */
    struct span concurrency_key;
    int32_t concurrency_limit; /* 0: not given */

    /* submit and retry */
    bool allow_unsettled, allow_superseded, allow_after_hook;

    /* retry */
    bool fresh, resume, allow_succeeded;
    struct span reuse_signals, leave_signals; /* JSON arrays of names; the null span: none */

    /* cancel and retry */
    struct span reason;

    /* signal; its request key is "r:<signal_id>". Without a signal_id, its position is both. */
    struct span signal_id;
    struct span name;
    struct span payload; /* canonical JSON; the null span: none */

    /* from a source only */
    struct span kafka_record; /* see kafka_record.h; not part of the digest */
    const struct json_value *kafka_record_value;
    int64_t keep_ms;     /* how long it waits for its receiver; 0: the installation's default */
    struct span verdict; /* of a completion; its name is TOOL/key or TOOL/remote_id */
};

/*
 * What the digest covers: everything that changes the effect: type, tenant, task, run, and all
 * fields of the type with their defaults, times as instants. Not covered: request_id (it names the
 * request), by, trace headers: the same request sent again by another process of the producer is
 * the same request.
 */

enum reject_reason {
#define REJECT(ID, word, meaning) REJECT_##ID,
#include "schemas/messages/reject.tbl.h"
#undef REJECT
};
const char *reject_word(enum reject_reason reason);
MUST_CHECK bool reject_from_word(const char *word,
                                 enum reject_reason *ret); /* json_error's reason */

struct reject {
    enum reject_reason reason;
    struct span place;  /* JSON pointer, "byte 17" or "header content-type"; ends in NUL */
    struct span detail; /* the sentence a person reads, place included; ends in NUL */
    const char *record_type; /* as the record says, or "unknown"; may be NULL */
    bool has_task;      /* tenant, task, request key, digest and source of *ret are set: it can be
                           recorded and answered */
};

/*
 * True: *ret is complete. False: *ret_reject says why; if has_task, the identity in *ret is set
 * (digest over the bytes as they came) and the refusal belongs on record as `invalid`; dead-letter
 * it in either case.
 */
MUST_CHECK bool message_decode(const struct raw_record *record, const struct message_limits *limits,
                               struct arena *arena, struct message *ret, struct reject *ret_reject);

/* Gives an identity to a record that message_decode() refused without one, so that an event can
 * answer it. The task ID is the record's position if it has no readable one, and the request key
 * always is. Reads values of up to 16 MiB. False: the tenant cannot be known, or records of its
 * type are not answered. */
MUST_CHECK bool message_identify(const struct raw_record *record,
                                 const struct message_limits *limits, struct arena *arena,
                                 struct message *m, struct reject *reject);

/* Whether it is a submission that has none of dedup, request_id and on_active. */
bool message_dedups_by_default(const struct message *m);

/* Whether it is a submission with a request_id or on_active "reject", but without dedup. Its
 * sender may mean a used task ID as a resend or as a new run, so that is a conflict. */
bool message_needs_new_task(const struct message *m);

/* Whether the sender of such a record may wait for an event with its headers. */
bool message_is_answered(enum message_type type);

/* The object in a record's value, without envelopes and not validated; NULL if there is none. */
const struct json_value *envelope_object(struct span bytes, struct arena *arena);

/* The record itself in canonical form with its defaults: decodes to the same message again. */
struct span message_record(const struct message *m, struct arena *arena);

/* {"reason","place","detail"} for p_reject and the event submission.rejected. A cancel, retry or
 * signal also has "control", which is not published: its refusal says nothing about the task. */
struct span reject_json(const struct reject *reject, struct arena *arena);

/* True: 1 to max characters out of A-Z a-z 0-9 _ . : - */
bool identifier_valid(struct span text, size_t max);
/* For task, request and signal IDs. True: 1 to max printable Unicode characters. */
bool external_id_valid(struct span text, size_t max);

#endif
