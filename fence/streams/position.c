#include "fence/streams/position.h"

#include <inttypes.h>
#include <stdio.h>

enum { MAX_DIGITS = 18 };

char *stream_position_format(const struct stream_position *p, char ret[STREAM_POSITION_SIZE])
{
    char run[UUID_TEXT_SIZE];
    (void)snprintf(ret, STREAM_POSITION_SIZE,
                   "%s.%" PRId64 ".%" PRId64 ".%" PRId64 ".%" PRId64 ".%" PRId64 ".%" PRId64
                   ".%d.%" PRId64,
                   uuid_format(p->run_id, run), p->chunks.ms, p->chunks.sequence, p->logs.ms,
                   p->logs.sequence, p->epoch, p->finished, (int)p->phase, p->unread);
    return ret;
}

bool stream_position_parse(struct span text, struct stream_position *ret)
{
    int64_t phase = 0;
    int64_t *const numbers[] = {
        &ret->chunks.ms, &ret->chunks.sequence, &ret->logs.ms, &ret->logs.sequence,
        &ret->epoch,     &ret->finished,        &phase,        &ret->unread};
    size_t at = UUID_TEXT_SIZE - 1;
    if (text.n < at || !uuid_parse((struct span){text.p, at}, &ret->run_id))
        return false;
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        size_t start = ++at;
        *numbers[i] = 0;
        for (; at < text.n && at - start < MAX_DIGITS && text.p[at] >= '0' && text.p[at] <= '9';
             at++)
            *numbers[i] = *numbers[i] * 10 + (text.p[at] - '0');
    }
    if (phase > STREAM_ENDED)
        return false;
    ret->phase = (enum stream_phase)phase;
    char again[STREAM_POSITION_SIZE];
    return span_eq_text(text, stream_position_format(ret, again));
}
