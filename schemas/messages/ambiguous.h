// Whether a tool could read another amount or key than its budget counts. Pure. Threads: any.
#ifndef HOLDFAST_SCHEMAS_MESSAGES_AMBIGUOUS_H
#define HOLDFAST_SCHEMAS_MESSAGES_AMBIGUOUS_H

#include "schemas/codec/json.h"

// `declared` is the tool's declaration. False if that has no budget.
bool request_is_ambiguous(const struct json_value *declared, const struct json_value *request,
                          struct arena *arena);

#endif
