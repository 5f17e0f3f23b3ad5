// Reads the chunks and log lines of one run from Redis, and reports what is missing among them.
//
// A reader has its own connection and reads only when asked, so a slow consumer holds no memory.
// Ownership: the configuration and the position are borrowed until stream_reader_free().
// Threads: one at a time.
#ifndef HOLDFAST_FENCE_STREAMS_READER_H
#define HOLDFAST_FENCE_STREAMS_READER_H

#include "config/config.h"
#include "fence/streams/position.h"

struct stream_event {
    const char *type; // chunk, reset, gap or log
    struct span step; // of a chunk or reset
    int64_t index;    // of a chunk
    struct span data; // decrypted JSON of a chunk or log line; the detail of a gap, as plain text
    bool of_logs;
};

// The position has already advanced past the event. The event is valid during the call.
typedef void stream_event_fn(void *opaque, const struct stream_event *event);

enum stream_progress {
    STREAM_MORE,        // there may be more entries
    STREAM_CAUGHT_UP,   // nothing came in time
    STREAM_COMMITTED,   // as STREAM_MORE, and the run's state or status has changed
    STREAM_UNAVAILABLE, // Redis failed, or is not configured; the time has passed
};

struct stream_reader;

// Does not connect.
MUST_CHECK struct stream_reader *stream_reader_new(const struct config *cfg,
                                                   struct stream_position *position, bool logs,
                                                   stream_event_fn *fn, void *opaque);
void stream_reader_free(struct stream_reader *r); // NULL is accepted

// Reads a few entries, waiting up to `wait_ms` (1 to 1,000) for the first.
enum stream_progress stream_read(struct stream_reader *r, int wait_ms);

#endif
