// Keeps a new source from starting runs for the events that its topic already had, and from
// missing events since its start_time that other sources have read.
//
// Only a new configuration can end the wait, so a pod decides once, at its start. It then works as
// if it had no source of that topic: it does not read the topic, holds no timeout for it, and does
// not make other pods apply those sources.
#ifndef HOLDFAST_POOL_INGEST_NEW_SOURCES_H
#define HOLDFAST_POOL_INGEST_NEW_SOURCES_H

#include "base/arena.h"
#include "base/text.h"
#include "broker/broker.h"
#include "config/config.h"

// Returns `cfg`, or a copy in the arena that borrows from it and has waiting_sources. In the
// copy, the sources of earlier releases need no order. NULL: the database did not answer, and `why`
// is set. Thread: any.
const struct config *new_sources_admit(const struct config *cfg, struct broker *broker,
                                       struct arena *arena, struct text *why);

#endif
