/* The settings on which all pods of an installation should agree. */
#ifndef HOLDFAST_POOL_INGEST_SETTINGS_INT_H
#define HOLDFAST_POOL_INGEST_SETTINGS_INT_H

#include "config/config.h"
#include "schemas/codec/json.h"

/* An object from each setting's name to its value. It holds no secrets. Thread: any. */
struct json_node *shared_settings(const struct config *cfg, struct json_builder *b,
                                  struct arena *arena);

#endif
