#ifndef HOLDFAST_SCHEMAS_PROTECT_MASK_AGENT_H
#define HOLDFAST_SCHEMAS_PROTECT_MASK_AGENT_H

#include "base/arena.h"
#include "config/config.h"
#include "schemas/codec/json.h"

// Masks the copies of tool arguments, dependencies and results in the values that the SDKs' agent
// adapters store. Returns `v` itself if it has none. The result lives in the arena. Threads: any.
const struct json_value *mask_agent_value(const struct config *cfg, const struct json_value *v,
                                          struct arena *arena);

// For mask_agent.c: applies the masks of all tools that begin with the segment `first` (NULL: all).
const struct json_value *mask_by_segment(const struct config *cfg, const char *first,
                                         const struct json_value *v, struct arena *arena);
bool mask_has_segment(const struct config *cfg, const char *first);

#endif
