// Where a reader is in the stream of a run. Its text is the ID of an event. Threads: any.
#ifndef HOLDFAST_FENCE_STREAMS_POSITION_H
#define HOLDFAST_FENCE_STREAMS_POSITION_H

#include "base/span.h"
#include "base/uuid.h"

enum { STREAM_POSITION_SIZE = 200 };

struct stream_id { // of an entry in Redis
    int64_t ms, sequence;
};

enum stream_phase {
    STREAM_IDLE, // no step is streaming, so the reader loses nothing if Redis forgets the stream
    STREAM_BUSY,
    STREAM_CLOSED, // the pod has confirmed that `epoch` wrote nothing more
    STREAM_ENDED,
};

// The start of a stream is zero except for run_id.
struct stream_position {
    struct uuid run_id;
    struct stream_id chunks, logs; // the last entries read
    int64_t epoch;                 // the highest seen
    int64_t finished; // streaming steps that were read to their end or reported as lost
    enum stream_phase phase;
    int64_t unread; // chunks at the end of the last entry that were not reported yet
};

// Returns `ret`.
char *stream_position_format(const struct stream_position *position,
                             char ret[STREAM_POSITION_SIZE]);
// Accepts exactly the texts that stream_position_format() makes.
MUST_CHECK bool stream_position_parse(struct span text, struct stream_position *ret);

#endif
