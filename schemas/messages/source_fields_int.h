/* The tenant and the options of a run that a source selects from its event. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_SOURCE_FIELDS_INT_H
#define HOLDFAST_SCHEMAS_MESSAGES_SOURCE_FIELDS_INT_H

#include "config/config.h"
#include "schemas/messages/message.h"

/* What selectors read; see selector_text(). Results and rejections live in the arena. */
struct selection {
    const struct json_value *value, *kafka_record;
    struct arena *arena;
    struct reject *reject;
};

/* Both return false with the rejection set if the event's value is invalid. */
MUST_CHECK bool source_select_tenant(const struct config_topic_source *source,
                                     const struct selection *from, struct message *m);
/* Labels, priority, concurrency key and start time. */
MUST_CHECK bool source_select_options(const struct config_topic_source *source,
                                      const struct selection *from, struct message *m);

#endif
