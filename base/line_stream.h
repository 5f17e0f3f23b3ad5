/* Bounded, buffered I/O on non-blocking pipes and stream sockets.
 *
 * A zeroed line_stream is empty. It does not own the descriptor. Thread: one at a time. */
#ifndef HOLDFAST_BASE_LINE_STREAM_H
#define HOLDFAST_BASE_LINE_STREAM_H

#include "base/text.h"

struct line_stream {
    struct text buffer;
    size_t consumed; /* bytes at the start of the buffer that were returned as lines */
    size_t scanned;  /* pending bytes that are known to have no newline */
    size_t lines;    /* returned since the last read */
};

/* Reads at least once, then until nothing is available or more than `limit` bytes are pending. One
 * read adds at most 64 KiB. The caller decides what to do about a stream that is over its limit.
 * Invalidates earlier spans. Returns false at end of file or on an error; pending bytes remain. */
MUST_CHECK bool line_stream_read(struct line_stream *s, int fd, size_t limit);
/* The same, but stops once a line is complete, and reads less while lines are very short. A loop
 * that serves several streams can then not be held up by one. */
MUST_CHECK bool line_stream_read_some(struct line_stream *s, int fd, size_t limit);
/* Consumes the next complete line and returns it without the newline. False if there is none. */
MUST_CHECK bool line_stream_next(struct line_stream *s, struct span *ret_line);
/* The bytes that were read and not consumed. */
struct span line_stream_pending(const struct line_stream *s);
/* Discards pending bytes. Spans stay valid until the next read. */
void line_stream_discard(struct line_stream *s);
void line_stream_free(struct line_stream *s);

enum stream_status { STREAM_CLOSED = -1, STREAM_FULL, STREAM_DONE };

/* Writes `data` from offset *written and advances the offset. SIGPIPE must be blocked or ignored.
 */
enum stream_status stream_write(int fd, struct span data, size_t *written);
/* The same for a buffer that the caller appends to. May remove written bytes and lower the offset;
 * resets both once everything is written. */
enum stream_status stream_flush(int fd, struct text *data, size_t *written);

#endif
