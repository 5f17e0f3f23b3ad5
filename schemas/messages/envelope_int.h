/* From a Kafka record to its JSON value: content types, framing and envelopes. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_ENVELOPE_INT_H
#define HOLDFAST_SCHEMAS_MESSAGES_ENVELOPE_INT_H

#include "schemas/codec/connect.h"
#include "schemas/messages/message.h"

struct envelope {
    const struct json_value *value;       /* the innermost value that could be read, or NULL */
    const struct json_value *cloud_event; /* the structured CloudEvent around it, or NULL */
};

/* Sets *ret as far as the record can be read, also on failure. Values live in the arena. */
MUST_CHECK bool envelope_open(const struct raw_record *record, size_t max_bytes,
                              struct arena *arena, struct envelope *ret, struct reject *ret_reject);
/* The same for a source's event, whose Kafka Connect types are converted. */
MUST_CHECK bool envelope_open_event(const struct raw_record *record, struct logical_types *types,
                                    struct arena *arena, struct envelope *ret,
                                    struct reject *ret_reject);
/* Replaces a string that holds a JSON object by that object. False: the JSON is invalid. */
MUST_CHECK bool envelope_parse_string(const struct json_value **v, struct arena *arena,
                                      struct reject *ret_reject);
/* The last header of this name, in any case; the null span if there is none. */
struct span record_header(const struct raw_record *record, const char *name);

/* Whether the value's schema ID is in one of Apicurio's own headers. */
bool framing_is_apicurio(const struct raw_record *record);
/* For a value in a known framing that cannot be decoded, a static message; otherwise NULL. */
const char *framing_unsupported(const struct raw_record *record);

#endif
