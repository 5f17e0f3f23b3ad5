#ifndef HOLDFAST_SCHEMAS_PROTECT_SEAL_H
#define HOLDFAST_SCHEMAS_PROTECT_SEAL_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "base/uuid.h"
#include "config/config.h"
#include "schemas/codec/json.h"

/*
 * Encryption at rest: a JSON value as a sealed one and back (docs/operations/stored-data.md).
 *
 *   {"$sealed": "v1.KEY.MARK.DATA", "place": "run/<run_id>/checkpoint"}
 *
 * DATA is base64 of nonce (96 random bits), ciphertext and tag of AES-256-GCM; its associated data
 * are version, key and place, so that a value that was moved to another row is refused. MARK is a
 * keyed digest of place and value: two sealed values of one place and key are equal when their
 * marks are, which is all that SQL may know of them (same_value()).
 *
 * Ownership: results live in the caller's arena. Threads: a struct seal may be used by any number
 * at once. Never: logs; names a key's bytes.
 */
struct seal;

/* With the keys of the configuration, which must outlive it. Also without any key: then nothing is
 * sealed, and what is sealed is told from what is not. */
MUST_CHECK struct seal *seal_new(const struct config *cfg);
void seal_free(struct seal *seal);        /* NULL is fine */
void seal_drop(struct seal **seal);       /* for CLEANUP */
bool seal_is_on(const struct seal *seal); /* new values are sealed */
bool seal_has_keys(const struct seal *seal);

enum seal_result {
    SEAL_OPENED,
    SEAL_NO_KEY,  /* its key is not declared here: asking again with that key helps */
    SEAL_REFUSED, /* changed, moved, or of no known form: nothing helps */
};

/* Quick looks, so that places are made only where they are needed: is there nothing to seal, or to
 * open, in it? */
bool seal_leaves(const struct seal *seal, struct span json);
bool seal_has_none(struct span json);

/* The value (JSON text) sealed for that place; as it is where nothing is sealed. NULL stays NULL.
 */
MUST_CHECK struct span seal_value(const struct seal *seal, struct span json, struct span place,
                                  struct arena *arena);
/* The value back; one that is not sealed is itself, NULL too. Not opened: *ret_why is a sentence.
 */
MUST_CHECK enum seal_result seal_open(const struct seal *seal, struct span json, struct span place,
                                      struct arena *arena, struct span *ret, struct span *ret_why);
/* seal_open() and then seal_value(). A reason inside a plain value is decrypted first, because no
 * later rotation would find it there. */
MUST_CHECK enum seal_result seal_again(const struct seal *seal, struct span json, struct span place,
                                       struct arena *arena, struct span *ret, struct span *ret_why);
/* Of a sealed value's key; the null span: it is not sealed. */
struct span seal_key_of(const struct json_value *v);
/* The first key in the document that is not declared here, or the null span. */
struct span seal_missing_key(const struct seal *seal, struct span json, struct arena *arena);

/* ---- places ---- */

struct span seal_run_place(struct uuid run, const char *what, struct arena *arena);
struct span seal_operation_place(struct span operation, const char *what, struct arena *arena);
/* Of the request of what undoes that operation (SQL function compensate; kind as it takes it). */
struct span seal_undo_place(struct span operation, struct span kind, struct arena *arena);
struct span seal_signal_place(struct span tenant, struct span signal, struct arena *arena);
/* Of a run's Kafka record. It names the task, so that SQL can copy it between the task's runs. */
struct span seal_kafka_record_place(struct span tenant, struct span task, struct arena *arena);
struct span seal_signal_record_place(struct span tenant, struct span signal, struct arena *arena);
struct span seal_record_place(struct span tenant, struct span request_key, struct arena *arena);

/* ---- documents that hold sealed values: step contexts, events, stories, evidence ---- */

/* What a value's place is made of, and known from outside of the document; nearer members of the
 * document win. Absent ones are the null span. */
struct seal_scope {
    struct span tenant, run, operation, adopted, signal, request;
};

enum seal_act {
    SEAL_ACT_OPEN,   /* the first that cannot be opened ends it */
    SEAL_ACT_SHOW,   /* for people: what cannot be opened becomes a text that says so */
    SEAL_ACT_SEAL,   /* seals the evidence of one attempt */
    SEAL_ACT_RESEAL, /* seals what is not sealed with the key in force */
};

/* The document with the values of these members opened, or sealed: result and undo_request
 * (of an operation), checkpoint, output, failure (of a run), payload (of a signal), record (of a
 * request), and body, completion, seen, detail, headers (of evidence); and the whole, if it is
 * sealed, as a step's own event. It does not look inside such a value. Not SEAL_OPENED: *ret_why;
 * *ret is set only on SEAL_OPENED. */
MUST_CHECK enum seal_result seal_document(const struct seal *seal, enum seal_act act,
                                          struct span json, const struct seal_scope *scope,
                                          struct arena *arena, struct span *ret,
                                          struct span *ret_why);

/* Padded base64 (RFC 4648), NUL-terminated, in the arena. */
struct span to_base64(struct span data, struct arena *arena);
/* The reverse. False if the text is empty or malformed. */
MUST_CHECK bool from_base64(struct span text, struct arena *arena, struct span *ret);

#endif
