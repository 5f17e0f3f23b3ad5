#include "base/line_stream.h"

#include <errno.h>
#include <unistd.h>

enum { READ_BYTES = 65536, FLOOD_READ_BYTES = 2048, FLOOD_LINES = 64, FLOOD_LINE_BYTES = 32 };
enum { KEEP_BYTES = 1 << 20 }; /* an empty buffer above this size is freed */

static bool fill(struct line_stream *s, int fd, size_t limit, size_t chunk, bool until_line)
{
    s->lines = 0;
    if (s->consumed > KEEP_BYTES && s->consumed == s->buffer.n)
        line_stream_free(s);
    if (s->consumed > 0) {
        s->buffer.n -= s->consumed;
        memmove(s->buffer.p, s->buffer.p + s->consumed, s->buffer.n);
        s->consumed = 0;
    }
    for (;;) {
        char *place = text_reserve(&s->buffer, chunk);
        ssize_t n = read(fd, place, chunk);
        if (n < 0 && errno == EINTR)
            continue;
        if (n <= 0)
            return n < 0 && errno == EAGAIN;
        s->buffer.n += (size_t)n;
        if ((size_t)n < chunk || s->buffer.n > limit ||
            (until_line && memchr(place, '\n', chunk) != NULL))
            return true;
    }
}

bool line_stream_read(struct line_stream *s, int fd, size_t limit)
{
    return fill(s, fd, limit, READ_BYTES, false);
}

bool line_stream_read_some(struct line_stream *s, int fd, size_t limit)
{
    bool flooded = s->lines >= FLOOD_LINES && s->consumed / s->lines < FLOOD_LINE_BYTES;
    return fill(s, fd, limit, flooded ? FLOOD_READ_BYTES : READ_BYTES, true);
}

struct span line_stream_pending(const struct line_stream *s)
{
    return (struct span){text_span(&s->buffer).p + s->consumed, s->buffer.n - s->consumed};
}

bool line_stream_next(struct line_stream *s, struct span *ret_line)
{
    struct span pending = line_stream_pending(s);
    const char *end = memchr(pending.p + s->scanned, '\n', pending.n - s->scanned);
    s->scanned = end == NULL ? pending.n : 0;
    if (end == NULL)
        return false;
    *ret_line = (struct span){pending.p, (size_t)(end - pending.p)};
    s->consumed += ret_line->n + 1;
    s->lines++;
    return true;
}

void line_stream_discard(struct line_stream *s)
{
    s->consumed = s->buffer.n;
    s->scanned = 0;
}

void line_stream_free(struct line_stream *s)
{
    text_free(&s->buffer);
    s->consumed = s->scanned = 0;
}

enum stream_status stream_write(int fd, struct span data, size_t *written)
{
    while (*written < data.n) {
        ssize_t n = write(fd, data.p + *written, data.n - *written);
        if (n >= 0)
            *written += (size_t)n;
        else if (errno != EINTR)
            return errno == EAGAIN ? STREAM_FULL : STREAM_CLOSED;
    }
    return STREAM_DONE;
}

enum stream_status stream_flush(int fd, struct text *data, size_t *written)
{
    enum stream_status status = stream_write(fd, text_span(data), written);
    if (status == STREAM_DONE) {
        if (data->n > KEEP_BYTES)
            text_free(data);
        text_reset(data);
        *written = 0;
    } else if (*written > KEEP_BYTES && *written >= data->n - *written) {
        /* A reader that is always behind never lets the buffer become empty. */
        data->n -= *written;
        memmove(data->p, data->p + *written, data->n + 1);
        *written = 0;
    }
    return status;
}
