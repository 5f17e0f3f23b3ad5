#ifndef HOLDFAST_SCHEMAS_PROTECT_MASK_H
#define HOLDFAST_SCHEMAS_PROTECT_MASK_H

#include "base/arena.h"
#include "base/check.h"
#include "base/span.h"
#include "config/config.h"
#include "schemas/codec/json.h"

/*
 * What people are not to see: values at declared JSON pointers become "[masked]" (options mask of
 * privacy, tools and handlers). Pure; results live in the arena. Threads: any.
 */

/* Is there anything to mask for that tool, or (NULL) for any? */
bool mask_is_on(const struct config *cfg, const struct config_tool *tool);

/* A tool's request or answer. tool NULL: the pointers of all tools, for one that is not known. */
const struct json_value *mask_tool_value(const struct config *cfg, const struct config_tool *tool,
                                         const struct json_value *v, struct arena *arena);
/* An output, failure or checkpoint of a run of that handler. NULL: not declared here, and so the
 * pointers of all handlers. Of a plan also what its steps' tools mask, wherever a step's request or
 * result stands. */
const struct json_value *mask_run_value(const struct config *cfg, struct span handler,
                                        const struct json_value *v, struct arena *arena);

/* A chunk, state or reply, as compact JSON text. The masks of the handler and of all tools apply.
 * An object or array that cannot be parsed is masked as a whole. */
struct span mask_live_value(const struct config *cfg, struct span handler, struct span json,
                            struct arena *arena);

/* Evidence about an operation of that tool: its members body and completion. A body that is not
 * whole JSON cannot be masked and is withheld; size and digest stay. */
struct span mask_evidence(const struct config *cfg, const struct config_tool *tool,
                          struct span evidence, struct arena *arena);
/* What evidence keeps of a result. Null: all of it. One of an MCP server is withheld. */
struct span mask_result(const struct config *cfg, const struct config_tool *tool,
                        struct span result, struct arena *arena);
/* Evidence for a log: the members that we wrote ourselves, nothing of what a remote or a person
 * said; that is in the ledger. Null when it is no JSON object. */
struct span mask_for_log(struct span evidence, struct arena *arena);

/* The answer of the SQL functions story() and operation_story(), as people may see it. */
struct span mask_story(const struct config *cfg, struct span story, struct arena *arena);

#endif
