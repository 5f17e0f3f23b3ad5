/* A parsed Avro schema, and the text forms of logical types. */
#ifndef HOLDFAST_SCHEMAS_CODEC_AVRO_INT_H
#define HOLDFAST_SCHEMAS_CODEC_AVRO_INT_H

#include <avro/basics.h>

#include "base/text.h"
#include "schemas/codec/avro.h"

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
    avro_type_t kind; /* never AVRO_LINK */
    enum avro_logical logical;
    int scale;   /* digits after the point, of a decimal or of seconds */
    size_t size; /* of a fixed */
    size_t n_members;
    struct avro_member *members;
};

/* Each appends one JSON string. False: the value has no such form, and nothing was appended. */
MUST_CHECK bool avro_format_time(struct text *out, const struct avro_type *type, int64_t value);
/* `unscaled` is a big-endian two's complement integer. */
MUST_CHECK bool avro_format_decimal(struct text *out, struct span unscaled, int64_t scale);

#endif
