/* What the event that answers a record repeats of it. Results live in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_REPLY_H
#define HOLDFAST_SCHEMAS_MESSAGES_REPLY_H

#include "config/config.h"
#include "schemas/messages/message.h"

#define REPLY_TOO_LARGE "the headers that results.include returns exceed 4096 bytes or 16 headers"

struct reply {
    const char *record_type;
    struct span request_id; /* may be null */
    struct span headers;    /* from reply_select_headers(), perhaps encrypted; may be null */
};

/* The JSON object that the database stores (event_details.sql). */
struct span reply_describe(const struct reply *reply, struct arena *arena);

/* Sets *ret to the headers that results.include selects, as one text, or to the null span if there
 * are none. False: they exceed the limits, and *ret has only those that fit. */
MUST_CHECK bool reply_select_headers(const struct config *cfg, const struct raw_record *record,
                                     struct arena *arena, struct span *ret);

/* The reverse. Returns how many of the headers in `text` are still selected and can be read. */
size_t reply_read_headers(const struct config *cfg, struct span text, struct arena *arena,
                          const struct raw_header **ret);

#endif
