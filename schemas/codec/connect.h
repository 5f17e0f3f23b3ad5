/* The logical types of Kafka Connect and Debezium, in the same JSON forms as Avro's. Threads: any.
 */
#ifndef HOLDFAST_SCHEMAS_CODEC_CONNECT_H
#define HOLDFAST_SCHEMAS_CODEC_CONNECT_H

#include "config/config.h"
#include "schemas/codec/json.h"

/* What a decoder is to convert, and what it found. */
struct logical_types {
    enum config_connect_types convert;
    bool changed;       /* connect_convert() replaced a value */
    bool numeric_times; /* a date, time or duration remains a number, whose unit is lost */
    bool base64_bytes;  /* a string holds bytes in base64 */
};

/* Replaces *payload, which Connect's JsonConverter wrote with this schema, by at most max_bytes of
 * JSON in the arena. False: a decimal is malformed, or a limit is exceeded. */
MUST_CHECK bool connect_convert(const struct json_value *schema, const struct json_value **payload,
                                size_t max_bytes, struct logical_types *types, struct arena *arena,
                                struct json_error *ret_error);

#endif
