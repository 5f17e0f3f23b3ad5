// Copies the chunks and log lines of runs to Redis (docs/guides/streams.md).
//
// One thread writes for the whole process, in batches. No function here waits for Redis, and none
// can fail: a record that does not fit into the queue is dropped, and readers detect the gap.
// Ownership: arguments are copied. Threads: any, between start and stop.
#ifndef HOLDFAST_FENCE_STREAMS_WRITER_H
#define HOLDFAST_FENCE_STREAMS_WRITER_H

#include "base/uuid.h"
#include "config/config.h"

enum stream_op {
    STREAM_CHUNK,
    STREAM_DONE,     // the attempt's result is about to be committed; it wrote `index` chunks
    STREAM_RESET,    // the step will be retried; `attempt` is above that of its chunks
    STREAM_RESUME,   // resets what earlier epochs left unfinished, if the run has a stream
    STREAM_TAKEOVER, // the same, and fences the previous owner even if it has written nothing yet
    STREAM_COMMIT,   // the run's state or status has changed
    STREAM_LOG,
    STREAM_CLOSE, // the epoch is over; its steps wrote `index` chunks in all
};

struct stream_record {
    enum stream_op op;
    struct uuid run_id;
    int64_t epoch;
    int64_t finished; // how many steps with chunks the run has finished before this record
    struct span step;
    int64_t attempt; // rises within an epoch
    int64_t index;
    struct span
        data; // JSON of a chunk or log line; of STREAM_DONE and STREAM_RESET, "idle" or null
};

// `cfg` must outlive the writer. False if Redis is not configured; records are then dropped.
bool stream_writer_start(const struct config *cfg);
// Writes what is queued, unless Redis fails. Thread: the one that started it.
void stream_writer_stop(void);

void stream_append(const struct stream_record *record);
void stream_append_log(struct uuid run_id, struct span event);

#endif
