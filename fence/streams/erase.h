// Deletes the chunks and log lines of runs from Redis. Threads: any.
#ifndef HOLDFAST_FENCE_STREAMS_ERASE_H
#define HOLDFAST_FENCE_STREAMS_ERASE_H

#include "config/config.h"
#include "schemas/codec/json.h"

// `run_ids` is an array of strings. With `late_records`, Redis also refuses for stream.keep_ms what
// pods still send for these runs, at the cost of one key each. Blocks while Redis works.
// False: Redis failed or is not configured, and some streams may remain; a failure is logged.
MUST_CHECK bool stream_erase(const struct config *cfg, const struct json_value *run_ids,
                             bool late_records);

#endif
