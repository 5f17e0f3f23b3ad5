/* Turns the business events of a [source.NAME] topic into requests. Pure; any thread. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_SOURCE_H
#define HOLDFAST_SCHEMAS_MESSAGES_SOURCE_H

#include "config/config.h"
#include "schemas/messages/message.h"

/* One of these headers of a dead letter names the source, so that a replay reaches no other. */
#define SOURCE_HEADER "holdfast-source"
#define SOURCE_FAN_OUT_HEADER "holdfast-fan-out-source"

/* What one source makes of an event. */
struct source_request {
    struct source_request *next;
    const char *source; /* its name */
    bool fan_out;
    bool needs_connect_types; /* the event must wait until the source has that option */
    bool needs_order;         /* the event must wait unless its handler keeps an order */
    bool accepted;            /* `message` is set; otherwise `reject`, which has no task */
    struct message message;
    struct reject reject;
};

struct source_requests {
    struct source_request *first;
    size_t n;
    bool taken; /* by a source without fan_out */
    bool tombstone;
};

/* Adds a request for each source that acts on the record, unless the list has one from a source of
 * that name. `record` comes from format_convert(). The requests live in the arena and do not point
 * into cfg. */
void source_decode(const struct config *cfg, const struct raw_record *record, struct arena *arena,
                   struct source_requests *requests);

/* Whether start_time and tombstones let the source apply its filter to a record. */
bool source_considers(const struct config_topic_source *source, int64_t timestamp_ms,
                      bool tombstone);

/* The request of the source with this name, or NULL. */
const struct source_request *source_request_of(const struct source_requests *requests,
                                               const char *name);

#endif
