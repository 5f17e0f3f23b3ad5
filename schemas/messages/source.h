/* Turns the business events of a [source.NAME] topic into requests. Pure; any thread. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_SOURCE_H
#define HOLDFAST_SCHEMAS_MESSAGES_SOURCE_H

#include "config/config.h"
#include "schemas/messages/message.h"

enum source_result {
    SOURCE_NONE,     /* no source reads this topic */
    SOURCE_SKIPPED,  /* a tombstone, or an event that no source selects */
    SOURCE_ACCEPTED, /* *ret is the source's action, in the arena */
    SOURCE_REJECTED, /* *ret_reject says why; it has no task */
    SOURCE_PENDING,  /* from peers_decode() only: the event's schema is not known yet */
};

MUST_CHECK enum source_result source_decode(const struct config *cfg,
                                            const struct raw_record *record, struct arena *arena,
                                            struct message *ret, struct reject *ret_reject);

#endif
