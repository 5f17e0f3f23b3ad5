/* Records of type `call`. Each is a submission to a built-in handler, whose input is
 * {"tool", "request"}. Pure; results live in the arena. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_CALL_H
#define HOLDFAST_SCHEMAS_MESSAGES_CALL_H

#include "schemas/messages/message.h"

#define CALL_STEP "call" // the step ID of its operation

/* The handler's input. A request that is NULL or null is {}. */
const struct json_value *call_input(struct span tool, const struct json_value *request,
                                    struct arena *arena);

/* Replaces a record of type `call` with its submission, and leaves any other as it is. False: the
 * call's own fields are invalid, and *record is unchanged. */
MUST_CHECK bool call_to_submission(const struct json_value **record, struct arena *arena,
                                   struct reject *ret_reject);

/* Refuses a request that is nested too deeply for call_input(). */
MUST_CHECK bool call_check_depth(const struct json_value *request, struct arena *arena,
                                 struct reject *ret_reject);

#endif
