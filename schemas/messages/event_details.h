/* Adds the fields and headers that results.include selects to an event. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_EVENT_DETAILS_H
#define HOLDFAST_SCHEMAS_MESSAGES_EVENT_DETAILS_H

#include "config/config.h"
#include "schemas/messages/result.h"

/* `details` and `answer` are the decrypted JSON of event_details.sql, or null. `brief` leaves out
 * the labels, calls and header fields, for an event that Kafka has refused. The additions live in
 * the arena. Without the option, it adds only a duplicate's outcome and a failure's calls. */
void event_add_details(const struct config *cfg, struct span details, struct span answer,
                       bool brief, struct arena *arena, struct result_event *event);

#endif
