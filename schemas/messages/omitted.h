/* The stored result of a tool call that succeeded with a result too large to keep. Threads: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_OMITTED_H
#define HOLDFAST_SCHEMAS_MESSAGES_OMITTED_H

#include "schemas/codec/json.h"

#define OMITTED_KEY "$result_too_large"
#define OMITTED_RESULT "{\"" OMITTED_KEY "\":true}"
/* The same for a call that was refused. */
#define OMITTED_FAILURE "{\"error\":\"response_too_large\"}"

/* Whether the JSON text is OMITTED_RESULT, also as PostgreSQL prints it. */
bool omitted_is_result(struct span json);

/* The ID of the first call among a context's operations that has this result; for an adopted call,
 * that of the original. The null span if there is none. */
struct span omitted_result_in(struct span operations, struct arena *arena);
/* A quick test that needs no arena. False: there is certainly none. */
bool omitted_result_may_be_in(struct span operations);

#endif
