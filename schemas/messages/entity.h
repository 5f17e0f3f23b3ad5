/* The "entity" field of a handler's context. Thread: any. */
#ifndef HOLDFAST_SCHEMAS_MESSAGES_ENTITY_H
#define HOLDFAST_SCHEMAS_MESSAGES_ENTITY_H

#include "schemas/codec/json.h"

/* Converts a decrypted result of entity_state() in SQL. The text belongs to the arena. An
 * unreadable state becomes null, so that it is not mistaken for the absence of one. */
struct span entity_context(struct span stored, struct arena *arena);

#endif
