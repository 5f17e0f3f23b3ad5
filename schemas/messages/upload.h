/* Records that are too large for Kafka. Their input and payload are stored as an upload, and a
 * reference record takes their place: the other fields, "upload_id", and a type that ends in
 * "_upload". Earlier releases reject that type, even if they ignore unknown fields.
 * Results live in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_UPLOAD_H
#define HOLDFAST_SCHEMAS_MESSAGES_UPLOAD_H

#include "base/transit.h"
#include "schemas/messages/message.h"

/* An input and a payload, or one of them with an encoder's spaces and escapes. */
enum { UPLOAD_MAX_BYTES = 3 * VALUE_MAX_BYTES };

/* For a submission or a signal that has a task ID. */
struct span upload_content(const struct message *m, struct arena *arena);
struct span upload_reference(const struct message *m, struct uuid id, struct arena *arena);

/* If *record is a reference record, replaces it by an ordinary one, and sets upload_id and record
 * in *m. False: it has no valid ID. */
MUST_CHECK bool upload_unwrap(const struct json_value **record, struct arena *arena,
                              struct message *m, struct reject *ret_reject);
/* Completes a decoded reference record. Its digest becomes that of the original record. */
MUST_CHECK bool upload_attach(const struct raw_record *record, struct span content,
                              struct arena *arena, struct message *m, struct reject *ret_reject);
/* False if the input or the payload exceeds VALUE_MAX_BYTES. */
MUST_CHECK bool upload_check_sizes(const struct message *m, struct arena *arena,
                                   struct reject *ret_reject);

#endif
