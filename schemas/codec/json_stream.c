#include "schemas/codec/json_stream.h"

#include <errno.h>

enum { RECORD_SEPARATOR = 0x1e, DOS_END_OF_FILE = 0x1a, BYTE_ORDER_MARK = 0xfeff };

/* The next byte or UTF-16 code unit, or EOF. */
static int next_unit(struct json_stream *s)
{
    int c = getc_unlocked(s->file);
    if (!s->started) {
        s->started = true;
        s->utf16 = c == 0xff || c == 0xfe;
        s->big_endian = c == 0xfe;
    }
    if (s->utf16 && c != EOF) {
        int second = getc_unlocked(s->file);
        if (second != EOF)
            c = s->big_endian ? c << 8 | second : second << 8 | c;
    }
    if (c == EOF && ferror(s->file))
        s->error = strerror(errno);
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
           c == DOS_END_OF_FILE || c == BYTE_ORDER_MARK;
}

static bool read_record(struct json_stream *s, int c)
{
    size_t depth = 0;
    bool in_string = false, escaped = false;
    for (; c != EOF; c = next_unit(s)) {
        if (s->utf16 && c > 0x7f && !escaped)
            text_addf(&s->record, "\\u%04x", (unsigned)c);
        else
            text_add_char(&s->record, (char)(c > 0xff ? '?' : c));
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
}
