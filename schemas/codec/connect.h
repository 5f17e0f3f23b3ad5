/* The logical types of Kafka Connect and Debezium, in the same JSON forms as Avro's. Threads: any.
 */
#ifndef HOLDFAST_SCHEMAS_CODEC_CONNECT_H
#define HOLDFAST_SCHEMAS_CODEC_CONNECT_H

#include "config/config.h"
#include "schemas/codec/json.h"

enum { MAX_TIME_FIELDS = 64 };

/* What a decoder is to convert, and what it found. */
struct logical_types {
    enum config_connect_types convert;
    bool changed;      /* connect_convert() replaced a value */
    bool unconverted;  /* CONNECT_ALL would convert a further decimal, date or time */
    bool base64_bytes; /* a string holds bytes in base64 */
    bool nanoseconds;  /* a string holds a time that is not a whole number of microseconds */
    /* The fields whose time is a number that could be read in another unit. The names live in
     * the decoder's arena. A full list stands for every field. */
    struct span time_fields[MAX_TIME_FIELDS];
    size_t n_time_fields;
};

struct avro_type;

/* Notes that a date, time or duration remains the number n. */
void connect_note_time(struct logical_types *types, struct span field, const struct avro_type *type,
                       int64_t n);

/* Replaces *payload, which Connect's JsonConverter wrote with this schema, by at most max_bytes of
 * JSON in the arena. False: a decimal is malformed, or a limit is exceeded. */
MUST_CHECK bool connect_convert(const struct json_value *schema, const struct json_value **payload,
                                size_t max_bytes, struct logical_types *types, struct arena *arena,
                                struct json_error *ret_error);

#endif
