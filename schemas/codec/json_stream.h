/* Splits a file into JSON records in bounded memory: arrays, JSON Lines and concatenated JSON, in
 * UTF-8 or in UTF-16 with a byte-order mark. The caller parses each record. Thread: one at a time.
 */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_STREAM_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_STREAM_H

#include <stdio.h>

#include "base/text.h"

/* Set the first two fields and zero the rest. */
struct json_stream {
    FILE *file;       /* borrowed */
    size_t max_bytes; /* of one record */

    struct text record; /* UTF-8; valid until the next call */
    size_t line;        /* where the record or the error starts, from 1 */
    const char *error;  /* static */

    size_t newlines;
    bool started, in_array, utf16, big_endian;
};

/* False at the end of the file, or with `error` set. */
MUST_CHECK bool json_stream_next(struct json_stream *s);
void json_stream_free(struct json_stream *s);

#endif
