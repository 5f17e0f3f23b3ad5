/* Converts the events of sources with format = avro or bytes to JSON. No I/O; any thread that may
 * call the lookup function. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_FORMAT_H
#define HOLDFAST_SCHEMAS_MESSAGES_FORMAT_H

#include "config/config.h"
#include "schemas/codec/avro.h"
#include "schemas/messages/message.h"

enum schema_state {
    SCHEMA_PENDING,  /* not known yet; ask again later */
    SCHEMA_AVRO,     /* `type` is set */
    SCHEMA_JSON,     /* a JSON Schema, which is not needed for decoding */
    SCHEMA_UNUSABLE, /* `problem` completes a sentence that starts with the schema's ID */
};

struct schema {
    enum schema_state state;
    const struct avro_type *type;
    const char *problem;
};

/* `id` is a decimal number or a GUID, `subject` is TOPIC-key or TOPIC-value, and timestamp_ms is
 * that of the record that names it. The result need only be valid until the next call. */
struct schema_lookup {
    struct schema (*find)(void *opaque, const char *id, const char *subject, int64_t timestamp_ms);
    void *opaque;
};

/* Sets *ret to the record as the sources of its topic must see it, in the arena; other records are
 * unchanged. A record that cannot be converted has ret->undecodable set.
 * False: a schema is pending, so call again later. */
MUST_CHECK bool format_convert(const struct config *cfg, const struct schema_lookup *lookup,
                               const struct raw_record *record, struct arena *arena,
                               struct raw_record *ret);

#endif
