#include "schemas/codec/json_stream.h"

enum { RECORD_SEPARATOR = 0x1e, DOS_END_OF_FILE = 0x1a };

/* The next byte of the text, or EOF. */
static int next_unit(struct json_stream *s)
{
    if (s->at == s->piece.n) {
        s->at = 0;
        text_reset(&s->piece);
        if (!text_file_next(&s->file, &s->piece)) {
            if (s->file.error != 0)
                s->error = text_file_problem(s->file.error);
            return EOF;
        }
    }
    int c = (unsigned char)s->piece.p[s->at++];
    s->newlines += c == '\n';
    return c;
}

static bool fail(struct json_stream *s, const char *error)
{
    if (s->error == NULL)
        s->error = error;
    return false;
}

static bool skip_separator(struct json_stream *s, int c)
{
    if (c == (s->in_array ? ']' : '[')) {
        s->in_array = !s->in_array;
        return true;
    }
    if (c == 0xef && next_unit(s) == 0xbb) /* concatenated files can each have a byte-order mark */
        return next_unit(s) == 0xbf;
    return c == ' ' || c == '\t' || c == '\r' || c == '\n' || c == ',' || c == RECORD_SEPARATOR ||
           c == DOS_END_OF_FILE;
}

static bool read_record(struct json_stream *s, int c)
{
    size_t depth = 0;
    bool in_string = false, escaped = false;
    for (; c != EOF; c = next_unit(s)) {
        text_add_char(&s->record, (char)c);
        if (s->record.n > s->max_bytes)
            return fail(s, "the record exceeds the size limit or lacks a closing brace");
        if (c == '"' && !escaped)
            in_string = !in_string;
        escaped = in_string && !escaped && c == '\\';
        if (!in_string && c == '{')
            depth++;
        if (!in_string && c == '}')
            depth--;
        if (in_string ? c == '\n' : depth == 0)
            break;
    }
    return s->error == NULL; /* the JSON parser explains an unfinished record */
}

bool json_stream_next(struct json_stream *s)
{
    int c = next_unit(s);
    while (skip_separator(s, c))
        c = next_unit(s);
    s->line = s->newlines + 1;
    text_reset(&s->record);
    if (c == EOF)
        return fail(s, s->in_array ? "the file ends before the array is closed" : NULL);
    if (c == 0x1f)
        return fail(s, "the file is compressed; pipe it through gunzip");
    if (c != '{' && c != '"')
        return fail(s, "expected a JSON object; the file must hold objects or arrays of objects, "
                       "without comments");
    return read_record(s, c);
}

void json_stream_free(struct json_stream *s)
{
    text_free(&s->record);
    text_free(&s->piece);
    text_file_free(&s->file);
}
