/* Splits a text file into JSON records in bounded memory: arrays, JSON Lines and concatenated JSON.
 * The caller parses each record. Thread: one at a time. */
#ifndef HOLDFAST_SCHEMAS_CODEC_JSON_STREAM_H
#define HOLDFAST_SCHEMAS_CODEC_JSON_STREAM_H

#include "base/text_file.h"

/* Set `file.bytes` and `max_bytes`, and zero the rest. */
struct json_stream {
    struct text_file file;
    size_t max_bytes; /* of one record */

    struct text record; /* UTF-8; valid until the next call */
    size_t line;        /* where the record or the error starts, from 1 */
    const char *error;  /* static */

    struct text piece;
    size_t at, newlines;
    bool in_array;
};

/* False at the end of the file, or with `error` set. */
MUST_CHECK bool json_stream_next(struct json_stream *s);
void json_stream_free(struct json_stream *s);

#endif
