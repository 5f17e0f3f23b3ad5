/* A parsed Avro schema, and the text forms of logical types. */
#ifndef HOLDFAST_SCHEMAS_CODEC_AVRO_INT_H
#define HOLDFAST_SCHEMAS_CODEC_AVRO_INT_H

#include "base/text.h"
#include "schemas/codec/avro.h"

/* The primitive types come first. */
enum avro_kind {
    AVRO_NULL,
    AVRO_BOOLEAN,
    AVRO_INT32,
    AVRO_INT64,
    AVRO_FLOAT,
    AVRO_DOUBLE,
    AVRO_BYTES,
    AVRO_STRING,
    AVRO_RECORD,
    AVRO_ENUM,
    AVRO_FIXED,
    AVRO_ARRAY,
    AVRO_MAP,
    AVRO_UNION,
};

enum avro_logical {
    LOGICAL_NONE,
    LOGICAL_DECIMAL,
    LOGICAL_BIG_DECIMAL,
    LOGICAL_UUID,
    LOGICAL_DURATION,
    LOGICAL_DATE,
    LOGICAL_TIME,
    LOGICAL_TIMESTAMP,
    LOGICAL_LOCAL_TIMESTAMP,
};

/* A field, a union's branch, an enum's symbol (no type), or the items of an array or map. */
struct avro_member {
    struct span name;
    const struct avro_type *type;
};

/* Named types are shared, so the graph of a recursive schema has cycles. */
struct avro_type {
    enum avro_kind kind;
    struct span name;                /* in full, of a record, enum or fixed */
    const struct avro_type *connect; /* connect_type() of its connect.name, or NULL */
    enum avro_logical logical;
    int scale;   /* digits after the point, of a decimal or of seconds */
    size_t size; /* of a fixed */
    size_t n_members;
    struct avro_member *members;
};

/* The Avro equivalent of a logical type of Kafka Connect or Debezium; NULL if it needs none. */
const struct avro_type *connect_type(struct span name);

/* Each appends one JSON string. False: the value has no such form, and nothing was appended. */
MUST_CHECK bool avro_format_time(struct text *out, const struct avro_type *type, int64_t value);
/* `unscaled` is a big-endian two's complement integer. */
MUST_CHECK bool avro_format_decimal(struct text *out, struct span unscaled, int64_t scale);

#endif
